package registry_test

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/protocol/ticketid"
	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/query"
	"github.com/rollcall/rollcall/registry/record"
)

func TestOwnerMailHasNoLimitBelowSenderRules(t *testing.T) {
	b, eve := testbed.NewOwnerMail(t), ticketid.Prefix("eve")
	b.R.PolicyLimits().OwnerMail = 2 * testbed.MessageCharge // stands for a default that is quickly reached
	b.Enter("eve", eve+"1", eve+"2")
	for n := range 3 {
		b.Deliver(testbed.ToRoom(n+1), 2, 0)
	}
	b.Expect(core.RulesTooOld, testbed.SentBy("owner:ann", testbed.ToRoom(9)))
}

// A new cluster gives no epoch, revision or offset that an earlier one gave.
func TestANewClusterBeginsBeyondEarlierOnes(t *testing.T) {
	const first = 3_600_000_000_000_000
	b := testbed.NewBenchAt(t, &SetRules{Level: 1, FirstRevision: first})
	if got := b.R.Revision(); got != first {
		t.Errorf("revision %d, want %d", got, first)
	}
	if epoch := b.Grant("a"); epoch != first+1 {
		t.Errorf("epoch %d, want %d", epoch, first+1)
	}
	if m := b.Send(testbed.NewSend(1)); m.Offset != first+1 {
		t.Errorf("offset %d, want %d", m.Offset, first+1)
	}
	if events, kept := b.R.History().EventsAfter(0, 10); !kept || len(events) != 1 {
		t.Errorf("events since the beginning: %d, kept %v", len(events), kept)
	}
	if _, kept := b.R.History().EventsAfter(8, 10); kept {
		t.Error("a position of an earlier cluster is taken for one of this")
	}
	if _, kept := b.R.Query().ListAt(query.Query{NS: "ns", Limit: 9}, 8); kept {
		t.Error("a list as of a revision of an earlier cluster gets a response")
	}
	if page, kept := b.R.Query().ListAt(query.Query{NS: "ns", Limit: 9}, 0); !kept || len(page.Leases) != 0 {
		t.Errorf("as of the beginning: %d leases, kept %v", len(page.Leases), kept)
	}
	if revision, kept := b.R.History().RevisionAt(5); !kept || revision != first {
		t.Errorf("the revision long ago is %d, kept %v", revision, kept)
	}
	if p := b.R.Mail().Messages("ns", "m", 5, 10, b.ClusterMS()); len(p.Messages) != 1 || p.Gap != nil {
		t.Errorf("a reader of an earlier cluster sees %d messages, gap %v", len(p.Messages), p.Gap)
	}
	b.Check()
}

func TestRulesRiseOnceAndMoveNothingInAClusterThatLives(t *testing.T) {
	b := testbed.NewBenchAt(t, &SetRules{})
	epoch := b.Grant("a")
	for _, c := range []*SetRules{{Level: 1, FirstRevision: 500}, {Level: 0}, {Level: 1}} {
		if r, ev := b.ApplyOne(c); r.Code != core.OK || ev != nil || r.Revision != epoch || b.R.Rules() != 1 {
			t.Errorf("%+v: %+v, level %d", c, r, b.R.Rules())
		}
	}
	if next := b.Grant("b"); next != epoch+1 {
		t.Errorf("the next epoch is %d, want %d", next, epoch+1)
	}
	b.Check()
}

// Data of a newer program are refused with ErrNewerRules, not as damaged.
func TestNewerRulesAreRefusedByName(t *testing.T) {
	e := Entry{Commands: []Command{&Check{}, &SetRules{Level: core.LatestRules + 1}}}
	if _, err := DecodeEntry(e.Append(nil)); !errors.Is(err, ErrNewerRules) {
		t.Errorf("entry: %v", err)
	}
	if _, err := DecodeReplayed(e.Append(nil)); !errors.Is(err, ErrNewerRules) {
		t.Errorf("replayed entry: %v", err)
	}
	s := NewReplica("n1")
	CoreOf(s.State).Rules = core.LatestRules + 1
	if err := NewReplica("n1").Load(record.KindMeta, []byte(MetaKey), s.AppendMeta(nil)); !errors.Is(err, ErrNewerRules) {
		t.Errorf("record: %v", err)
	}
}

