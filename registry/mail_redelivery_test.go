package registry

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
)

func TestAckUpToEndsANackedMessageOnlyAfterItsRedelivery(t *testing.T) {
	b := newBenchAt(t, &SetRules{Level: core.RedeliveryRules - 1})
	b.send(newSend(1))
	nack := &Nack{NS: "ns", ID: "m", Messages: messageIDs(1)}
	read := func() *Redeliver {
		b.passTime(time.Second)
		return b.r.Redelivery("ns", "m", b.r.Mail().Messages("ns", "m", 0, 10, b.r.core.ClusterMS).Messages)
	}
	wantAcked := func(when string, want int) {
		t.Helper()
		if r, _ := b.applyOne(&Ack{NS: "ns", ID: "m", UpTo: 1}); r.Mail.Acked != want {
			t.Fatalf("%s: acked %d, want %d", when, r.Mail.Acked, want)
		}
		b.check()
	}
	first := &Redeliver{NS: "ns", ID: "m", Deliveries: []mail.Delivery{{Offset: 1, Attempts: 1}}}

	b.wantCode(core.OK, nack)
	if read() != nil {
		t.Error("a command is proposed that older nodes cannot decode")
	}
	b.wantCode(core.RulesTooOld, first)
	wantAcked("at the old level", 0)
	b.wantCode(core.OK, &SetRules{Level: core.RedeliveryRules})
	wantAcked("due, but not delivered", 0)
	b.wantCode(core.OK, read(), nack, first)
	wantAcked("nacked again before a late Redeliver", 0)
	b.wantCode(core.OK, read())
	if read() != nil {
		t.Error("one redelivery is recorded twice")
	}
	b.restart(b.saved(), Restoration{})
	wantAcked("redelivered", 1)
}
