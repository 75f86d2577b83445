package clientsdk

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

const meteredTTL = 5 * time.Minute

// freezer holds back all responses of the silent nodes, also to the requests that already wait there.
type freezer struct{ *cluster }

func (f freezer) RoundTrip(req *http.Request) (*http.Response, error) {
	res, err := f.cluster.RoundTrip(req)
	frozen := false
	f.node(req.URL.Hostname(), func(n *modelNode) { frozen = n.silent })
	if !frozen {
		return res, err
	}

	<-req.Context().Done()
	return nil, req.Context().Err()
}

// meteredDevice waits for mail with Config.LowTraffic. Its inbox and its session begin at n1.
type meteredDevice struct {
	*bench

	lease   *Lease
	epoch   uint64
	handled chan struct{}
}

// startMeteredDevice returns when the device is idle. It has a session unless s is nil.
func startMeteredDevice(t *testing.T, b *bench, s *sessions, ttl time.Duration, config InboxConfig) *meteredDevice {
	t.Helper()
	_ = b.client.Close()
	b.client = dialReal(t, Config{Endpoints: endpoints, Transport: freezer{b.cluster}, LowTraffic: true})
	b.client.transport.Endpoints.Position.Store(0)
	if s != nil {
		s.join(t, b.client)
	}

	d := &meteredDevice{bench: b, handled: make(chan struct{}, 1)}
	d.lease = b.register(t, func(r *Registration) { r.TTL = ttl })
	d.epoch = d.lease.Epoch()
	b.open(t, d.lease, config, func(context.Context, Received) error {
		d.handled <- struct{}{}
		return nil
	})

	pass(time.Second)
	b.forgetHits()
	return d
}

// wantMailWithin stores a message, and waits until the device has handled it.
func (d *meteredDevice) wantMailWithin(t *testing.T, limit time.Duration) {
	t.Helper()
	d.with(func(c *cluster) { c.put("web-1", fmt.Sprintf(`{"id":%q,"body":1}`, call.NewUUID())) })

	select {
	case <-d.handled:
	case <-time.After(limit):
		t.Fatalf("got no mail, want it within %v", limit)
	}
}

// wantLeaseKept waits until a lease without renewals would have expired.
func (d *meteredDevice) wantLeaseKept(t *testing.T) {
	t.Helper()
	pass(2 * d.lease.TTL())

	if got := d.bench.lease("web-1"); !got.live || got.epoch != d.epoch {
		t.Errorf("got epoch %d (live: %v), want epoch %d alive", got.epoch, got.live, d.epoch)
	}
}

func (d *meteredDevice) wantRequests(t *testing.T, method string, want int) {
	t.Helper()
	if got := len(d.record(method)); got != want {
		t.Errorf("got %d %s requests, want %d", got, method, want)
	}
}

func (s *sessions) freeze(node string) {
	s.cluster.node(node, func(n *modelNode) { n.silent = true })
	s.with(func() {
		s.mute = true
		s.deaf = true
		s.noPush = true
	})
}

func TestLowTrafficPollsByTheTTL(t *testing.T) {
	for _, c := range []struct {
		name            string
		ttl, wait, want time.Duration
	}{
		{name: "half of the TTL", ttl: meteredTTL, want: meteredTTL / 2},
		{name: "at least the default", ttl: testTTL, want: 20 * time.Second},
		{name: "at most what a node allows", ttl: 24 * time.Hour, want: wire.MaxWait},
		{name: "the user's wait", ttl: meteredTTL, wait: 50 * time.Second, want: 50 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *bench) {
				d := startMeteredDevice(t, b, nil, c.ttl, InboxConfig{Wait: c.wait})
				pass(10 * time.Minute)

				d.wantRequests(t, http.MethodGet, int(10*time.Minute/c.want))
				d.wantRequests(t, http.MethodHead, 0)
				d.wantMailWithin(t, time.Millisecond)
			})
		})
	}
}

func TestLowTrafficSessionNeedsNoHTTP(t *testing.T) {
	inSession(t, func(t *testing.T, b *bench, s *sessions) {
		d := startMeteredDevice(t, b, s, meteredTTL, InboxConfig{})
		pass(2 * meteredTTL)
		d.wantMailWithin(t, time.Millisecond)
		pass(2 * meteredTTL)

		d.wantRequests(t, http.MethodGet, 0)
		d.wantRequests(t, http.MethodHead, 0)
	})
}

func TestLowTrafficSessionFindsALostPush(t *testing.T) {
	inSession(t, func(t *testing.T, b *bench, s *sessions) {
		d := startMeteredDevice(t, b, s, meteredTTL, InboxConfig{})
		pass(meteredTTL)

		s.with(func() { s.noPush = true })
		d.wantMailWithin(t, meteredTTL/3+21*time.Second)
	})
}

