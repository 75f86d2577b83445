package api_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
)

func TestAnOpenSessionShowsThatItsClientOutlivesATakeover(t *testing.T) {
	takeOver := func(n *node) { n.do(&registry.Grant{NS: wire.DefaultNS, ID: "web-1", TTL: 10_000}) }

	for name, c := range map[string]struct {
		replace   func(*node, *testSession)
		wantAlive bool
	}{
		"by another holder": {func(n *node, l *testSession) { takeOver(n); l.nextPushed(wire.OpLost) }, true},
		"by the session":    {func(_ *node, l *testSession) { l.register("web-1") }, true},
		"after it has broken off": {func(n *node, l *testSession) {
			l.ws.Close()
			synctest.Wait()
			takeOver(n)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T, n *node, _ *api.Server, l *testSession) {
				epoch := l.register("web-1")
				l.request(wire.OpHeartbeat, object{"id": "web-1", "epoch": epoch, "seq": 1}).ok(t)

				c.replace(n, l)
				synctest.Wait()

				n.View(func(r *registry.Replica, mono time.Duration) {
					if got := r.Expiry().FateOf(epoch, mono) == expiry.FateAlive; got != c.wantAlive {
						t.Errorf("the old holder counts as alive: got %v, want %v", got, c.wantAlive)
					}
				})
			})
		})
	}
}
