package consul

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/agent/state"
	"github.com/rollcall/rollcall/internal/catalog"
)

// flushLink is as much of a Link as writes need.
type flushLink struct {
	Link
	noLeader, hangs bool
	err             error
	flushes         int
}

func (l *flushLink) Contact() (bool, time.Duration, bool) { return !l.noLeader, 0, true }

func (l *flushLink) Flush(ctx context.Context) error {
	if l.flushes++; l.hangs {
		<-ctx.Done()
		return ctx.Err()
	}
	return l.err
}

// newWritingAgent returns the agent of the node "m". Its store does not run, and so probes nothing.
func newWritingAgent(t *testing.T) (*testNode, *state.Store, *flushLink) {
	store, err := state.Open(state.Config{Node: "m", Address: "192.0.2.9"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	n, link := &testNode{t: t}, &flushLink{}
	a, err := NewAgent(Config{Access: n}, AgentConfig{Name: "m", Local: store, Link: link})
	if err != nil {
		t.Fatal(err)
	}
	n.Server = a.server
	return n, store, link
}

func TestAgentTakesHTTPAndTCPChecks(t *testing.T) {
	n, store, _ := newWritingAgent(t)
	n.want(register+`{"Name":"web","Checks":[{"TTL":"1ms"},{"id":"port","TCP":"web:80","Interval":"5s"},
		{"HTTP":"https://web/","Interval":"10s","Timeout":"2s","Header":{"X_A":["b"]},"tls_skip_verify":true,"Args":null,"GRPC":"","TTL":null}]}`, 200)
	r := store.Snapshot().Records["service/web@m"]
	if got := fmt.Sprint(r.Checks[0].TTL, r.Checks[1].ID, r.Checks[1].Type, r.Checks[2].Interval, r.Checks[2].Timeout, r.Checks[2].Probe.Header,
		r.Checks[2].Probe.TLSSkipVerify, r.Host); got != "1msporttcp10s 2s map[X_A:[b]] true" {
		t.Errorf("record: %s", got)
	}
	n.want("PUT agent/check/pass/port", 400, "no TTL")

	for check, text := range map[string]string{
		`"HTTP":"http://web/"`:          "Interval must be",
		`"TTL":"1s","Interval":"1s"`:    "cannot both",
		`"Notes":"x"`:                   "TTL must be",
		`"TTL":"1s","OutputMaxSize":-1`: "OutputMaxSize",
		`"TCP":"web:80","Interval":"1s","FailuresBeforeWarning":2`: "FailuresBeforeWarning",
		`"HTTP":"ftp://web/","Interval":"1s"`:                      "invalid registration",
		`"Args":["true"],"Interval":"1s"`:                          "no script",
		`"docker_container_id":"c","TTL":"1s"`:                     "Docker",
		`"GRPC":"web:80","Interval":"1s"`:                          "no gRPC",
		`"UDP":"web:80","Interval":"1s"`:                           "no UDP",
		`"alias_service":"db"`:                                     "no alias",
	} {
		n.want(register+`{"Name":"bad","Checks":[{"TTL":"1s"},{`+check+`}]}`, 400, text)
		n.want(`PUT agent/check/register {"Name":"bad",`+check+`}`, 400, text)
	}
	n.want(register+`{"Name":"bad","Owner":"a"}`, 400, `unknown field "Owner"`)
}

func TestAgentKeepsChecksWithoutAServiceInItsNode(t *testing.T) {
	n, store, _ := newWritingAgent(t)
	node := func() *catalog.Record { return store.Snapshot().Records["node/m"] }
	n.want(`PUT agent/check/register {"Name":"disk","TTL":"1m"}`, 200)
	n.want("PUT agent/check/pass/disk", 200)
	n.want("PUT agent/maintenance?enable=true&reason=kernel", 200)
	if c := node().Checks; len(c) != 2 || c[0].Status != catalog.Passing || !c[1].IsMaintenance() || c[1].Notes != "kernel" {
		t.Errorf("checks: %+v", c)
	}
	n.want("PUT agent/maintenance?enable=false", 200)
	n.want("PUT agent/check/deregister/disk", 200)
	if c := node().Checks; len(c) != 0 {
		t.Errorf("checks: %+v", c)
	}
}

func TestAgentWaitsBrieflyForTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _, link := newWritingAgent(t)
		n.want(registerWeb, 200)
		n.want(passWeb, 200)
		n.want(registerWeb, 200)
		n.want(notePass+"other", 200)
		link.noLeader = true
		if n.want(failWeb, 200); link.flushes != 2 {
			t.Errorf("%d flushes, want 2", link.flushes)
		}
		link.noLeader, link.err = false, errors.New("over quota")
		if w := n.send(passWeb); w.Code != 200 || !strings.Contains(w.Header().Get("Warning"), "over quota") {
			t.Errorf("refused by the cluster: %d %v", w.Code, w.Header())
		}
		link.hangs = true
		began := time.Now()
		if n.want("PUT agent/service/deregister/a", 200); time.Since(began) != flushWithin {
			t.Errorf("the write took %v", time.Since(began))
		}
	})
}

func TestFileServiceIsStrictAndReplacesChecks(t *testing.T) {
	n, store, link := newWritingAgent(t)
	for _, body := range []string{`{"name":"db","prot":1}`, `{"name":"db","weights":{"pasing":1}}`, `{"name":"db","check":{"tcp":"db:1"}}`} {
		if _, err := n.putFileService(t.Context(), []byte(body)); err == nil {
			t.Errorf("%s was taken", body)
		}
	}
	for _, id := range []string{"old", "new"} {
		key, err := n.putFileService(t.Context(), []byte(`{"name":"db","check":{"id":"`+id+`","ttl":"1s"}}`))
		if r := store.Snapshot().Records[key]; err != nil || !r.FromFile || len(r.Checks) != 1 || r.Checks[0].ID != id || link.flushes > 0 {
			t.Fatalf("%+v, %v", r, err)
		}
	}
	if n.want(register+`{"Name":"db"}`, 200); store.Snapshot().Records["service/db@m"].FromFile {
		t.Error("a registration has left FromFile set")
	}
}
