//go:build e2e

package e2e_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// whoSeesWhat has an x where a reader shows or counts a kind of lease. leaseKinds explains the
// columns. A contender has no service, so readers of a service cannot see it.
const whoSeesWhat = `
                      plain pinged contender child agent device member ticket ticket-child backend
list                  x     x      x         x     x     x      x      x      x            x
watch                 x     x      x         x     x     x      x      x      x            x
lookup                x     x      x         x     x     x      x      x      x            x
service-counts        x     x      .         x     x     x      x      x      x            x

dns                   x     x      .         x     x     x      x      .      .            .
prometheus            x     x      x         x     x     x      x      .      .            .
traefik               x     x      .         x     x     x      x      .      .            .
sdk-ready-address     x     x      x         x     x     x      x      .      .            .
catalog-feed          x     x      .         x     x     x      x      .      .            .
consul-server         x     x      .         x     x     x      x      .      .            .
consul-agent          x     x      .         x     x     x      x      .      .            .

metrics-alive         x     x      .         x     x     .      .      .      .            .
overview-alive        x     x      .         x     x     .      .      .      .            .
overview-death        x     x      .         x     x     .      .      .      .            .
alert-minimum         x     x      .         x     x     x      x      .      .            .
alert-death           x     x      x         x     x     .      .      .      .            .

hold-caused           x     .      .         .     .     x      .      .      .            .
hold-prevented        x     .      .         .     .     x      .      .      .            .
`

// longTTL outlasts the test.
const longTTL = wire.MaxTicketTTL

// TestWhoSeesWhichLease gives each kind of lease a service of its name, which also has one plain
// instance, and asks every reader of a real node, agent and notifier.
func TestWhoSeesWhichLease(t *testing.T) {
	t.Parallel()
	s := newReaderSite(t)
	for _, k := range leaseKinds {
		s.add(k, wire.DefaultNS, 1, longTTL)
		s.put(wire.DefaultNS, "peer-of-"+k.name, "", wire.Registration{Service: k.name, TTLMS: longTTL.Milliseconds()})
	}
	s.put(wire.DefaultNS, "last", "", wire.Registration{Service: "last", Address: "192.0.2.250", Port: 80, TTLMS: longTTL.Milliseconds()})
	eventually(t, patience, "the agent has the last lease", func() bool { return strings.Contains(s.consul(s.agents[wire.DefaultNS].Consul), "192.0.2.250") })
	alerts := s.startNotifier()
	s.record(s.readersOfLiveLeases(alerts))

	s.agents[wire.DefaultNS].Kill()
	for _, id := range append(s.roots, "last") {
		s.call("DELETE", wire.PathLeases+"/"+id+"?evict=true", "", nil, nil)
	}
	eventually(t, patience, "the last death is known", func() bool { return s.health("last").Deaths == 1 && alerts.has("id", "last") })
	s.record(map[string]reader{
		"overview-death": func(k leaseKind) bool { return s.health(k.name).Status != wire.StatusOK },
		"alert-death":    func(k leaseKind) bool { return alerts.mentions(s.ids[k.name]) },
	})

	for _, k := range leaseKinds {
		s.startHoldTrial(k)
	}
	s.record(map[string]reader{
		"hold-caused":    func(k leaseKind) bool { return s.holdsAny(holdTrialOf(k).leaving) },
		"hold-prevented": func(k leaseKind) bool { return !s.holdsAny(holdTrialOf(k).staying) },
	})
	s.compare(whoSeesWhat)
}

// reader reports whether it shows or counts the lease of a kind.
type reader func(leaseKind) bool

func (s *readerSite) readersOfLiveLeases(alerts *alertSink) map[string]reader {
	has := func(text string) reader {
		return func(k leaseKind) bool { return strings.Contains(text, k.address()) }
	}
	consul := func(addr string) reader {
		text := s.consul(addr)
		return func(k leaseKind) bool { return strings.Contains(text, k.address()) || strings.Contains(text, k.tag()) }
	}
	client, err := clientsdk.New(clientsdk.Config{Endpoints: []string{s.node.endpoint()}})
	s.check(err)
	defer client.Close()
	view, err := client.View(s.t.Context(), clientsdk.Query{})
	s.check(err)
	watched, _ := view.List()
	var counts wire.ServicesPage
	s.call("GET", wire.PathServices, "", nil, &counts)
	metrics := s.text(s.node.endpoint() + "/metrics")

	return map[string]reader{
		"list": has(s.text(s.node.endpoint() + wire.PathAlive)),
		"watch": func(k leaseKind) bool {
			return slices.ContainsFunc(watched, func(l wire.Lease) bool { return slices.Contains(l.Tags, k.tag()) })
		},
		"lookup": func(k leaseKind) bool {
			var found wire.Found
			s.call("POST", wire.PathLookup, "", wire.Lookup{IDs: []string{s.ids[k.name]}}, &found)
			return len(found.Leases) == 1
		},
		"service-counts": func(k leaseKind) bool {
			return slices.ContainsFunc(counts.Services, func(c wire.Service) bool { return c.Service == k.name && c.Alive == 2 })
		},
		"dns": func(k leaseKind) bool {
			reply, _, err := (&dns.Client{Net: "tcp", Timeout: patience}).Exchange(new(dns.Msg).SetQuestion(k.name+".service.rollcall.", dns.TypeA), s.dnsAddr)
			s.check(err)
			return strings.Contains(reply.String(), k.address())
		},
		"prometheus": has(s.text(s.node.endpoint() + wire.PathPrometheus)),
		"traefik":    has(s.text(s.node.endpoint() + wire.PathTraefik)),
		"sdk-ready-address": func(k leaseKind) bool { // by which the HTTP balancer and the gRPC resolver choose
			return slices.ContainsFunc(watched, func(l wire.Lease) bool { return clientsdk.ReadyAddress(&l) == k.address()+":80" })
		},
		"catalog-feed":  has(s.text(s.node.endpoint() + wire.PathCatalog)),
		"consul-server": consul(s.consulAddr),
		"consul-agent":  consul(s.agents[wire.DefaultNS].Consul),
		"metrics-alive": func(k leaseKind) bool {
			return strings.Contains(metrics, fmt.Sprintf("rollcall_service_alive{namespace=\"default\",service=%q} 2\n", k.name))
		},
		"overview-alive": func(k leaseKind) bool { return s.health(k.name).Counts.Alive == 2 },
		"alert-minimum":  func(k leaseKind) bool { return !alerts.has("service", k.name) },
	}
}

