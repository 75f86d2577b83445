package dns

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
)

func TestIdleConnectionsGiveWayToANewOne(t *testing.T) {
	metrics := prometheus.NewRegistry()
	f := startServer(t, Config{Registry: metrics})
	oldest := f.dial("tcp")
	for range maxConnections - 1 {
		f.dial("tcp")
	}
	f.expect("service.rollcall A", "NODATA")
	oldest.SetReadDeadline(time.Now().Add(patience))
	if _, err := oldest.ReadMsg(); !errors.Is(err, io.EOF) {
		t.Errorf("the oldest connection: %v, want EOF", err)
	}
	expectMetrics(t, metrics, "rollcall_dns_connections 512", "rollcall_dns_connections_evicted_total 1")
}

func TestQueriesAreCounted(t *testing.T) {
	metrics := prometheus.NewRegistry()
	f := startServer(t, Config{Registry: metrics})
	f.registerMany("web", 40)
	f.exchange("udp", newQuery("web.service.rollcall A"))
	f.exchange("tcp", newQuery("db.service.rollcall MX"))
	expectMetrics(t, metrics, "rollcall_dns_truncated_total 1", "rollcall_dns_query_duration_seconds_count 2",
		`rollcall_dns_queries_total{code="NOERROR",transport="udp",type="A"} 1`,
		`rollcall_dns_queries_total{code="NXDOMAIN",transport="tcp",type="other"} 1`)
}

func expectMetrics(t *testing.T, metrics prometheus.Gatherer, lines ...string) {
	t.Helper()
	families, err := metrics.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var text strings.Builder
	for _, family := range families {
		if _, err := expfmt.MetricFamilyToText(&text, family); err != nil {
			t.Fatal(err)
		}
	}
	for _, line := range lines {
		if !strings.Contains(text.String(), line+"\n") {
			t.Errorf("no line %q in\n%s", line, &text)
		}
	}
}

func TestListenNamesTheSettingWhenThePortIsTaken(t *testing.T) {
	f := startServer(t, Config{})
	if _, err := Listen(Config{Addr: f.server.Addr(), Node: f}); err == nil || !strings.Contains(err.Error(), "dns-addr") {
		t.Errorf("got %v, want an error about dns-addr", err)
	}
}

func TestValidateNamesTheWrongSetting(t *testing.T) {
	for setting, configs := range map[string][]Config{
		"dns-addr":       {{Addr: "8600"}, {Addr: ":65536"}},
		"dns-zone":       {{Zone: "."}, {Zone: "a..b"}, {Zone: "a b"}, {Zone: strings.Repeat("a", 64)}, {Zone: strings.Repeat("a.", 65)}},
		"dns-ttl":        {{TTL: -time.Second}, {TTL: time.Millisecond}, {TTL: 25 * time.Hour}},
		"dns-unready":    {{Unready: "first"}},
		"dns-udp-size":   {{UDPSize: 511}, {UDPSize: 8193}},
		"dns-namespaces": {{Addr: ":0", Secured: true}, {Namespaces: []string{"*"}}, {Namespaces: []string{"a", "A"}}},
	} {
		for _, cfg := range configs {
			if err := cfg.Validate(); err == nil || !strings.Contains(err.Error(), setting) {
				t.Errorf("%+v: got %v, want an error about %s", cfg, err, setting)
			}
		}
	}
	if err := (Config{Secured: true, Zone: "rollcall.internal"}).Validate(); err != nil {
		t.Errorf("a server that is switched off: %v", err)
	}
}
