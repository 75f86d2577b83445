package collector

import (
	"testing"
	"time"
)

func TestTimedOutRenewalsGoToTheSlowSinkOnly(t *testing.T) {
	for _, then := range []string{"commits", "fails", "is replaced"} {
		t.Run("the sink "+then, func(t *testing.T) {
			bubble(t, Config{MaxInFlight: 1, Timeout: time.Second}, func(t *testing.T, b *bench) {
				h := newHand()
				b.Attach(h, false)
				b.await(b.ctx)
				slow := h.next(t)
				requests := []<-chan answer{b.beat(1, 1), b.beat(2, 1), b.group("n", pack(3, 1)), b.do(b.ctx, grant("a"))}
				<-time.After(2 * time.Second)
				lost(t, requests...)
				if then == "is replaced" {
					b.Attach(h, false)
				}
				slow.commit(1)
				switch then {
				case "commits":
					s := h.next(t)
					checkShape(t, s, "renew()2 renew(n)1 ")
					s.commit(2)
				case "fails":
					h.next(t).fail(ErrNotSent)
				}
				<-time.After(time.Second)
				h.none(t)
				if s := b.Stats(); s.Singles+s.GroupBeats+s.Commands != 0 {
					t.Errorf("still queued: %+v", s)
				}
			})
		})
	}
}