// consul returns all that the Consul API at an address says about services, checks and nodes.
func (s *readerSite) consul(addr string) (text string) {
	paths := []string{"catalog/services", "catalog/nodes", "catalog/node/rollcall", "health/state/any", "agent/services", "session/list", "health/service/last"}
	for _, k := range leaseKinds {
		paths = append(paths, "catalog/service/"+k.name, "health/service/"+k.name, "health/checks/"+k.name)
	}
	for _, path := range paths {
		text += s.text("http://" + addr + "/v1/" + path)
	}
	return text
}

func (s *readerSite) health(service string) wire.ServiceHealth {
	var a wire.Availability
	s.call("GET", wire.PathAvailability+"?consistency=leader&service="+service, "", nil, &a)
	return a.Health
}

// holdTrial names two protected namespaces, in which more than half must be silent for a hold.
type holdTrial struct {
	leaving string // ten leases of the kind fall silent, and then one of five instances
	staying string // ten leases of the kind stay, and three of four instances fall silent
}

func holdTrialOf(k leaseKind) holdTrial { return holdTrial{"leaving-" + k.name, "staying-" + k.name} }

func (s *readerSite) startHoldTrial(k leaseKind) {
	const short = 5 * time.Second
	instances := func(ns, service string, n int, ttl time.Duration) {
		for i := range n {
			s.put(ns, fmt.Sprint(service, i), "", wire.Registration{Service: service, TTLMS: ttl.Milliseconds()})
		}
	}
	trial := holdTrialOf(k)
	instances(trial.leaving, "steady", 4, longTTL)
	s.add(k, trial.leaving, 10, short)
	if agent := s.agents[trial.leaving]; agent != nil {
		agent.Kill()
	}
	instances(trial.leaving, "silent", 1, short+time.Second)

	instances(trial.staying, "steady", 1, longTTL)
	s.add(k, trial.staying, 10, longTTL)
	instances(trial.staying, "silent", 3, short)
}

// holdsAny waits for the verdict on the silent instances of a namespace.
func (s *readerSite) holdsAny(ns string) bool {
	var page wire.AlivePage
	eventually(s.t, patience, "the silent instances of "+ns+" are held or gone", func() bool {
		page = wire.AlivePage{}
		s.call("GET", wire.PathAlive+"?service=silent&ns="+ns, "", nil, &page)
		return !slices.ContainsFunc(page.Alive, func(l wire.Lease) bool { return l.State != "held" })
	})
	return len(page.Alive) > 0
}

func (s *readerSite) record(readers map[string]reader) {
	for name, sees := range readers {
		for _, k := range leaseKinds {
			s.seen[name+" "+k.name] = sees(k)
		}
	}
}

func (s *readerSite) compare(table string) {
	lines := strings.FieldsFunc(table, func(r rune) bool { return r == '\n' })
	kinds := strings.Fields(lines[0])
	for _, line := range lines[1:] {
		row := strings.Fields(line)
		for i, kind := range kinds {
			cell := row[0] + " " + kind
			if got, asked := s.seen[cell]; !asked || got != (row[i+1] == "x") {
				s.t.Errorf("%s: the table has %s, but the result is %v (asked: %v)", cell, row[i+1], got, asked)
			}
			delete(s.seen, cell)
		}
	}
	if len(s.seen) > 0 {
		s.t.Errorf("the table lacks %v", s.seen)
	}
}

// alertSink stands in for Alertmanager.
type alertSink struct {
	mu     sync.Mutex // guards bodies
	bodies string
}

func (a *alertSink) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.bodies += string(body)
}

func (a *alertSink) mentions(text string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return strings.Contains(a.bodies, text)
}

func (a *alertSink) has(label, value string) bool {
	pair, _ := json.Marshal(map[string]string{label: value})
	return a.mentions(strings.Trim(string(pair), "{}"))
}

// startNotifier wants two instances of each service, and waits for the first alerts.
func (s *readerSite) startNotifier() *alertSink {
	sink := new(alertSink)
	receiver := httptest.NewServer(sink)
	s.t.Cleanup(receiver.Close)
	args := []string{"watch", "--format", "alertmanager", "--post", receiver.URL, "--group-wait", "100ms", "--min-instances", "absent=1"}
	for _, k := range leaseKinds {
		args = append(args, "--min-instances", k.name+"=2")
	}
	clustertest.StartProcess(s.t, "notifier", cluster{s.node}.clientCommand(args...))
	eventually(s.t, patience, "the notifier misses a service", func() bool { return sink.has("service", "absent") })
	return sink
}
