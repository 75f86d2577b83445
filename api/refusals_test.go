package api_test

import (
	"context"
	"errors"
	"maps"
	"net/http/httptest"
	"regexp"
	"strconv"
	"testing"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

type refusals map[string]int

// expectRefusals checks that every cause has a series, and that only these are not 0.
func (g *guardedServer) expectRefusals(want refusals) {
	g.t.Helper()
	page := g.do("GET", "/metrics", "", showing(g.first)).is(200).body
	series := regexp.MustCompile(`(?m)^rollcall_refusals_total\{cause="(\w+)"\} (\d+)$`).FindAllSubmatch(page, -1)
	got := refusals{}
	for _, s := range series {
		if n, _ := strconv.Atoi(string(s[2])); n > 0 {
			got[string(s[1])] = n
		}
	}
	if causes := len(wire.Codes()) + 3; !maps.Equal(got, want) || len(series) != causes {
		g.t.Errorf("refusals: %v in %d series, want %v in %d", got, len(series), want, causes)
	}
}

func TestEachRefusalCountsOnceOnEveryTransport(t *testing.T) {
	for cause, err := range map[string]error{
		"overloaded": api.ErrOverloaded, "disk_full": api.ErrDiskFull, "no_leader": api.ErrNoLeader, "internal": errors.New("a bug"),
		"quota_exceeded": wire.NewProblem(wire.CodeQuotaExceeded, "full"),
	} {
		testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
			g.node.failWrites(err)
			g.do("PUT", "/v1/leases/a", "{}", showing(g.first))                                 // a loop
			g.do("POST", "/v1/leases/a/heartbeat", `{"epoch":1,"seq":1}`, showing(g.first))     // a loop
			g.do("POST", "/v1/mailboxes/a/messages", `{"body":1,"from":"b"}`, showing(g.first)) // package http
			s := g.dialSession(showing(g.first))
			s.request(wire.OpRegister, object{"id": "a"})
			s.request(wire.OpHeartbeat, object{"id": "a", "epoch": 1, "seq": 1})
			g.expectRefusals(refusals{cause: 5})
		})
	}
}

func TestRefusalsBeforeTheNodeCountOnce(t *testing.T) {
	testGuarded(t, api.Config{Rates: api.Rates{Renewals: 0.5}}, func(t *testing.T, g *guardedServer) {
		g.expectRefusals(refusals{})
		g.http.CloseIdleConnections()
		g.do("POST", "/v1/leases/a/heartbeat", `{"epoch":1,"seq":1}`, showing(g.first)).is(404)
		g.do("POST", "/v1/leases/a/heartbeat", `{"epoch":1,"seq":1}`, showing(g.first)).is(429) // the loop passes it on
		g.do("GET", "/v1/alive", "").is(401)
		g.do("GET", "/nothing", "").is(404)
		g.dialSession(showing(g.first)).request("nonsense", nil)
		serveIntegration(t, g.api, false)("https", 403, "Host", host("other.example"))
		g.expectRefusals(refusals{"lease_not_found": 1, "rate_limited": 1, "unauthenticated": 1, "not_found": 1, "invalid_request": 1, "forbidden": 1})
	})
}

func TestEachRefusedItemOfABatchCounts(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		epoch, s := g.addLease("a"), g.dialSession(showing(g.first))
		s.request(wire.OpHeartbeats, object{"beats": [][2]uint64{{epoch, 1}, {epoch + 1000, 1}, {epoch + 1001, 1}}}).ok(t)
		s.request(wire.OpRegistrations, object{"if_none_match": "*", "leases": []object{{"id": "a"}, {"id": "b"}}}).ok(t)
		g.expectRefusals(refusals{"lease_not_found": 2, "id_taken": 1})
	})
}

// What a start, a stop or an impatient client causes must not fire the alerts on no_leader and overloaded.
func TestRoutineRefusalsHaveCausesOfTheirOwn(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		healthy := g.node.Status()
		g.node.becomes(api.Status{Ready: api.ErrNoLeader})
		g.do("GET", wire.PathReady, "").is(503)
		g.node.becomes(healthy)

		gone, hangUp := context.WithCancel(t.Context())
		hangUp()
		g.node.failWrites(api.ErrNoLeader)
		r := httptest.NewRequestWithContext(gone, "PUT", "http://localhost/v1/leases/a", nil)
		showing(g.first)(r)
		g.api.Handler().ServeHTTP(httptest.NewRecorder(), r)

		if err := g.api.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		g.do("GET", "/v1/watch", "", showing(g.first)).refuses(wire.CodeOverloaded)
		g.expectRefusals(refusals{"canceled": 1, "shutting_down": 1})
	})
}
