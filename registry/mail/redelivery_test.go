package mail_test

import (
	"testing"
	"time"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/mail"
)

func TestAckUpToEndsANackedMessageOnlyAfterItsRedelivery(t *testing.T) {
	b := testbed.NewBenchAt(t, &SetRules{Level: core.RedeliveryRules - 1})
	b.Send(testbed.NewSend(1))
	nack := &Nack{NS: "ns", ID: "m", Messages: testbed.MessageIDs(1)}
	read := func() *Redeliver {
		b.PassTime(time.Second)
		return b.R.Redelivery("ns", "m", b.R.Mail().Messages("ns", "m", 0, 10, b.ClusterMS()).Messages)
	}
	wantAcked := func(when string, want int) {
		t.Helper()
		if r, _ := b.ApplyOne(&Ack{NS: "ns", ID: "m", UpTo: 1}); r.Mail.Acked != want {
			t.Fatalf("%s: acked %d, want %d", when, r.Mail.Acked, want)
		}
		b.Check()
	}
	first := &Redeliver{NS: "ns", ID: "m", Deliveries: []mail.Delivery{{Offset: 1, Attempts: 1}}}

	b.WantCode(core.OK, nack)
	if read() != nil {
		t.Error("a command is proposed that older nodes cannot decode")
	}
	b.WantCode(core.RulesTooOld, first)
	wantAcked("at the old level", 0)
	b.WantCode(core.OK, &SetRules{Level: core.RedeliveryRules})
	wantAcked("due, but not delivered", 0)
	b.WantCode(core.OK, read(), nack, first)
	wantAcked("nacked again before a late Redeliver", 0)
	b.WantCode(core.OK, read())
	if read() != nil {
		t.Error("one redelivery is recorded twice")
	}
	b.Restart(b.Saved(), Restoration{})
	wantAcked("redelivered", 1)
}
