//go:build unix

package consul

import (
	"fmt"
	"net/url"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/replicatest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// One of 5,000 instances changes its port, and 200 blocking queries with different filters follow.
// Those that it does not concern wait for 20 ms, so the figure to look at is cpu-ms/op.
func BenchmarkFilteredQueries(b *testing.B) {
	const instances, watchers = 5000, 200
	for _, c := range []struct{ name, path, filter string }{
		{"services", "catalog/services", `"team-%d" in ServiceTags`},
		{"services-nearly-all", "catalog/services", `"team-%d" not in ServiceTags`},
		{"state", "health/state/any", `"team-%d" in ServiceTags`},
		{"service", "health/service/web", `"team-%d" in Service.Tags and not Checks.Status == critical`},
	} {
		b.Run(c.name, func(b *testing.B) {
			n := &testNode{Store: replicatest.New(), status: api.Status{Leader: "n1", StalenessKnown: true}}
			n.apply(&registry.SetRules{Level: core.LatestRules, FirstRevision: 100})
			n.Server, _ = New(Config{Node: n, Access: n})
			grant := func(i int, port uint16) {
				spec := lease.Spec{Service: fmt.Sprint("s", i), Address: "10.0.0.9", Port: port, Tags: []string{fmt.Sprint("team-", i%watchers)}}
				if c.name == "service" {
					spec.Service = "web"
				}
				n.apply(&registry.Grant{NS: wire.DefaultNS, ID: fmt.Sprint(i), TTL: 10_000, Spec: spec})
			}
			for i := range instances {
				grant(i, 80)
			}
			indexes := make([]string, watchers)
			query := func(i int) {
				w := n.send("GET " + c.path + "?wait=1ms&index=" + indexes[i] + "&filter=" + url.QueryEscape(fmt.Sprintf(c.filter, i)))
				if indexes[i] = w.Header().Get("X-Consul-Index"); w.Code != 200 || w.Body.Len() < 100 {
					b.Errorf("%d %s", w.Code, w.Body)
				}
			}
			for i := range watchers {
				query(i)
			}
			port, began := uint16(80), cpuTime()
			for b.Loop() {
				port++
				grant(0, port)
				var running sync.WaitGroup
				for i := range watchers {
					running.Go(func() { query(i) })
				}
				running.Wait()
			}
			b.ReportMetric((cpuTime()-began).Seconds()*1000/float64(b.N), "cpu-ms/op")
		})
	}
}

func cpuTime() time.Duration {
	var used syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &used) // fails only for wrong arguments
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
