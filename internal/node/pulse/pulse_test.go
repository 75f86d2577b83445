package pulse

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"
)

func TestHorizon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h freshness
		if _, known := h.staleness(1 << 40); known {
			t.Error("no word was said")
		}
		for i := range uint64(200) { // this node applies nothing for 10 s
			h.noteCommit(time.Now(), 100+i)
			time.Sleep(50 * time.Millisecond)
		}
		if len(h.waiting) > 64 {
			t.Errorf("%d words are kept", len(h.waiting))
		}
		if _, known := h.staleness(99); known {
			t.Error("no word was reached")
		}
		if age, known := h.staleness(100); !known || age != 10*time.Second {
			t.Errorf("at the first word: %v, %v", age, known)
		}
		half, _ := h.staleness(200)
		if half < 5*time.Second || half > 7*time.Second {
			t.Errorf("in the middle: %v", half)
		}
		if age, _ := h.staleness(299); age != 50*time.Millisecond {
			t.Errorf("at the last: %v", age)
		}
		h.noteCommit(time.Now(), 250) // from the next leader, whose commit index is still behind the old one's
		if age, _ := h.staleness(299); age != 0 {
			t.Errorf("after the next leader's word: %v", age)
		}
	})
}

// FuzzPulse parses arbitrary bytes as a pulse and as its answer. What is accepted must be
// the same after encoding it again.
func FuzzPulse(f *testing.F) {
	f.Add(Message{N: 1, Term: 2, SpaceLow: 1}.Pack())
	f.Add(pulseAck{N: 1, Applied: 3}.pack())
	f.Fuzz(func(t *testing.T, b []byte) {
		var p Message
		if err := p.unpack(b); err == nil && !bytes.Equal(p.Pack(), b) {
			t.Errorf("%x is %+v", b, p)
		}
		var a pulseAck
		if err := a.unpack(b); err == nil && !bytes.Equal(a.pack(), b) {
			t.Errorf("%x is %+v", b, a)
		}
	})
}

func TestAFollowerThatAnswersButDoesNotApplyIsStale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c contacts
		for committed := range uint64(200) {
			c.noteAck("n2", pulseAck{N: c.nextPulse(1, committed), Term: 1, Applied: min(committed, 20)})
			time.Sleep(Every)
		}
		got, _ := c.lastContact("n2")
		if stale, known := got.Staleness(); !known || stale != 180*Every {
			t.Errorf("staleness %v, known %v", stale, known)
		}
	})
}

// fixedNode has applied all that is committed, and has enough space.
type fixedNode struct{ term, serving, committed uint64 }

func (n fixedNode) Term() uint64        { return n.term }
func (n fixedNode) Leading() uint64     { return n.serving }
func (n fixedNode) Serving() uint64     { return n.serving }
func (n fixedNode) Applied() uint64     { return n.committed }
func (n fixedNode) Committed() uint64   { return n.committed }
func (fixedNode) Confirmed() time.Time  { return time.Now() }
func (fixedNode) CheckVoters(bool) bool { return false }
func (fixedNode) SetLeaderRefuses(bool) {}

func (n fixedNode) monitor(id string) *Monitor {
	return New(Config{
		ServerID: id, Store: n, Terms: n, Space: n,
		Voters:    func() []string { return []string{"n1", "n2", "n3"} },
		LastEntry: n.Applied,
		LastCheck: func() (index, digest uint64) { return 0, 0 },
	})
}

// TestOnlyAServingLeaderVouches: a new leader may not know yet everything that was
// committed and acknowledged before.
func TestOnlyAServingLeaderVouches(t *testing.T) {
	const term, committed = 3, 17
	leader := fixedNode{term: term, serving: term, committed: committed}.monitor("n1")
	if got := leader.vouchedIndex(term); got != committed {
		t.Errorf("the leader vouches for %d", got)
	}
	if got := leader.vouchedIndex(term + 1); got != 0 {
		t.Errorf("elected again and not serving yet, it vouches for %d", got)
	}
	follower := fixedNode{term: term, committed: committed}.monitor("n2")
	if _, err := follower.Handle(Message{Term: term, N: 1}.Pack(), time.Now()); err != nil {
		t.Fatal(err)
	}
	if stale, known := follower.Staleness(); known {
		t.Errorf("a leader that vouches for nothing made the view %v old", stale)
	}
}

// Followers that cannot connect to their leader elect another one after 200 ms, whatever their settings.
func TestALeaderStopsVouchingBeforeItCanHaveASuccessor(t *testing.T) {
	const term, committed = 3, 17
	leader := fixedNode{term: term, serving: term, committed: committed}.monitor("n1")
	var last Message
	leader.cfg.Send = func(payload []byte, _ time.Time) { _ = last.unpack(payload) }

	for range 5 {
		leader.send(term, false)
		leader.HandleAck("n2", pulseAck{N: last.N, Term: term}.pack())
	}

	for i, want := range []uint64{committed, committed, 0, 0} {
		leader.send(term, false)
		leader.HandleAck("edge", pulseAck{N: last.N, Term: term}.pack())
		if last.Committed != want {
			t.Errorf("%v after a voter's last response, the leader vouches for %d, want %d", time.Duration(i+1)*Every, last.Committed, want)
		}
	}
}