// After a leader with a wrong clock the times of entries are right again.
func TestTimeComesBackFromAWrongClock(t *testing.T) {
	b := testbed.NewBenchAt(t, &SetRules{Level: 1})
	b.Grant("before")
	day := (24 * time.Hour).Milliseconds()
	b.Wall += day
	b.Grant("wrong")
	b.Wall -= day
	b.Grant("after")
	noon := b.Wall
	b.Wall += 60_000
	b.ApplyOne(&Evict{NS: "ns", ID: "after"})
	if got := b.R.LastWall(); got != b.Wall {
		t.Errorf("the time is %d, want %d", got, b.Wall)
	}
	revision, kept := b.R.History().RevisionAt(noon)
	page, _ := b.R.Query().ListAt(query.Query{NS: "ns", Limit: 9}, revision)
	if !kept || len(page.Leases) != 3 {
		t.Errorf("alive a minute ago: %d leases, want 3", len(page.Leases))
	}
	b.Wall -= WallStepBack / 2 // clocks that differ a little
	last := b.R.LastWall()
	if b.Entry(); b.R.LastWall() < last {
		t.Errorf("the time went back from %d to %d", last, b.R.LastWall())
	}
	b.R.ForgetAllEvents()
	b.Check() // no step back is counted in an empty log
}

func TestAnEndRecordSaysWhenTheLeaseWasRenewed(t *testing.T) {
	b := testbed.NewBenchAt(t, &SetRules{Level: 1})
	epoch := b.Grant("a")
	b.Beat(epoch, 1)
	renewed := b.Wall
	b.PassTime(time.Minute)
	b.ApplyOne(&Evict{NS: "ns", ID: "a"})
	if c, ok := b.R.History().EndRecord("ns", "a"); !ok || c.RenewedAt != renewed {
		t.Errorf("renewed at %d, want %d", c.RenewedAt, renewed)
	}
	b.Check()
}

// An Ack up to an offset does not end nacked messages, which are delivered again.
func TestAnAckUpToSparesWhatWasReleased(t *testing.T) {
	b := testbed.NewBenchAt(t, &SetRules{Level: 1})
	for i := range 3 {
		b.Send(testbed.NewSend(i))
	}
	b.ApplyOne(&Nack{NS: "ns", ID: "m", Messages: []mail.MessageID{testbed.MessageID(1)}, Reason: "not now"})
	last := b.R.Mail().Mailbox("ns", "m", 0).Last
	if r, _ := b.ApplyOne(&Ack{NS: "ns", ID: "m", UpTo: last}); r.Mail.Acked != 2 || r.Mail.Pending != 1 {
		t.Errorf("acked %d, pending %d, want 2 and 1", r.Mail.Acked, r.Mail.Pending)
	}
	b.PassTime(time.Second)
	if p := b.R.Mail().Messages("ns", "m", last, 10, b.ClusterMS()); len(p.Messages) != 1 || p.Messages[0].ID != testbed.MessageID(1) {
		t.Errorf("what was released does not come again: %+v", p)
	}
	if r, _ := b.ApplyOne(&Ack{NS: "ns", ID: "m", Messages: []mail.MessageID{testbed.MessageID(1)}}); r.Mail.Acked != 1 {
		t.Errorf("by its id: %+v", r.Mail)
	}
	b.Check()
}

