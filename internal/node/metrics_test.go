package node

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/registry"
)

var update = flag.Bool("update", false, "write docs/reference/metrics.md anew")

const metricsDoc = "../../docs/reference/metrics.md"

var desc = regexp.MustCompile(`fqName: "([^"]*)", help: ("(?:[^"\\]|\\.)*"), .*variableLabels: \{([^}]*)\}`)

// TestMetricsTable compares the table in the documentation with the metrics that a node
// registers.
func TestMetricsTable(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startNode(1, 1)
		c.awaitReady()
		got := metricsTable(r.cfg.Registry)
		if *update {
			if err := os.WriteFile(metricsDoc, got, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(metricsDoc)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(got, want) {
			t.Errorf("docs/reference/metrics.md does not show what a node registers; write it anew with go test ./internal/node -run TestMetricsTable -update\n%s", got)
		}
	})
}

func metricsTable(reg *prometheus.Registry) []byte {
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
	var b bytes.Buffer
	b.WriteString(metricsHead)
	for _, row := range slices.Compact(rows) {
		b.WriteString(row + "\n")
	}
	b.WriteString(strings.ReplaceAll(metricsTail, "´", "`"))
	return b.Bytes()
}

const metricsHead = `# Metrics

Every node serves these at ` + "`/metrics`" + ` in Prometheus' text format. [Monitoring](../monitoring.md) has alerts and a dashboard for them. The endpoint also has the metrics of
hashicorp/raft (` + "`rollcall_raft_…`" + `) and hashicorp/memberlist (` + "`rollcall_memberlist_…`" + `), and those of the Go
runtime and the process (` + "`go_…`, `process_…`" + `), among them ` + "`go_gc_heap_live_bytes`" + `, the heap that survived the last garbage collection. A node that serves [DNS](dns.md) has more.
[Two metrics](../service.md#the-monitor-port) report a failed reload and a removal.

Durations in this table are in seconds. **The summaries of hashicorp/raft and hashicorp/memberlist are in milliseconds**, such as
` + "`rollcall_raft_commitTime`, `rollcall_raft_leader_lastContact` and `rollcall_memberlist_probeNode`. Only `rollcall_raft_fsm_applyBatchNum`" + `, a number of
entries, and ` + "`rollcall_raft_thread_…_saturation`" + `, a share of the time from 0 to 1, are not durations.

| metric | labels | meaning |
| --- | --- | --- |
`

// metricsTail has ´ in place of backticks.
const metricsTail = `
## Who can read them

On a secured cluster, ´/metrics´ needs a token that is bound to no namespace, so a tenant cannot read it. The port of ´--monitor-addr´ needs no token.
Labels show the names of namespaces and services, and the ids of tokens. They never show lease ids, owners, rooms or the names of tokens.
´--service-metrics -1´ removes the names of namespaces and services, too.

## Services

An *instance* is a lease that has a service, and neither an owner nor a parent. Consul registrations are instances, including the services of an agent, which are children
with the meta ´registered-by=consul´. Each agent is an instance of ´rollcall-agent´. The devices and rooms of
[presence](../presence.md) are not, and neither are locks; they get no series and do not count against the limit. A program that
joins a room must give its lease an owner or a parent, or else the room counts as a service and its name appears.

- **A dead service stays at 0** for 24 hours after its last instance ended, for whatever cause. Then its series disappear. A node that restarts finds such
  services in the end records that the cluster still keeps.
- **At most ´--service-metrics´ services have series**. The others count in ´rollcall_services_unlisted´.
  They displace only services that have had no instance for 10 minutes and no expiry or failure, such as finished jobs.
  Free places go to the oldest of them within a minute. After a restart, a node derives their age from the live leases and the end records, so nodes over the limit may list different services.
- **Every node reports every service**, so aggregate with ´max´, not ´sum´: ´max by (namespace, service) (increase(rollcall_service_expired_total[5m]))´.
- **The counters start at 0** when the service appears and when the node starts. They leave out the entries that a starting node replays or catches up on, and the
  contents of snapshots and backups. Their values therefore differ between nodes. ´increase´ misses expiries before the first scrape of a service.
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
