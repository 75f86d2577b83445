package notify

import "testing"

func TestWakesMerge(t *testing.T) {
	ch := make(chan struct{}, 1)
	Wake(ch)
	Wake(ch)
	if len(ch) != 1 {
		t.Errorf("%d tokens, want 1", len(ch))
	}
}

func TestLatestDropsTheOldestValue(t *testing.T) {
	ch := make(chan int, 2)
	if Latest(ch, 1) || Latest(ch, 2) || !Latest(ch, 3) {
		t.Error("only the third value must drop one")
	}
	if a, b := <-ch, <-ch; a != 2 || b != 3 {
		t.Errorf("received %d and %d, want 2 and 3", a, b)
	}
}

func TestBroadcastWakesOnlyEarlierWaiters(t *testing.T) {
	var s Signal
	s.Broadcast()
	a, b := s.Next(), s.Next()
	if Closed(a) || Closed(b) {
		t.Error("a waiter woke before the broadcast")
	}
	s.Broadcast()
	if !Closed(a) || !Closed(b) || Closed(s.Next()) {
		t.Error("the broadcast must wake the two earlier waiters, and no later one")
	}
}
