package node

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"
)

// TestAPulseIsAsOldAsItIs: the age of a pulse must be right even if the follower did not run
// while the pulse was in a buffer, or the leader did not run before it sent the pulse.
func TestAPulseIsAsOldAsItIs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := newMemStreams()
		leader := newManualBackend()
		var since []time.Time
		resume := make(chan struct{}, 8)
		f := newForwarder(near, func(_ []byte, at time.Time) ([]byte, error) {
			<-resume
			since = append(since, at)
			return []byte("ack"), nil
		})
		ended := make(chan error, 2)
		go func() { ended <- f.Run(t.Context()) }()
		go func() { ended <- serveFollowerStream(t.Context(), "n2/00", far, leader) }()
		synctest.Wait()
		pulse := func() {
			leader.sendPulse([]byte("p"))
			synctest.Wait()
		}
		began := time.Now()
		resume <- struct{}{}
		pulse() // the leader has no ack yet, so the age is unknown
		resume <- struct{}{}
		pulse()
		for range 3 { // the follower stands still for 1.5 s
			sleep(500 * time.Millisecond)
			pulse()
		}
		resume <- struct{}{}
		resume <- struct{}{}
		resume <- struct{}{}
		synctest.Wait()
		resume <- struct{}{}
		pulse()
		want := []time.Time{{}, began, began, began, began, time.Now()}
		if len(since) != len(want) {
			t.Fatalf("%d pulses came, want %d", len(since), len(want))
		}
		for i, at := range want {
			if !since[i].Equal(at) {
				t.Errorf("pulse %d was said to be sent after %v, want %v", i, since[i].Sub(began), at.Sub(began))
			}
		}
		_ = far.Close()
		<-ended
		<-ended
	})
}

func TestAckTimesForgets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a ackTimes
		for range 100 {
			a.nextID()
			sleep(time.Millisecond)
		}
		for id, known := range map[uint64]bool{0: false, 36: false, 37: true, 100: true, 101: false} {
			if got := a.sentAt(id); got.IsZero() == known {
				t.Errorf("ack %d: %v", id, got)
			}
		}
		if age := time.Since(a.sentAt(37)); age != 64*time.Millisecond {
			t.Errorf("ack 37 is %v old", age)
		}
	})
}

func TestHorizon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h freshness
		if _, known := h.staleness(1 << 40); known {
			t.Error("no word was said")
		}
		for i := range uint64(200) { // this node applies nothing for 10 s
			h.noteCommit(time.Now(), 100+i)
			sleep(50 * time.Millisecond)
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
	f.Add(pulse{N: 1, Term: 2, SpaceLow: 1}.pack())
	f.Add(pulseAck{N: 1, Applied: 3}.pack())
	f.Fuzz(func(t *testing.T, b []byte) {
		var p pulse
		if err := p.unpack(b); err == nil && !bytes.Equal(p.pack(), b) {
			t.Errorf("%x is %+v", b, p)
		}
		var a pulseAck
		if err := a.unpack(b); err == nil && !bytes.Equal(a.pack(), b) {
			t.Errorf("%x is %+v", b, a)
		}
	})
}