func TestLowTrafficLeavesFrozenNodes(t *testing.T) {
	for _, ttl := range []time.Duration{time.Second, testTTL, meteredTTL} {
		for heartbeatsAt := range uint64(len(endpoints)) {
			t.Run(fmt.Sprintf("TTL %v, heartbeats at n%d", ttl, heartbeatsAt+1), func(t *testing.T) {
				bubble(t, func(t *testing.T, b *bench) {
					d := startMeteredDevice(t, b, nil, ttl, InboxConfig{})
					d.lease.keeper.Endpoints.Position.Store(heartbeatsAt)

					b.node("n1", func(n *modelNode) { n.silent = true })
					d.wantMailWithin(t, max(ttl/2, 20*time.Second)+transport.DefaultRequestTimeout)
					d.wantLeaseKept(t)

					b.node("n2", func(n *modelNode) { n.silent = true })
					d.wantLeaseKept(t)
				})
			})
		}
	}
}

func TestLowTrafficSessionKeepsTheLeaseOverADeadLink(t *testing.T) {
	for _, ttl := range []time.Duration{time.Second, testTTL, meteredTTL} {
		t.Run(fmt.Sprint("TTL ", ttl), func(t *testing.T) {
			inSession(t, func(t *testing.T, b *bench, s *sessions) {
				d := startMeteredDevice(t, b, s, ttl, InboxConfig{})

				s.freeze("n1")
				d.wantLeaseKept(t)
			})
		})
	}
}

// Without a link the inbox polls, and n1 never responds.
func TestLowTrafficPollDoesNotHoldUpTheNextLink(t *testing.T) {
	inSession(t, func(t *testing.T, b *bench, s *sessions) {
		d := startMeteredDevice(t, b, s, meteredTTL, InboxConfig{})

		b.node("n1", func(n *modelNode) { n.silent = true })
		_ = s.last().ws.NetConn().Close()
		pass(time.Second)
		d.wantMailWithin(t, 20*time.Second+transport.DefaultRequestTimeout)
	})
}

func TestLowTrafficSeldomChecksAFailedNode(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		d := startMeteredDevice(t, b, nil, meteredTTL, InboxConfig{})
		d.lease.keeper.Endpoints.Position.Store(0)
		b.node("n1", func(n *modelNode) { n.down = true })
		pass(time.Hour)

		b.forgetHits()
		pass(time.Hour)
		checks := slices.DeleteFunc(b.record(http.MethodHead), func(h hit) bool { return h.node != "n1" })
		if got := len(checks); got == 0 || got > 31 {
			t.Errorf("got %d checks in an hour, want 1 to 31", got)
		}
	})
}

// The client has not checked n1 since its return, and still counts it as failed.
func TestLowTrafficRenewsAtANodeThatHasJustReturned(t *testing.T) {
	for _, ttl := range []time.Duration{time.Second, testTTL, meteredTTL} {
		t.Run(fmt.Sprint("TTL ", ttl), func(t *testing.T) {
			bubble(t, func(t *testing.T, b *bench) {
				d := startMeteredDevice(t, b, nil, ttl, InboxConfig{})
				d.lease.keeper.Endpoints.Position.Store(0)
				b.node("n1", func(n *modelNode) { n.down = true })
				pass(10 * time.Minute)

				b.node("n1", func(n *modelNode) { n.down = false })
				b.node("n2", func(n *modelNode) { n.silent = true })
				b.node("n3", func(n *modelNode) { n.silent = true })
				d.wantLeaseKept(t)
			})
		})
	}
}

func TestLowTrafficKeepsTheConnectionForTheNextHeartbeat(t *testing.T) {
	for lowTraffic, want := range map[bool]int64{false: 2, true: 1} {
		synctest.Test(t, func(t *testing.T) {
			way := make(chan net.Conn)
			server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{}`) })}
			go func() { _ = server.Serve(&listener{t.Context(), way}) }()
			t.Cleanup(func() { _ = server.Close() })

			var opened atomic.Int64
			c := dialReal(t, Config{Endpoints: []string{"localhost"}, LowTraffic: lowTraffic})
			c.transport.Dial = func(context.Context, string, string) (net.Conn, error) {
				opened.Add(1)
				near, far := net.Pipe()
				way <- far
				return near, nil
			}

			for range 2 {
				if _, err := c.Lease(t.Context(), "web-1"); err != nil {
					t.Fatal(err)
				}
				pass(meteredTTL / 3)
			}
			if got := opened.Load(); got != want {
				t.Errorf("LowTraffic %v: got %d connections, want %d", lowTraffic, got, want)
			}
		})
	}
}
