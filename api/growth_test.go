package api_test

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/rollcall/rollcall/api"
)

// growthRequests has every kind of request, each with a small response. See world.prepare for their
// form. Requests before a "; " prepare the last one, and their responses set $epoch and $id. A
// request with "!" may have to renew the summary of all services; see docs/operating/scaling.md.
var growthRequests = strings.Split(strings.TrimSpace(`
GET /v1/leases/pay-1
GET /v1/leases/pay-0
GET /v1/leases/pay-1/history
GET /v1/owners/ann
POST /v1/lookup {"ids":["pay-1"],"owners":["ann"]}
GET /v1/alive?limit=2
GET /v1/alive?service=pay
GET /v1/alive?service=web&limit=2
GET /v1/alive?service=web&tag=rare
GET /v1/alive?prefix=pay-
GET /v1/alive?state=draining
GET /v1/alive?flapping=true
GET /v1/alive?service=pay&at_revision=$old
GET /v1/services?limit=1
GET /v1/watch?service=pay
GET /v1/watch?service=pay&after=$old&wait_ms=0
GET /v1/watch?ns=quiet&after=$old&wait_ms=0
GET /v1/watch?id=pay-1&after=$old&wait_ms=0
GET /v1/watch?tag=rare&after=$old&wait_ms=0
GET /v1/watch?prefix=pay-&after=$old&wait_ms=0
POST /v1/watch {"owner":["ann","bob"],"view":"owners","after":$old,"wait_ms":0}
POST /v1/watch {"service":"pay","view":"count","after":$old,"wait_ms":0}
GET /v1/events?limit=2
GET /v1/events?service=pay
GET /v1/events?id=pay-1
GET /v1/events?type=died
GET /v1/events?ns=quiet
GET /v1/instances?service=pay&since=2026-01-01T00:00:00Z
GET /v1/instances?ns=quiet&since=2026-01-01T00:00:00Z
GET /v1/instances?service=web&limit=2
GET /v1/search?q=pay-1
GET /v1/search?ns=quiet&q=pay-1
!GET /v1/overview?limit=2
!GET /v1/availability?service=pay
!GET /v1/namespaces?limit=2
!cold GET /v1/overview?limit=2
GET /v1/incidents?state=all&limit=2
GET /v1/incidents/1
GET /v1/bans?limit=1
GET /v1/silences
GET /v1/expectations
GET /v1/silent
cold GET /v1/silent
GET /v1/mailboxes?limit=1
cold GET /v1/mailboxes?limit=1
GET /v1/mail?limit=1
cold GET /v1/mail?limit=1
GET /v1/sd/prometheus?service=pay
GET /v1/sd/traefik?tag=rare
GET /v1/catalog?ns=quiet
GET /v1/catalog?ns=quiet&after=$old
GET /v1/leases/a-lock:1/lock?epoch=$holder
GET /v1/locks/a-lock
GET /v1/locks?limit=1
GET /v1/mailboxes/pay-1
GET /v1/mailboxes/pay-1/messages
GET /v1/mailboxes/pay-1/messages/$letter
GET /v1/mailboxes/pay-1/dead
GET /v1/session
GET /v1/node
GET /v1/node/settings
GET /v1/cluster
GET /v1/tokens
GET /v1/ticket-keys
GET /v1/access
GET /v1/access/unsecured
GET /healthz
GET /readyz
GET /metrics
GET /openapi.yaml
GET /
GET /dashboard/main.js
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
PUT /v1/leases/new-$n {"service":"web"}
PUT /v1/leases/new?ns=new$n {}
POST /v1/leases {"service":"web"}
POST /v1/registrations {"leases":[{"id":"batch-$n"}]}
PUT /v1/leases/b-lock:$n {"lock":"b-lock"}
POST /v1/leases/web-2/heartbeat {"epoch":$web,"seq":$n}
POST /v1/heartbeats {"beats":[[$web,$n]]}
POST /v1/leases/job/ping
POST /v1/jobs/backup/runs?schedule=@daily {"output":"done"}
GET /v1/jobs
GET /v1/jobs/backup
POST /v1/jobs/backup/resume; POST /v1/jobs/backup/pause
POST /v1/jobs/backup/pause; POST /v1/jobs/backup/resume
POST /v1/jobs/once/runs; DELETE /v1/jobs/once
GET /ping/$ping/nas
GET /ping/$ping/nas/start
POST /ping/$ping/nas done
POST /ping/$ping/nas/0 done
GET /v1/ping-keys
POST /v1/ping-keys {"jobs":["nas"]}
POST /v1/ping-keys {"jobs":["nas"]}; DELETE /v1/ping-keys/$id
PATCH /v1/leases/web-2 {"epoch":$web,"port":$n}
PUT /v1/leases/brief {"service":"web"}; DELETE /v1/leases/brief?epoch=$epoch
POST /v1/mailboxes/box/messages {"body":1}
POST /v1/owners/ann/messages {"body":1}
POST /v1/services/pay/messages {"body":1}
POST /v1/mailboxes/box/messages {"body":1}; POST /v1/mailboxes/box/ack {"ids":["$id"]}
POST /v1/mailboxes/box/messages {"body":1}; POST /v1/mailboxes/box/nack {"ids":["$id"]}
POST /v1/mailboxes/box/messages {"body":1}; `+strings.Repeat(`POST /v1/mailboxes/box/nack {"ids":["$id"]}; `, 5)+`POST /v1/mailboxes/box/dead/$id/requeue
PUT /v1/catalog/nodes/m1 {"epoch":$agent,"records":{"node/m1":{"Node":{"Address":"h$n"}}}}
POST /v1/catalog/relay {"method":"GET","path":"/v1/status/leader"}
POST /v1/mailboxes/box/messages {"body":1}; DELETE /v1/mail?mailbox=box
POST /v1/incidents/1/dismiss
POST /v1/silences {"name":"pay","for_ms":60000}
POST /v1/silences {"name":"web","for_ms":60000}; DELETE /v1/silences?name=web
POST /v1/expectations {"expectations":[{"subject":{"kind":"service","name":"pay"},"min":$n}]}
POST /v1/expectations {"expectations":[{"subject":{"kind":"lock","name":"a-lock"}}]}; DELETE /v1/expectations?kind=lock&name=a-lock
POST /v1/bans {"owner":"ann"}
POST /v1/bans {"owner":"ann","room":"pay","until":"`+time.Now().AddDate(0, 0, 1).Format(time.RFC3339)+`"}; DELETE /v1/bans?owner=ann&room=pay
POST /v1/cluster/release
POST /v1/tokens {"role":"admin"}
POST /v1/tokens {"role":"admin"}; DELETE /v1/tokens/$id
POST /v1/ticket-keys?ns=keys$n {"public_key":$key}
POST /v1/ticket-keys {"public_key":$key}; DELETE /v1/ticket-keys/$id
`), "\n")

