package api_test

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

var cutOff = api.Status{Staleness: 3 * time.Second, StalenessKnown: true}

// refuse makes the node fail all commands with err.
func (n *node) refuse(err error, status api.Status) {
	n.becomes(status)
	n.Mu.Lock()
	defer n.Mu.Unlock()
	n.fail = err
}

func TestOnlyAStaleNodeClosesAfterARefusal(t *testing.T) {
	for name, c := range map[string]struct {
		err    error
		status api.Status
		closes bool
	}{
		"cut off":    {api.ErrNoLeader, cutOff, true},
		"behind":     {api.ErrTooStale, api.Status{Leader: "n2", Staleness: time.Minute, StalenessKnown: true}, true},
		"restarted":  {api.ErrNoLeader, api.Status{}, true},
		"election":   {api.ErrNoLeader, api.Status{Staleness: 1900 * time.Millisecond, StalenessKnown: true}, false},
		"up to date": {api.ErrTooStale, api.Status{Leader: "n2", StalenessKnown: true}, false},
		"overloaded": {api.ErrOverloaded, cutOff, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newTwins(t)
			for _, n := range w.nodes {
				n.refuse(c.err, c.status)
			}

			for _, request := range []string{beatOf(1), grantOf("g0", "{}")} {
				w.same(t, []byte(request+request))

				v := w.loops.visit(t)
				v.say(request)
				if resp := v.hear(); resp.StatusCode != http.StatusServiceUnavailable || resp.Close != c.closes {
					t.Errorf("%s: %s, connection closed: %t", name, resp.Status, resp.Close)
				}
			}
		})
	}
}

func TestAStaleNodeKeepsConnectionsToItsOwnAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTwins(t, func(c *api.Config) { c.Addr = "rc-1:7700" })
		for _, n := range w.nodes {
			n.refuse(api.ErrNoLeader, cutOff)
		}

		for host, closes := range map[string]bool{"rc-1:7700": false, "rc-1:7709": true, "10.0.0.9:7700": true} {
			for _, d := range []*door{w.loops, w.plain} {
				v := d.visit(t)
				if v.say(beatOf(1, "Host: "+host, "Content-Type: application/json")); v.hear().Close != closes {
					t.Errorf("%s: want the connection closed: %t", host, closes)
				}
			}
		}
	})
}

func TestAStaleNodeSendsGoAwayOnHTTP2(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serveHTTPS(t, listenOnPipes(), api.Config{}, false)
		c := p.http2Client()
		c.watch("?after=0")
		p.node.refuse(api.ErrNoLeader, cutOff)

		c.do("PUT", wire.PathLeases+"/a", "{}").is(http.StatusServiceUnavailable)
		synctest.Wait()
		c.do("GET", "/healthz", "").is(http.StatusOK)

		if len(p.dialed) != 2 {
			t.Errorf("the client has opened %d connections, want 2", len(p.dialed))
		}
	})
}

func TestALostQuorumClosesABoundedNumberOfConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		n.run(t)
		n.refuse(api.ErrNoLeader, cutOff)
		_, d := serveDoor(t, api.Config{Node: n})

		v := d.visit(t)
		for _, want := range []int{1000, 10, 10} {
			closed := 0
			for range want + 100 {
				if v.say(beatOf(1)); v.hear().Close {
					v, closed = d.visit(t), closed+1
				}
			}
			if closed != want {
				t.Errorf("the node closed %d connections in a second, want %d", closed, want)
			}
			time.Sleep(time.Second)
		}
	})
}
