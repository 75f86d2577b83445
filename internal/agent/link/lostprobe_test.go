package link

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/agent/probe"
	"github.com/rollcall/rollcall/internal/agent/state"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/node/config"
)

// lossyTarget is a TCP port that loses some probes.
type lossyTarget struct {
	losses atomic.Int32 // how many more
	hangs  bool         // a lost probe times out
}

func (l *lossyTarget) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	if l.losses.Load() == 0 {
		client, server := net.Pipe()
		return client, server.Close()
	}

	l.losses.Add(-1)
	if l.hangs {
		<-ctx.Done()
	}
	return nil, errors.New("lost")
}

// startProbingAgent starts an agent whose service "shop" has a check of the target.
func (c *cluster) startProbingAgent(target *lossyTarget, check catalog.Check) {
	a := c.newAgent("m1")
	store := must(state.Open(state.Config{Node: "m1", Address: a.host, Network: probe.Network{Dial: target.dial}}))
	go store.Run(context.Background())
	c.t.Cleanup(func() { store.Close() })

	err := store.Put(c.t.Context(), catalog.ServiceKey("m1", "shop"), func(e *catalog.Edit) error {
		e.Record = &catalog.Record{Service: &catalog.Service{ID: "shop", Service: "shop", Port: 80}, Checks: []catalog.Check{check}}
		return nil
	})
	if err != nil {
		c.t.Fatal(err)
	}

	a.config.TTL = time.Minute
	a.config.Published = store.Published
	a.start().awaitReady(time.Second)
}

func TestALostProbeIsNoOutage(t *testing.T) {
	const interval = 40 * time.Second

	for name, test := range map[string]struct {
		losses int32
		first  bool // the losses begin with the first probe
		hangs  bool
		passes int // SuccessBeforePassing
		grace  time.Duration
		want   int // outages
	}{
		"a refusal":              {losses: 1},
		"a timeout":              {losses: 1, hangs: true},
		"the first probe":        {losses: 1, first: true},
		"success_before_passing": {losses: 1, passes: 5},
		"a short grace period":   {losses: 1, passes: 5, grace: 3 * time.Second},
		"two timeouts":           {losses: 2, hangs: true},
		"three refusals page":    {losses: 3, want: 1},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
				target := &lossyTarget{hangs: test.hangs}
				check := catalog.Check{ID: "port", Name: "port", Interval: interval}
				check.Probe = &catalog.Probe{TCP: "192.0.2.1:80", SuccessBeforePassing: test.passes}
				if test.first {
					check.Interval = 24 * time.Hour // so that no regular probe follows soon
					target.losses.Store(test.losses)
				}
				c.startProbingAgent(target, check)

				if !test.first {
					sleep(interval + time.Second) // the first interval is random
					if test.grace > 0 {
						c.expectService("shop", test.grace)
					}
					target.losses.Store(test.losses)
				}
				sleep(3 * interval)

				if got := target.losses.Load(); got > 0 {
					t.Fatalf("got %d probes that are yet to be lost, want 0", got)
				}
				if pages, outages := c.countTrouble("shop"); pages != test.want || outages != test.want {
					t.Errorf("got %d critical incidents and %d outages, want %d of each", pages, outages, test.want)
				}
			})
		})
	}
}

// countTrouble returns the incidents that have paged, and the outages on the record of a service.
func (c *cluster) countTrouble(service string) (pages, outages int) {
	var list wire.Incidents
	c.call(http.MethodGet, wire.PathIncidents, url.Values{"state": {"all"}}, nil, &list)
	for _, in := range list.Incidents {
		if in.Severity == wire.SeverityCritical { // an incident keeps that after its end
			pages++
		}
	}

	var availability wire.Availability
	c.call(http.MethodGet, wire.PathAvailability, url.Values{"service": {service}}, nil, &availability)
	return pages, availability.OutageCount
}

func (c *cluster) expectService(name string, grace time.Duration) {
	expectation := wire.Expectation{Subject: wire.Subject{Kind: wire.SubjectService, Name: name}, Min: 1, GraceMS: grace.Milliseconds()}
	c.call(http.MethodPost, wire.PathExpectations, nil, wire.Expectations{Expectations: []wire.Expectation{expectation}}, nil)
}

func (c *cluster) call(method, path string, query url.Values, body, out any) {
	c.t.Helper()
	if _, _, err := c.admin.Do(c.t.Context(), method, path, query, body, out); err != nil {
		c.t.Fatal(err)
	}
}
