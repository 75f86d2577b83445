package api_test

import (
	"bytes"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

// idleTraffic is what a session with a lease and a quiet watch receives in ten minutes.
type idleTraffic struct {
	pings, bookmarks int
	writes           []time.Time // the distinct times at which anything arrived
}

func countIdleTraffic(t *testing.T, protocol string, heartbeatEvery time.Duration) (got idleTraffic) {
	_, c := servePipes(t, api.Config{Node: newNode()})
	l := c.openSession(protocol)
	epoch := l.request("register", object{"id": "a", "ttl_ms": 3_600_000}).ok(t).number(t, "epoch")
	l.request("watch", object{"after": epoch, "service": "web"}).ok(t)

	got.writes = []time.Time{time.Now()}
	l.ws.SetPingHandler(func(payload string) error {
		if payload == "" { // the others measure the link
			got.pings++
		}
		got.writes = append(got.writes, time.Now())
		return l.ws.WriteControl(websocket.PongMessage, []byte(payload), time.Time{})
	})

	end, sent := time.Now().Add(10*time.Minute+time.Second), make(chan struct{})
	go func() {
		defer close(sent)
		for seq := 1; time.Until(end) > heartbeatEvery; seq++ {
			time.Sleep(heartbeatEvery)
			if err := l.ws.WriteJSON(object{"op": "heartbeat", "rid": "beat", "id": "a", "epoch": epoch, "seq": seq}); err != nil {
				t.Error(err)
			}
		}
	}()

	_ = l.ws.SetReadDeadline(end)
	for {
		_, frame, err := l.ws.ReadMessage()
		if err != nil {
			if <-sent; !isTimeout(err) {
				t.Fatal(err)
			}
			got.writes = slices.CompactFunc(got.writes, time.Time.Equal)
			return got
		}
		got.bookmarks += bytes.Count(frame, []byte(`"bookmark"`))
		got.writes = append(got.writes, time.Now())
	}
}

func TestResponsesReplacePingsUnderParts(t *testing.T) {
	const off = 7 * time.Millisecond // keeps heartbeats apart from pings
	for _, test := range []struct {
		name, protocol string
		heartbeatEvery time.Duration
		pings, writes  int
	}{
		{"the plain subprotocol gets every ping", wire.SessionJSON, 10*time.Second + off, 40, 100},
		{"a browser gets only responses", wire.SessionParts, 10*time.Second + off, 0, 60},
		{"a ping fills each longer gap", wire.SessionParts, 20*time.Second + off, 30, 60},
		{"a silent client gets every ping", wire.SessionParts, time.Hour, 40, 40},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				got := countIdleTraffic(t, test.protocol, test.heartbeatEvery)
				if got.pings != test.pings || len(got.writes)-1 != test.writes {
					t.Errorf("%d pings and %d writes, want %d and %d", got.pings, len(got.writes)-1, test.pings, test.writes)
				}
				if got.bookmarks < 20 || got.bookmarks > 40 {
					t.Errorf("%d bookmarks, want one every 15 to 30 s", got.bookmarks)
				}
				for i, at := range got.writes[1:] {
					if gap := at.Sub(got.writes[i]); gap > 15*time.Second {
						t.Fatalf("the node was silent for %v, which a proxy may take for an idle connection", gap)
					}
				}
			})
		})
	}
}

// Requests postpone pings, but not the end of a watch on a node that has lost its leader.
func TestRequestsDoNotDelayTooStale(t *testing.T) {
	for name, requestEvery := range map[string]time.Duration{"a server's probes": 2250 * time.Millisecond, "a browser's heartbeats": 9500 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNode()
				_, c := servePipes(t, api.Config{Node: n})
				l := c.openSession(wire.SessionParts)
				l.request("watch", object{"after": 0}).ok(t)

				// The worst case is an event just after the first tick.
				lastEvent := time.Now().Add(15*time.Second + time.Millisecond)
				stop := make(chan struct{})
				defer close(stop)
				go func() {
					event, probes := time.After(time.Until(lastEvent)), time.Tick(requestEvery)
					for {
						request := object{"op": "unwatch", "rid": "probe"}
						select {
						case <-stop:
							return
						case <-event:
							request = object{"op": "register", "rid": "event", "id": "a", "ttl_ms": 3_600_000}
						case <-probes:
						}
						_ = l.ws.WriteJSON(request) // a failure shows in the reads below
					}
				}()

				readUntil := func(text string) {
					_ = l.ws.SetReadDeadline(time.Now().Add(2 * time.Minute))
					for frame := []byte(nil); !bytes.Contains(frame, []byte(text)); {
						var err error
						if _, frame, err = l.ws.ReadMessage(); err != nil {
							t.Fatal(err)
						}
					}
				}
				readUntil(`"registered"`)
				n.becomes(api.Status{Leader: "n2", Staleness: time.Minute, StalenessKnown: true})
				readUntil(string(wire.CodeTooStale))

				if took := time.Since(lastEvent); took > 30*time.Second {
					t.Errorf("the watch ended %v after its last event, want at most 30 s", took)
				}
			})
		})
	}
}
