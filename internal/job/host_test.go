package job

import (
	"fmt"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// reportWithMeta commits a report from a host that sets the keys, and returns the meta of the lease.
func (r *replica) reportWithMeta(t *testing.T, report Report, host string, keys ...string) []lease.Pair {
	t.Helper()
	report.Ping = registry.Ping{NS: "a", ID: "job", DefaultTTL: 3_600_000}
	for _, key := range keys {
		report.Ping.Meta.Set = append(report.Ping.Meta.Set, lease.Pair{Key: key, Value: "x"})
	}
	if host != "" {
		report.Ping.Meta.Set = append(report.Ping.Meta.Set, lease.Pair{Key: hostname.MetaKey, Value: host})
	}

	j := Load(r.View, "a", "job")
	if err := j.Report(report, wire.MaxPingTTL); err != nil {
		t.Fatal(err)
	}
	if code := r.apply(1000, j.Command(0)).Code; code != core.OK {
		t.Fatalf("%v: code %d", keys, code)
	}
	l, _ := r.Replica.Leases().Get("a", "job")
	return l.Spec.Meta
}

func TestHostYieldsToTheMetaOfAJob(t *testing.T) {
	for name, report := range map[string]Report{"plain": {Plain: true}, "recorded": {RunReport: wire.RunReport{Host: "db1"}}} {
		for _, lastHost := range []string{"db1", ""} {
			t.Run(name+"/"+lastHost, func(t *testing.T) {
				r := newReplica()
				for i := range lease.MaxMetaPairs - 1 {
					if meta := r.reportWithMeta(t, report, "db1", fmt.Sprint("k", i)); hostIn(meta) != "db1" {
						t.Fatalf("no host in %v", meta)
					}
				}

				for range 2 {
					if meta := r.reportWithMeta(t, report, lastHost, "last"); len(meta) != lease.MaxMetaPairs || hostIn(meta) != "" {
						t.Fatalf("got %v", meta)
					}
				}
			})
		}
	}
}

func TestDelayedStartKeepsTheHostOfItsMeta(t *testing.T) {
	start := Report{RunReport: wire.RunReport{ID: "a", Host: "container", Start: true, Heartbeat: true, DurationMS: 3}}
	if host := hostIn(newReplica().reportWithMeta(t, start, "db1")); host != "db1" {
		t.Errorf("the lease names %q", host)
	}
}
