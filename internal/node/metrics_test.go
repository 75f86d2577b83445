package node

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api/dns"
	"github.com/rollcall/rollcall/internal/service"
	"github.com/rollcall/rollcall/registry"
)

var update = flag.Bool("update", false, "write docs/reference/metrics.md anew")

const metricsDoc = "../../docs/reference/metrics.md"

var desc = regexp.MustCompile(`fqName: "([^"]*)", help: ("(?:[^"\\]|\\.)*"), .*variableLabels: \{([^}]*)\}`)

// TestMetricsTable compares the tables in the documentation with the metrics that a node, its
// DNS server and its process register.
func TestMetricsTable(t *testing.T) {
	var ofNode string
	runInBubble(t, func(c *cluster) {
		r := c.startNode(1, 1)
		c.awaitReady()
		ofNode = metricsTable(r.cfg.Registry)
	})

	ofDNS := prometheus.NewRegistry()
	server, err := dns.Listen(dns.Config{Addr: "127.0.0.1:0", Node: new(Node), Registry: ofDNS})
	if err != nil {
		t.Fatal(err)
	}
	server.Close()

	ofProcess := prometheus.NewRegistry()
	service.NewMetrics(service.NewState(), ofProcess)

	got := fmt.Sprintf(strings.ReplaceAll(metricsPage, "´", "`"), ofNode, metricsTable(ofDNS), metricsTable(ofProcess))
	if *update {
		if err := os.WriteFile(metricsDoc, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(metricsDoc)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("docs/reference/metrics.md does not show what a node registers; rewrite it with go test ./internal/node -run TestMetricsTable -update\n%s", got)
	}
}

func metricsTable(reg *prometheus.Registry) string {
	descs := make(chan *prometheus.Desc)
	go func() {
		reg.Describe(descs)
		close(descs)
	}()
	var rows []string
	for d := range descs {
		m := desc.FindStringSubmatch(d.String())
		help := strings.Trim(strings.ReplaceAll(m[2], `\"`, `"`), `"`)
		labels := strings.ReplaceAll(m[3], ",", ", ")
		rows = append(rows, fmt.Sprintf("| `%s` | %s | %s |", m[1], labels, help))
	}
	slices.Sort(rows)
	return "| metric | labels | meaning |\n| --- | --- | --- |\n" + strings.Join(slices.Compact(rows), "\n")
}

// metricsPage has ´ in place of backticks.
const metricsPage = `# Metrics

Every node serves its metrics in Prometheus' text format. [Monitoring](../operating/monitoring.md) has alerts and a dashboard for them. An agent has [metrics of its own](agent.md#metrics).

´´´console
$ curl -s localhost:7700/metrics | grep ^rollcall_has_leader
rollcall_has_leader 1
´´´

## Node

%s

´rollcall_refusals_total´ counts [problems](http.md#problems), also those of the Consul API. It misses the cause ´canceled´ for single heartbeats and registrations over HTTP/1.1, and in sessions.

## DNS

A node has these only with [´--dns-addr´](dns.md).

%s

## Process and libraries

%s

The Go runtime and the process add ´go_…´ and ´process_…´. ´go_gc_heap_live_bytes´ is the heap that survived the last garbage collection.

hashicorp/raft and hashicorp/memberlist add ´rollcall_raft_…´ and ´rollcall_memberlist_…´. **Their summaries are in milliseconds**, such as ´rollcall_raft_commitTime´; all other durations are in seconds.
Only ´rollcall_raft_fsm_applyBatchNum´, a number of entries, and ´rollcall_raft_thread_…_saturation´, a share of the time from 0 to 1, are not durations.

## Who can read them

On a secured cluster, ´/metrics´ needs a token that is bound to no namespace. The port of ´--monitor-addr´ needs no token.
Labels show the names of namespaces, services, locks and their holders' hosts, and the ids of tokens. They never show rooms or the names of tokens, nor lease ids or owners unless you set [´--metrics-name-all´](#trouble).
´--service-metrics -1´ removes all these names.

## Services

The ´rollcall_service_…´ metrics count [instances](../guides/concepts.md#services-and-instances). They leave out children, except for the services of agents. Each agent is an instance of ´rollcall-agent´.
A program that joins a [room](../guides/presence.md) must give its lease an owner or a parent, or else the room counts as a service and its name appears.

A job without an address counts only in a service that has had no other instance for 24 hours and has no open incident about one. So a backup job with the service ´postgres´ neither keeps ´postgres´ alive nor takes it down.
The service of declared devices gets a series when one of them has an incident. ´rollcall_service_alive´ then counts those that are online.
´rollcall_service_down´ is 1 exactly while the service is [´down´](status.md#trouble) and not silenced, even if workers without an address are still alive. For a series of jobs or agents, it is 1 while none is alive and one has an incident that is not silenced.

Every node reports every service, so aggregate with ´max´, not ´sum´:

´´´text
max by (namespace, service) (increase(rollcall_service_expired_total[5m]))
´´´

- **A dead service stays at 0** while it has an open [incident](../guides/alerts.md), and for 24 hours after its last instance ended, also across a restart if its end records are kept.
  Then its series disappear. Dismissing the incident of a service without instances removes its ´rollcall_service_alive´ at once.
- **An expected service** that has never had an instance gets its series within a minute after its incident opens.
- **At most ´--service-metrics´ services have series.** The others count in ´rollcall_services_unlisted´, and get free places oldest first.
  They displace only services that have had no instance for 10 minutes and no expiry, failure or eviction, such as finished jobs. Nodes over the limit may list different services.
- **The counters start at 0** when the service appears and when the node starts, and leave out what a node replays or restores. Their values therefore differ between nodes.
  ´increase´ misses expiries before the first scrape of a service.

## Trouble

´rollcall_trouble´ counts the [things](status.md) that have an open incident, with the words of ´rollcall status´:

´´´text
rollcall_trouble{kind="service",name="web",namespace="default",severity="critical",silenced="false",state="down"} 1
rollcall_trouble{kind="job",name="",namespace="default",severity="critical",silenced="false",state="late"} 2
´´´

Services, locks and nodes have their names. With ´--metrics-name-all´, so do all other things.
A series ends when a label changes, so alert on ´max by (namespace, kind, name)´. There are at most ´--service-metrics´ series, for the gravest things, and ´rollcall_trouble_unlisted´ counts the others.
It also counts a service whose failed instances are all children, because that may be a room.

## Locks

´--service-metrics´ separately limits the locks with series. A namespace gets 80 %% of the places that others leave.
A free lock keeps its series for 25 hours, or until the node restarts. When places run out, locks that were used for under 10 minutes give way after 10 more.
[Per-request locks](../guides/locks.md#a-lock-per-request) take no place, and count neither as unlisted nor as acquisitions.
´holder´ is HOST for an id ´NAME:HOST-RANDOM´ with ten random lowercase letters or digits, else ´unknown´.
`

func TestLatenessLeavesOutChildrenThatEndWithTheirParent(t *testing.T) {
	reg := prometheus.NewRegistry()
	m := newMetrics(reg)
	m.countOutcome(&registry.Outcome{Events: []registry.Event{
		{Type: registry.EventExpired, Certificate: &registry.Certificate{}},
		{Type: registry.EventExpired, Certificate: &registry.Certificate{WithParent: true}},
	}})
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if n := f.GetMetric()[0].GetHistogram().GetSampleCount(); f.GetName() == "rollcall_burial_lateness_seconds" && n != 1 {
			t.Errorf("%d samples, want 1", n)
		}
	}
}