// Acknowledged messages do not count for the limit of all mailboxes, however many there
// are. Their tombstones stay within their share.
func TestAcknowledgedMailTakesNoQuota(t *testing.T) {
	b := testbed.NewBenchAt(t, &SetRules{Level: 1})
	const total = 64 << 10
	b.Limits(mail.Limits{TotalBytes: total})
	for i := range 2000 {
		c := testbed.NewSend(i)
		c.ID = []string{"m", "n", "o"}[i%3]
		out := b.Entry(c, &Ack{NS: "ns", ID: c.ID, Messages: []mail.MessageID{c.Message}})
		if out.Results[0].Code != core.OK || out.Results[1].Code != core.OK {
			t.Fatalf("message %d: codes %d and %d", i, out.Results[0].Code, out.Results[1].Code)
		}
	}
	if got := b.R.Mail().TombstoneBytes(); got > total/testbed.TombstoneShare {
		t.Errorf("tombstones take %d bytes, want at most %d", got, total/testbed.TombstoneShare)
	}
	b.Check()
	// A mailbox with one small message counts with the memory that it takes.
	n := 0
	for ; ; n++ {
		c := testbed.NewSend(n)
		c.ID = "new-" + string(rune('a'+n%26)) + string(rune('a'+n/26))
		if r, _ := b.ApplyOne(c); r.Code != core.OK {
			break
		}
	}
	if want := total / (testbed.MessageOverhead + testbed.MailboxOverhead + len(testbed.NewSend(0).Body.Data)); n != want {
		t.Errorf("%d mailboxes had room for a message, want %d", n, want)
	}
	b.Check()
}

// A gap is shown also if its mailbox was forgotten meanwhile.
func TestAGapOutlivesItsMailbox(t *testing.T) {
	b := testbed.NewBenchAt(t, &SetRules{Level: 1})
	b.Limits(mail.Limits{Idle: 2, TombstoneMS: 60_000})
	b.Send(testbed.NewSend(1))
	lost := b.R.Mail().Mailbox("ns", "m", 0).Last
	b.PassTime(2 * time.Hour) // it expires
	for i := range 10 {
		c := testbed.NewSend(1)
		c.ID = "other" + string(rune('a'+i))
		b.Send(c)
	}
	b.PassTime(2 * time.Hour)
	b.PassTime(2 * time.Hour)
	b.PassTime(time.Second)
	if b.R.Mail().Mailbox("ns", "m", 0).Revision != 0 {
		t.Fatal("the mailbox is not forgotten yet")
	}
	want := mail.Gap{From: lost, To: lost}
	if p := b.R.Mail().Messages("ns", "m", 0, 10, b.ClusterMS()); p.Gap == nil || *p.Gap != want {
		t.Errorf("gap %v, want %v", p.Gap, want)
	}
	b.Send(testbed.NewSend(2))
	if p := b.R.Mail().Messages("ns", "m", 0, 10, b.ClusterMS()); len(p.Messages) != 1 || p.Gap == nil || *p.Gap != want {
		t.Errorf("with a later message: %d messages, gap %v, want %v", len(p.Messages), p.Gap, want)
	}
	b.Check()
}

func TestNothingOfLevel2IsWrittenBelowIt(t *testing.T) {
	for level := range uint32(core.TokenRules) {
		with, without := testbed.NewBench(t), testbed.NewBench(t)
		for _, b := range []*testbed.Bench{with, without} {
			b.Entry(&SetRules{Level: level})
			b.Grant("a")
		}
		with.WantCode(core.RulesTooOld, testbed.CreateToken("a", policy.AdminRole), testbed.RevokeFirst(1), &SetQuotas{policy.Quotas{Leases: 1}})
		with.Entry(&Evict{NS: "ns", ID: "a", By: "first"})
		without.Entry()
		without.Entry(&Evict{NS: "ns", ID: "a"})
		if with.R.Digest() != without.R.Digest() || !reflect.DeepEqual(with.Saved(), without.Saved()) {
			t.Errorf("commands of level 2 changed a state of level %d", level)
		}
	}
	if got := string(EncodeCommand(&Evict{NS: "n", ID: "i"})); got != "\x06\x01n\x01i" {
		t.Errorf("older nodes cannot read the eviction %q", got)
	}
}
