package forward

import (
	"testing"
	"testing/synctest"
	"time"
)

func checkLoss(t *testing.T, fs *Followers, when string, want bool) {
	t.Helper()
	if got := fs.LostOne(); got != want {
		t.Errorf("%s: got LostOne %t, want %t", when, got, want)
	}
}

func sendPulses(fs *Followers, count int) {
	for range count {
		fs.SendPulse([]byte("p"), time.Now())
		time.Sleep(100 * time.Millisecond)
	}
}

func TestFollowerIsLostWhenItsStreamEnds(t *testing.T) {
	linkBubble(t, func(t *testing.T, l *linkedPair) {
		followers := &l.leader.Followers
		for range 20 {
			sendPulses(followers, 1)
			checkLoss(t, followers, "while it responds", false)
		}

		_ = l.stream.Close()
		synctest.Wait()
		checkLoss(t, followers, "after its stream has ended", true)

		time.Sleep(time.Second)
		checkLoss(t, followers, "a second later", false)
	})
}

func TestFrozenFollowerIsLostOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var followers Followers
		followers.add(&follower{pulses: make(chan queuedPulse, 1)})

		sendPulses(&followers, 5)
		checkLoss(t, &followers, "after five missed pulses", false)

		sendPulses(&followers, 1)
		checkLoss(t, &followers, "at the next pulse", true)

		sendPulses(&followers, 20)
		checkLoss(t, &followers, "while it stays frozen", false)
	})
}