// requestName returns the request that is measured, without its mark.
func requestName(line string) string {
	steps := strings.Split(strings.TrimPrefix(line, "!"), "; ")
	return steps[len(steps)-1]
}

func TestGrowthCoversEveryRoute(t *testing.T) {
	mux, missing := http.NewServeMux(), map[string]bool{}
	for _, route := range api.Routes() {
		pattern := route.Method + " " + route.Path
		mux.Handle(pattern, http.NotFoundHandler())
		missing[pattern] = true
	}
	// These reach Raft instead of the replica, or carry the whole state.
	for _, line := range slices.Concat(growthRequests, []string{
		"DELETE /v1/cluster/nodes/n2", "POST /v1/cluster/transfer", "POST /v1/cluster/raise-rules", "GET /v1/cluster/snapshot", "POST /v1/cluster/restore",
	}) {
		if parts := strings.Fields(requestName(line)); parts[1][0] == '/' {
			_, pattern := mux.Handler(httptest.NewRequest(parts[0], parts[1], nil))
			delete(missing, pattern)
		}
	}
	if len(missing) > 0 {
		t.Errorf("growthRequests lacks %q", slices.Sorted(maps.Keys(missing)))
	}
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
	for _, line := range growthRequests {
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
	for b.Loop() {
		head, rows, worst := "request", make([]string, len(growthRequests)), make([]cost, len(growthRequests))
		for _, d := range grown {
			head += "\t" + d.name
			small, closeSmall := newWorld(b, items, d)
			large, closeLarge := newWorld(b, 10*items, d)
			for i, line := range growthRequests {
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
		for i, line := range growthRequests {
			fmt.Fprintf(table, "%.60s%s\t%.0f µs, %.0f KB\t%.1f ms\n", requestName(line), rows[i], worst[i].time/1000, worst[i].allocated/1000, worst[i].first/1e6)
		}
		if !testing.Short() {
			table.Flush()
		}
	}
}
