package api_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

const (
	traceID = "0123456789abcdef0123456789abcdef"
	spanID  = "00000000000000a1"
)

var traced = header("traceparent", "00-"+traceID+"-"+spanID+"-01")

func (n *node) failWrites(err error) {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	n.fail = err
}

// expectTraced checks the lines that a log has got since the last call and that name the trace.
// Each is summed up by the values of some keys.
func (b *auditBuffer) expectTraced(t *testing.T, want ...string) {
	t.Helper()
	synctest.Wait() // the line of a request follows its response
	b.mu.Lock()
	defer b.mu.Unlock()
	var got []string
	for text := range strings.Lines(b.text.String()) {
		var line object
		if err := json.Unmarshal([]byte(text), &line); err != nil {
			t.Fatal(err)
		}
		if line["trace_id"] == nil && line["span_id"] == nil {
			continue
		}
		if line["trace_id"] != traceID || line["span_id"] != spanID {
			t.Errorf("other ids in %s", text)
		}
		var words []string
		for _, key := range []string{"msg", "action", "reason", "route", "status", "code", "id"} {
			if v := line[key]; v != nil && v != "" {
				words = append(words, fmt.Sprint(v))
			}
		}
		got = append(got, strings.Join(words, " "))
	}
	if !slices.Equal(got, want) {
		t.Errorf("traced lines: %q, want %q; the log:\n%s", got, want, &b.text)
	}
	b.text.Reset()
}

func logTo(b *auditBuffer, level slog.Level) *slog.Logger {
	return slog.New(slog.NewJSONHandler(b, &slog.HandlerOptions{Level: level}))
}

func TestTraceReachesTheLogsOnEveryHTTPPath(t *testing.T) {
	for name, plain := range map[string]bool{"loop": false, "package http": true} {
		t.Run(name, func(t *testing.T) {
			var log auditBuffer
			config := api.Config{Logger: logTo(&log, slog.LevelDebug)}
			if plain {
				config = api.Plain(config)
			}
			testGuarded(t, config, func(t *testing.T, g *guardedServer) {
				admin, put := showing(g.first), "request PUT /v1/leases/{id} "
				g.do("PUT", "/v1/leases/a", "{}", admin, traced).is(201)
				g.do("PUT", "/v1/leases/a", "{}", admin, traced).is(200)
				log.expectTraced(t, put+"201 a", put+"200 a")
				g.audit.expectTraced(t, "audit replace a")

				// On the same connection, so the last trace must not stay with it.
				g.do("PUT", "/v1/leases/a", "{}", admin).is(200)
				g.do("PUT", "/v1/leases/a", "{}", admin, traced, traced).is(200)
				g.do("PUT", "/v1/leases/a", "{}", admin, header("traceparent", "00-nonsense")).is(200)
				log.expectTraced(t)
				g.audit.expectTraced(t)
				if byLoop := g.node.unbrought.Load(); byLoop != 5 && !plain {
					t.Errorf("the loop has served %d of 5 registrations", byLoop)
				}

				g.node.failWrites(errors.New("the disk is gone"))
				g.do("POST", "/v1/leases/a/heartbeat", `{"epoch":1,"seq":1}`, admin, traced).is(500)
				log.expectTraced(t, "request failed", "request POST /v1/leases/{id}/heartbeat 500 internal a")
				g.node.failWrites(nil)

				g.do("POST", wire.PathTransfer, "", admin, traced).is(200)
				g.do("GET", "/v1/alive", "", traced).is(401)
				g.do("GET", "/v1/leases/"+g.first.Text(), "", traced).is(401)
				log.expectTraced(t, "request POST "+wire.PathTransfer+" 200", "request GET /v1/alive 401 unauthenticated", "request none 401 unauthenticated")
				g.audit.expectTraced(t, "audit transfer", "audit refusal no_token", "audit refusal token_in_url")
			})
		})
	}
}

func TestSessionHasTheTraceOfItsHandshake(t *testing.T) {
	var log auditBuffer
	testGuarded(t, api.Config{Logger: logTo(&log, slog.LevelDebug)}, func(t *testing.T, g *guardedServer) {
		s := g.dialSession(traced)
		log.expectTraced(t, "request GET /v1/session 101")
		s.showToken(g.first).ok(t)
		s.request(wire.OpLeave, object{"id": "a", "epoch": s.register("a")}).ok(t)
		g.audit.expectTraced(t, "audit leave a")
		g.node.failWrites(errors.New("the disk is gone"))
		s.request(wire.OpRegister, object{"id": "b"}).refused(t, wire.CodeInternal, "")
		log.expectTraced(t, "request failed", "request register /v1/session 500 internal")
	})
}

func TestTraceReachesTheLogsOnAnIntegrationPort(t *testing.T) {
	var log auditBuffer
	testGuarded(t, api.Config{Logger: logTo(&log, slog.LevelDebug)}, func(t *testing.T, g *guardedServer) {
		serveIntegration(t, g.api, false)("https", 401, "token", traced)
		log.expectTraced(t, "request none 401")
		g.audit.expectTraced(t, "audit refusal no_token")
	})
}

func TestOnlyFailuresOfTracedRequestsAreLoggedByDefault(t *testing.T) {
	var log auditBuffer
	testGuarded(t, api.Config{Logger: logTo(&log, slog.LevelInfo)}, func(t *testing.T, g *guardedServer) {
		g.do("PUT", "/v1/leases/a", "{}", showing(g.first), traced).is(201)
		g.do("GET", "/v1/leases/b", "", showing(g.first), traced).is(404)
		g.node.failWrites(errors.New("the disk is gone"))
		g.do("PUT", "/v1/leases/b", "{}", showing(g.first), traced).is(500)
		log.expectTraced(t, "request failed")
	})
}
