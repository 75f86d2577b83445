package clientsdk

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"
	"github.com/rollcall/rollcall/api/wire"
)

// scriptedWatch responds to each request with the next of its streams. "" stands for compacted.
type scriptedWatch struct {
	streams   []string
	positions []string // the Last-Event-ID of each request
}

func (s *scriptedWatch) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path != wire.PathWatch {
		return httptest.NewRecorder().Result(), nil
	}
	w, stream := httptest.NewRecorder(), s.streams[len(s.positions)]
	s.positions = append(s.positions, r.Header.Get("Last-Event-ID"))
	w.Header().Set("Content-Type", wire.TypeEvents)
	if stream == "" {
		w.Header().Set("Content-Type", wire.TypeProblem)
		w.WriteHeader(http.StatusGone)
		stream = `{"code":"compacted"}`
	}
	fmt.Fprint(w, stream)
	return w.Result(), nil
}

func (s *scriptedWatch) dial(t *testing.T) *Client {
	t.Helper()
	c, err := New(Config{Transport: s})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestFollowDeliversWhatDiffersAfterCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		event := func(revision int, ann, bob bool) string {
			return fmt.Sprintf("event: owners\ndata: "+`{"revision":%d,"owners":[{"owner":"ann","online":%t},{"owner":"bob","online":%t}]}`+"\n\n", revision, ann, bob)
		}
		s := &scriptedWatch{streams: []string{event(5, true, false), "", event(9, true, true)}}
		var got []string
		for p, err := range s.dial(t).Follow(t.Context(), "ann", "bob") {
			if got = append(got, fmt.Sprint(p.Owner, " ", p.Online, err)); len(got) == 3 {
				break
			}
		}
		if want := []string{"ann true <nil>", "bob false <nil>", "bob true <nil>"}; !slices.Equal(got, want) || !slices.Equal(s.positions, []string{"", "5", ""}) {
			t.Errorf("got %q from positions %q", got, s.positions)
		}
	})
}

func TestViewsFailOnANodeThatIgnoresThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &scriptedWatch{streams: []string{"event: snapshot\ndata: {}\n\n"}}
		for _, err := range s.dial(t).WatchCount(t.Context(), "lobby") {
			if err == nil || !strings.Contains(err.Error(), `leases instead of the view "count"`) {
				t.Errorf("got %v, want an error that names the view", err)
			}
		}
	})
}

func TestEmptyListsDoNotSelectEverybody(t *testing.T) {
	c := new(scriptedWatch).dial(t)
	for _, err := range c.Watch(t.Context(), WatchQuery{Owners: []string{}}) {
		if !errors.Is(err, wire.CodeInvalidRequest) {
			t.Errorf("Watch: %v", err)
		}
	}
	for _, err := range c.Follow(t.Context()) {
		if !errors.Is(err, wire.CodeInvalidRequest) {
			t.Errorf("Follow: %v", err)
		}
	}
}

func TestOnlyCloseLooksLikeALeave(t *testing.T) {
	for name, c := range map[string]struct {
		end   func(*bench, *sessions)
		leave bool
	}{
		"close":    {func(b *bench, _ *sessions) { _ = b.client.Close() }, true},
		"failover": {func(_ *bench, s *sessions) { s.last().out <- map[string]string{"op": wire.OpDraining} }, false},
		"proxy goes away": {func(_ *bench, s *sessions) {
			_ = s.last().ws.WriteControl(websocket.CloseMessage, websocket.FormatCloseMessage(websocket.CloseGoingAway, ""), time.Time{})
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			inSession(t, func(t *testing.T, b *bench, s *sessions) {
				b.register(t, func(r *Registration) { r.LeaveOnClose = time.Second })
				line := s.last()
				c.end(b, s)
				<-line.ended
				closed, ok := errors.AsType[*websocket.CloseError](line.err)
				if leave := ok && closed.Code <= websocket.CloseNoStatusReceived; leave != c.leave {
					t.Errorf("the connection ended with %v", line.err)
				}
			})
		})
	}
}

// A proxy may have sent a close frame in the client's name. Only a seq that the lost link has not
// carried keeps the lease then.
func TestLostLinkRenewsLeaveOnCloseAtOnce(t *testing.T) {
	for _, op := range []string{wire.OpRegister, wire.OpHeartbeat} {
		t.Run(op, func(t *testing.T) {
			inSession(t, func(t *testing.T, b *bench, s *sessions) {
				s.with(func() { s.lag = 100 * time.Millisecond })
				l := b.client.Start(t.Context(), Registration{ID: "tab", TTL: time.Minute, LeaveOnClose: time.Second})
				for len(s.heard(op)) == 0 {
					pass(50 * time.Millisecond)
				}
				s.with(func() { s.closed = true })
				before := b.lease(l.ID()).seq
				_ = s.last().ws.Close()
				pass(time.Second)
				if seq := b.lease(l.ID()).seq; seq <= before {
					t.Errorf("the seq is still %d after the grace period", seq)
				}
			})
		})
	}
}
