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
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

var update = flag.Bool("update", false, "rewrite the tables in docs/reference/metrics.md")

const metricsDoc = "../../docs/reference/metrics.md"

// documentedTable matches a table of metrics in metricsDoc.
var documentedTable = regexp.MustCompile(`(?m)^\| metric \| labels \| meaning \|(\n\|.*)+`)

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

	page, err := os.ReadFile(metricsDoc)
	if err != nil {
		t.Fatal(err)
	}
	tables := []string{ofNode, metricsTable(ofDNS), metricsTable(ofProcess)}
	prose := documentedTable.Split(string(page), -1)
	if len(prose) != len(tables)+1 {
		t.Fatalf("docs/reference/metrics.md has %d tables of metrics, want %d", len(prose)-1, len(tables))
	}
	want := prose[0]
	for i, table := range tables {
		want += table + prose[i+1]
	}

	if *update {
		if err := os.WriteFile(metricsDoc, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if string(page) != want {
		t.Errorf("docs/reference/metrics.md does not show what a node registers; rewrite its tables with go test ./internal/node -run TestMetricsTable -update\n%s", strings.Join(tables, "\n\n"))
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

func TestLatenessLeavesOutChildrenThatEndWithTheirParent(t *testing.T) {
	reg := prometheus.NewRegistry()
	m := newMetrics(reg)
	m.countOutcome(&registry.Outcome{Events: []history.Event{
		{Type: history.EventExpired, EndRecord: &lease.EndRecord{}},
		{Type: history.EventExpired, EndRecord: &lease.EndRecord{WithParent: true}},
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
