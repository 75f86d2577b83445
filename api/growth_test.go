package api_test

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/rollcall/rollcall/internal/tools/routetest"
)

// integrationRequests are the growth requests for DNS and the Consul API, in the format of package routetest.
var integrationRequests = strings.Split(strings.TrimSpace(`
dns pay.service.rollcall.
dns rare.web.service.rollcall.
dns absent.service.rollcall.
dns pay.service.absent.rollcall.
dns db.node.consul.
consul GET /v1/health/service/pay?passing&pretty=$n
consul GET /v1/health/service/web?tag=rare&pretty=$n
consul GET /v1/catalog/service/pay?pretty=$n
consul GET /v1/catalog/nodes?pretty=$n
consul GET /v1/catalog/node/db
consul GET /v1/health/node/db
consul GET /v1/health/state/critical
consul GET /v1/agent/service/pay-1
consul GET /v1/session/info/$session?pretty=$n
consul PUT /v1/agent/service/register {"Name":"app","Port":$n,"Check":{"TTL":"1m"}}
consul PUT /v1/agent/check/pass/service:app
`), "\n")

// requestName returns the request that is measured, without its mark.
func requestName(line string) string {
	steps := strings.Split(strings.TrimPrefix(line, "!"), "; ")
	return steps[len(steps)-1]
}

// cost is what a request takes, in nanoseconds and bytes.
type cost struct {
	time, allocated, response float64
	first                     float64 // the time of the first such request
}

func (w *world) measure(line string) cost {
	w.change()
	steps := strings.Split(strings.TrimPrefix(line, "!"), "; ")
	for i, step := range steps[:len(steps)-1] {
		if body := w.send(step); i == 0 {
			w.values["epoch"], w.values["id"] = body.field("epoch"), body.field("id")
		}
	}
	send := w.prepare(requestName(line))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	began := time.Now()
	body := send()
	took := time.Since(began)
	runtime.ReadMemStats(&after)
	return cost{float64(took), float64(after.TotalAlloc - before.TotalAlloc), float64(len(body)), 0}
}

// compareCosts measures a request in two worlds in turn. It returns the lower quartile of each figure,
// which leaves out what the first request caches and what other goroutines do meanwhile.
func compareCosts(small, large *world, line string, rounds int) (base, grown cost) {
	var samples [2][3][]float64
	for range rounds {
		for i, w := range []*world{small, large} {
			c := w.measure(line)
			for j, figure := range []float64{c.time, c.allocated, c.response} {
				samples[i][j] = append(samples[i][j], figure)
			}
		}
	}
	quartiles := func(of [3][]float64) cost {
		at := func(j int) float64 { return slices.Sorted(slices.Values(of[j]))[rounds/4] }
		return cost{at(0), at(1), at(2), of[0][0]}
	}
	return quartiles(samples[0]), quartiles(samples[1])
}

func TestARequestAllocatesNoMoreInALargerState(t *testing.T) {
	if raceDetector {
		t.Skip("the race detector changes what is allocated")
	}
	// A scan reuses a buffer for one step, and the hub's ring has 4,096 events.
	small, closeSmall := newWorld(t, 1100, dimensions[:6]...)
	defer closeSmall()
	large, closeLarge := newWorld(t, 4400, dimensions[:6]...)
	defer closeLarge()
	for _, line := range append(routetest.Requests(t, "growth"), integrationRequests...) {
		if line[0] == '!' {
			continue
		}
		const slack = 16 << 10 // for a buffer that its pool has dropped
		if base, grown := compareCosts(small, large, line, 3); grown.allocated > 2*base.allocated+slack {
			t.Errorf("%s allocates %.0f bytes instead of %.0f", requestName(line), grown.allocated, base.allocated)
		}
	}
}

// BenchmarkGrowth prints by which factors the time and the allocated bytes of each request grow from
// 10,000 to 100,000 items of one dimension, and the factor of the response if that differs from 1.
// The last columns have the longest time and the most bytes at 100,000, and the longest first request.
func BenchmarkGrowth(b *testing.B) {
	items, rounds, grown := 10_000, 11, dimensions
	if testing.Short() {
		items, rounds, grown = 10, 1, dimensions[6:]
	}
	requests := append(routetest.Requests(b, "growth"), integrationRequests...)
	for b.Loop() {
		head, rows, worst := "request", make([]string, len(requests)), make([]cost, len(requests))
		for _, d := range grown {
			head += "\t" + d.name
			small, closeSmall := newWorld(b, items, d)
			large, closeLarge := newWorld(b, 10*items, d)
			for i, line := range requests {
				base, c := compareCosts(small, large, line, rounds)
				rows[i] += fmt.Sprintf("\t%.1f %.1f", c.time/base.time, c.allocated/max(1, base.allocated))
				if factor := c.response / base.response; factor < 0.9 || factor > 1.1 {
					rows[i] += fmt.Sprintf(" (%.1f)", factor)
				}
				worst[i] = cost{time: max(worst[i].time, c.time), allocated: max(worst[i].allocated, c.allocated), first: max(worst[i].first, c.first)}
			}
			closeSmall()
			closeLarge()
		}
		table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
		fmt.Fprintf(table, "\n%s\tat most\tthe first\n", head)
		for i, line := range requests {
			fmt.Fprintf(table, "%.60s%s\t%.0f µs, %.0f KB\t%.1f ms\n", requestName(line), rows[i], worst[i].time/1000, worst[i].allocated/1000, worst[i].first/1e6)
		}
		if !testing.Short() {
			table.Flush()
		}
	}
}
