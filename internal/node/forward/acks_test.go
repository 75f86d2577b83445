package forward

import (
	"testing"
	"testing/synctest"
	"time"
)

// The age of a pulse must not be understated even if the follower did not run while the pulse
// was in a buffer, or the leader did not run before it sent the pulse.
func TestStalenessIncludesPulseDelay(t *testing.T) {
	// A follower knows so much of a pause of 70 ms, and of a long one, between its ack and the next pulse.
	const ofShort, ofLong = 70 * time.Millisecond, 100 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		near, far := newMemStreams()
		leader := newManualBackend()
		var since []time.Time
		resume := make(chan struct{}, 8)
		f := NewLink(near, func(_ []byte, at time.Time) ([]byte, error) {
			<-resume
			since = append(since, at)
			return []byte("ack"), nil
		})
		ended := make(chan error, 2)
		go func() { ended <- f.Run(t.Context()) }()
		go func() { ended <- leader.serve(t.Context(), "n2/00", far) }()
		synctest.Wait()
		pulse := func() {
			leader.SendPulse([]byte("p"), time.Now())
			synctest.Wait()
		}
		began := time.Now()
		resume <- struct{}{}
		pulse() // the leader has no ack yet, so the age is unknown
		resume <- struct{}{}
		time.Sleep(70 * time.Millisecond)
		pulse()
		late := time.Now().Add(ofLong)
		for range 3 { // the follower stands still for 1.5 s
			time.Sleep(500 * time.Millisecond)
			pulse()
		}
		resume <- struct{}{}
		resume <- struct{}{}
		resume <- struct{}{}
		synctest.Wait()
		resume <- struct{}{}
		pulse()
		want := []time.Time{{}, began.Add(ofShort), late, late, late, time.Now()}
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
			time.Sleep(time.Millisecond)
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
