package clientsdk

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/sdk/call"
)

// quietNodes serves watches and long polls on which nothing happens.
type quietNodes struct {
	keepalives bool
	latency    time.Duration
	opened     journal[*http.Request] // watches and long polls
	pings      journal[string]

	mu      sync.Mutex
	blocked func(*http.Request) bool // holds back the output for a request; may be nil
}

func (q *quietNodes) block(f func(*http.Request) bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.blocked = f
}

// await waits for d, and then for as long as r is blocked. It returns false if r has ended.
func (q *quietNodes) await(r *http.Request, d time.Duration) bool {
	for ; backoff.Sleep(r.Context(), d); d = 100 * time.Millisecond {
		q.mu.Lock()
		blocked := q.blocked != nil && q.blocked(r)
		q.mu.Unlock()
		if !blocked {
			return true
		}
	}
	return false
}

func (q *quietNodes) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == wire.PathHealth {
		q.pings.add(r.Host)
	}
	if !q.await(r, q.latency) {
		return nil, r.Context().Err()
	}
	return streams(q.serve).RoundTrip(r)
}

func (q *quietNodes) serve(w http.ResponseWriter, r *http.Request) {
	q.opened.add(r)
	if r.URL.Path != wire.PathWatch {
		<-r.Context().Done()
		return
	}
	for tick, open := 0, true; open; tick, open = tick+1, q.await(r, wire.KeepaliveEvery) {
		if tick%10 == 0 {
			emit(w, wire.EventBookmark, wire.Bookmark{StalenessMS: new(uint64(0))})
		}
		if q.keepalives {
			_, _ = io.WriteString(w, ": keepalive\n\n")
		}
	}
}

func watchQuietly(ctx context.Context, c *Client) { _, _ = hear(ctx, c, WatchQuery{}, 1) }

func pollQuietly(ctx context.Context, c *Client) {
	_, _ = c.messages(ctx, "a", call.MessagesQuery{Wait: time.Hour})
}

// run calls f in a bubble while wait runs with a client of these endpoints.
func (q *quietNodes) run(t *testing.T, name string, ends []string, wait func(context.Context, *Client), f func(*testing.T)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			go wait(t.Context(), dialReal(t, Config{Endpoints: ends, Transport: q}))
			f(t)
		})
	})
}

func (q *quietNodes) wantOpened(t *testing.T, want int) {
	t.Helper()
	if got := len(q.opened.all()); got != want {
		t.Fatalf("%d requests reached a node, want %d", got, want)
	}
}

func TestWaitersLeaveAFrozenNodeWithinFiveSeconds(t *testing.T) {
	for kind, wait := range map[string]func(context.Context, *Client){"watch": watchQuietly, "watch without keepalives": watchQuietly, "poll": pollQuietly} {
		for at := 201 * time.Millisecond; at < 17*time.Second; at += 700 * time.Millisecond {
			q := &quietNodes{keepalives: kind == "watch", latency: 200 * time.Millisecond}
			q.run(t, fmt.Sprint(kind, " ", at), endpoints, wait, func(t *testing.T) {
				pass(at)
				q.wantOpened(t, 1)
				frozen := q.opened.all()[0].Host
				q.block(func(r *http.Request) bool { return r.Host == frozen })
				pass(5 * time.Second)
				q.wantOpened(t, 2)
			})
		}
	}
}

func TestWatchStaysOverASlowOrInterruptedLine(t *testing.T) {
	for _, ends := range [][]string{endpoints, endpoints[:1]} {
		for _, keepalives := range []bool{true, false} {
			for _, latency := range []time.Duration{0, 1900 * time.Millisecond, 5 * time.Second} {
				q := &quietNodes{keepalives: keepalives, latency: latency}
				q.run(t, fmt.Sprint(len(ends), keepalives, latency), ends, watchQuietly, func(t *testing.T) {
					for outage := 1050 * time.Millisecond; outage < 6*time.Second; outage += 300 * time.Millisecond {
						pass(20 * time.Second)
						q.block(func(*http.Request) bool { return true })
						pass(outage)
						q.block(nil)
					}
					q.wantOpened(t, 1)
				})
			}
		}
	}
}

func TestWatchReconnectsThroughALoadBalancer(t *testing.T) {
	q := &quietNodes{keepalives: true}
	q.run(t, "one endpoint", endpoints[:1], watchQuietly, func(t *testing.T) {
		pass(wire.KeepaliveEvery)
		frozen := q.opened.all()[0]
		q.block(func(r *http.Request) bool { return r == frozen })
		pass(5 * time.Second)
		q.wantOpened(t, 2)
	})
}

func TestWaitersSharePingsUntilTheyEnd(t *testing.T) {
	pollForAMinute := func(ctx context.Context, c *Client) {
		ctx, cancel := context.WithCancel(ctx)
		time.AfterFunc(time.Minute, cancel)
		for range 20 {
			go pollQuietly(ctx, c)
		}
	}
	q := new(quietNodes)
	q.run(t, "polls", endpoints, pollForAMinute, func(t *testing.T) {
		pass(time.Hour)
		q.wantOpened(t, 20)
		if n := len(q.pings.all()); n == 0 || n > 30 {
			t.Errorf("%d pings for one minute of waiting", n)
		}
	})
}

func TestInboxLeavesAFrozenSession(t *testing.T) {
	inSession(t, func(t *testing.T, b *bench, s *sessions) {
		l := b.register(t, func(r *Registration) { r.TTL = time.Hour })
		stop, ended := b.open(t, l, InboxConfig{}, func(context.Context, Received) error { return nil })
		for range 5 { // until the inbox relies on pushes
			b.post(t, 1)
			pass(time.Second)
		}
		frozen := s.last().node
		b.node(frozen, func(n *modelNode) { n.silent = true })
		pass(5 * time.Second)
		if s.last().node == frozen {
			t.Errorf("the session is still at %s", frozen)
		}
		stop()
		<-ended
	})
}
