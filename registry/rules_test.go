package registry

import (
	"errors"
	"testing"
	"time"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/query"
	"github.com/rollcall/rollcall/registry/record"
)

// newBenchAt is newBench for a cluster that is founded by SetRules.
func newBenchAt(t testing.TB, c *SetRules) *bench {
	t.Helper()
	b := newBench(t)
	if r := b.entry(c, &Serve{Term: 1, ClusterID: "c"}).Results[1]; r.Code != core.OK {
		t.Fatalf("serve: code %d", r.Code)
	}
	return b
}

// A new cluster gives no epoch, revision or offset that an earlier one gave.
func TestANewClusterBeginsBeyondEarlierOnes(t *testing.T) {
	const first = 3_600_000_000_000_000
	b := newBenchAt(t, &SetRules{Level: 1, FirstRevision: first})
	if got := b.r.Revision(); got != first {
		t.Errorf("revision %d, want %d", got, first)
	}
	if epoch := b.grant("a"); epoch != first+1 {
		t.Errorf("epoch %d, want %d", epoch, first+1)
	}
	if m := b.send(newSend(1)); m.Offset != first+1 {
		t.Errorf("offset %d, want %d", m.Offset, first+1)
	}
	if events, kept := b.r.History().EventsAfter(0, 10); !kept || len(events) != 1 {
		t.Errorf("events since the beginning: %d, kept %v", len(events), kept)
	}
	if _, kept := b.r.History().EventsAfter(8, 10); kept {
		t.Error("a position of an earlier cluster is taken for one of this")
	}
	if _, kept := b.r.Query().ListAt(query.Query{NS: "ns", Limit: 9}, 8); kept {
		t.Error("a list as of a revision of an earlier cluster is answered")
	}
	if page, kept := b.r.Query().ListAt(query.Query{NS: "ns", Limit: 9}, 0); !kept || len(page.Leases) != 0 {
		t.Errorf("as of the beginning: %d leases, kept %v", len(page.Leases), kept)
	}
	if revision, kept := b.r.History().RevisionAt(5); !kept || revision != first {
		t.Errorf("the revision long ago is %d, kept %v", revision, kept)
	}
	if p := b.r.Mail().Messages("ns", "m", 5, 10, b.r.core.ClusterMS); len(p.Messages) != 1 || p.Gap != nil {
		t.Errorf("a reader of an earlier cluster sees %d messages, gap %v", len(p.Messages), p.Gap)
	}
	b.check()
}

func TestRulesRiseOnceAndMoveNothingInAClusterThatLives(t *testing.T) {
	b := newBenchAt(t, &SetRules{})
	epoch := b.grant("a")
	for _, c := range []*SetRules{{Level: 1, FirstRevision: 500}, {Level: 0}, {Level: 1}} {
		if r, ev := b.applyOne(c); r.Code != core.OK || ev != nil || r.Revision != epoch || b.r.Rules() != 1 {
			t.Errorf("%+v: %+v, level %d", c, r, b.r.Rules())
		}
	}
	if next := b.grant("b"); next != epoch+1 {
		t.Errorf("the next epoch is %d, want %d", next, epoch+1)
	}
	b.check()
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
	s := newState()
	s.core.Rules = core.LatestRules + 1
	if err := newState().Load(record.KindMeta, []byte(metaKey), s.appendMeta(nil)); !errors.Is(err, ErrNewerRules) {
		t.Errorf("record: %v", err)
	}
}

// After a leader with a wrong clock the times of entries are right again.
func TestTimeComesBackFromAWrongClock(t *testing.T) {
	b := newBenchAt(t, &SetRules{Level: 1})
	b.grant("before")
	day := (24 * time.Hour).Milliseconds()
	b.wall += day
	b.grant("wrong")
	b.wall -= day
	b.grant("after")
	noon := b.wall
	b.wall += 60_000
	b.applyOne(&Evict{NS: "ns", ID: "after"})
	if got := b.r.core.Wall; got != b.wall {
		t.Errorf("the time is %d, want %d", got, b.wall)
	}
	revision, kept := b.r.History().RevisionAt(noon)
	page, _ := b.r.Query().ListAt(query.Query{NS: "ns", Limit: 9}, revision)
	if !kept || len(page.Leases) != 3 {
		t.Errorf("alive a minute ago: %d leases, want 3", len(page.Leases))
	}
	b.wall -= wallStepBack / 2 // clocks that differ a little
	last := b.r.core.Wall
	if b.entry(); b.r.core.Wall < last {
		t.Errorf("the time went back from %d to %d", last, b.r.core.Wall)
	}
	for range 4 {
		b.r.events.forgetOldest()
	}
	if b.r.events.stepsBack != 0 {
		t.Errorf("%d steps back are counted in an empty log", b.r.events.stepsBack)
	}
}

