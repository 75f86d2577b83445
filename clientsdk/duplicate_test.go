package clientsdk

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// useFirstSeq renews a lease as another process would. The next request to n1 then fails
// without effect, in a way that leaves the client unsure of that.
func (b *bench) useFirstSeq(t *testing.T, id string) {
	t.Helper()
	if _, err := b.client.heartbeat(t.Context(), id, wire.Heartbeat{Epoch: b.lease(id).epoch, Seq: 1}); err != nil {
		t.Fatal(err)
	}
	b.node("n1", func(n *modelNode) { n.script = []answer{{502, "bad gateway"}} })
}

func TestGatewayRenewsAfterAForeignDuplicate(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		results := new(journal[[]BeatResult])
		g := crew(t, b, 2, GatewayConfig{OnResults: results.add})
		b.useFirstSeq(t, "d0")
		pass(testTTL / 2)
		_, _ = g.Beat("d0"), g.Beat("d1")
		pass(time.Second)
		for _, r := range results.all()[0] {
			if lasts := b.lease(r.ID).deadline.Sub(r.Sent); !r.Acknowledged() || lasts < testTTL {
				t.Errorf("the lease lasts %v after %+v", lasts, r)
			}
		}
	})
}

func TestForeignDuplicateDoesNotExtendValidity(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.client = b.dial(t, "http://n1")
		l := b.register(t, nil)
		b.useFirstSeq(t, "web-1")
		for range 100 {
			pass(testTTL / 50)
			if excess := l.deadline().Sub(b.lease("web-1").deadline); excess > time.Millisecond || !l.Valid() {
				t.Fatalf("valid: %v, until %v after the cluster's deadline", l.Valid(), excess)
			}
		}
	})
}