func TestACertificateSaysWhenTheLeaseWasRenewed(t *testing.T) {
	b := newBenchAt(t, &SetRules{Level: 1})
	epoch := b.grant("a")
	b.beat(epoch, 1)
	renewed := b.wall
	b.passTime(time.Minute)
	b.applyOne(&Evict{NS: "ns", ID: "a"})
	if c, ok := b.r.History().EndRecord("ns", "a"); !ok || c.RenewedAt != renewed {
		t.Errorf("renewed at %d, want %d", c.RenewedAt, renewed)
	}
	b.check()
}

// An Ack up to an offset does not end nacked messages, which are delivered again.
func TestAnAckUpToSparesWhatWasGivenBack(t *testing.T) {
	b := newBenchAt(t, &SetRules{Level: 1})
	for i := range 3 {
		b.send(newSend(i))
	}
	b.applyOne(&Nack{NS: "ns", ID: "m", Messages: []mail.MessageID{messageID(1)}, Reason: "not now"})
	last := b.r.Mail().Mailbox("ns", "m", 0).Last
	if r, _ := b.applyOne(&Ack{NS: "ns", ID: "m", UpTo: last}); r.Mail.Acked != 2 || r.Mail.Pending != 1 {
		t.Errorf("acked %d, pending %d, want 2 and 1", r.Mail.Acked, r.Mail.Pending)
	}
	b.passTime(time.Second)
	if p := b.r.Mail().Messages("ns", "m", last, 10, b.r.core.ClusterMS); len(p.Messages) != 1 || p.Messages[0].ID != messageID(1) {
		t.Errorf("what was given back does not come again: %+v", p)
	}
	if r, _ := b.applyOne(&Ack{NS: "ns", ID: "m", Messages: []mail.MessageID{messageID(1)}}); r.Mail.Acked != 1 {
		t.Errorf("by its id: %+v", r.Mail)
	}
	b.check()
}

// Acknowledged messages do not count for the limit of all mailboxes, however many there
// are. Their tombstones stay within their share.
func TestAcknowledgedMailTakesNoQuota(t *testing.T) {
	b := newBenchAt(t, &SetRules{Level: 1})
	const total = 64 << 10
	b.limits(mail.Limits{TotalBytes: total})
	for i := range 2000 {
		c := newSend(i)
		c.ID = []string{"m", "n", "o"}[i%3]
		out := b.entry(c, &Ack{NS: "ns", ID: c.ID, Messages: []mail.MessageID{c.Message}})
		if out.Results[0].Code != core.OK || out.Results[1].Code != core.OK {
			t.Fatalf("message %d: codes %d and %d", i, out.Results[0].Code, out.Results[1].Code)
		}
	}
	if got := b.r.Mail().TombstoneBytes(); got > total/tombstoneShare {
		t.Errorf("tombstones take %d bytes, want at most %d", got, total/tombstoneShare)
	}
	b.check()
	// A mailbox with one small message counts with the memory that it takes.
	n := 0
	for ; ; n++ {
		c := newSend(n)
		c.ID = "new-" + string(rune('a'+n%26)) + string(rune('a'+n/26))
		if r, _ := b.applyOne(c); r.Code != core.OK {
			break
		}
	}
	if want := total / (messageOverhead + mailboxOverhead + len(newSend(0).Body.Data)); n != want {
		t.Errorf("%d mailboxes had room for a message, want %d", n, want)
	}
	b.check()
}

// A gap is shown also if its mailbox was forgotten meanwhile.
func TestAGapOutlivesItsMailbox(t *testing.T) {
	b := newBenchAt(t, &SetRules{Level: 1})
	b.limits(mail.Limits{Idle: 2, TombstoneMS: 60_000})
	b.send(newSend(1))
	lost := b.r.Mail().Mailbox("ns", "m", 0).Last
	b.passTime(2 * time.Hour) // it expires
	for i := range 10 {
		c := newSend(1)
		c.ID = "other" + string(rune('a'+i))
		b.send(c)
	}
	b.passTime(2 * time.Hour)
	b.passTime(2 * time.Hour)
	b.passTime(time.Second)
	if b.r.Mail().Mailbox("ns", "m", 0).Revision != 0 {
		t.Fatal("the mailbox is not forgotten yet")
	}
	want := mail.Gap{From: lost, To: lost}
	if p := b.r.Mail().Messages("ns", "m", 0, 10, b.r.core.ClusterMS); p.Gap == nil || *p.Gap != want {
		t.Errorf("gap %v, want %v", p.Gap, want)
	}
	b.send(newSend(2))
	if p := b.r.Mail().Messages("ns", "m", 0, 10, b.r.core.ClusterMS); len(p.Messages) != 1 || p.Gap == nil || *p.Gap != want {
		t.Errorf("with a later message: %d messages, gap %v, want %v", len(p.Messages), p.Gap, want)
	}
	b.check()
}
