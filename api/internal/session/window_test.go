package session

import (
	"testing"
	"time"
)

func TestWindowFillsAFastLinkAndKeepsAThinOneShort(t *testing.T) {
	const roundTrip = 100 * time.Millisecond
	var w window
	now := time.Unix(1, 0)
	for _, link := range []struct{ bytesPerSecond, least, most uint64 }{{10e6, maxWindow, maxWindow}, {50e3, minWindow, 25e3}} {
		for range 10 {
			if !w.add(int(w.limit()), now) || !w.isFull() || w.ack("", now) || w.ack("1", now) || !w.isStuck(now.Add(time.Minute)) {
				t.Fatalf("a full window waits for no pong: %+v", w)
			}
			now = now.Add(roundTrip + time.Duration(w.limit()*1e9/link.bytesPerSecond))
			w.ack(string(w.payload()), now)
		}
		if size := w.limit(); size < link.least || size > link.most || w.isStuck(now.Add(time.Minute)) {
			t.Errorf("at %d bytes per second the window has %d", link.bytesPerSecond, size)
		}
	}
}

func TestWindowStartsOverAfterAQuietInterval(t *testing.T) {
	w, now := window{size: maxWindow}, time.Unix(1, 0)

	w.add(maxWindow/4, now)
	if w.tick(); w.limit() != maxWindow {
		t.Errorf("a busy window has shrunk to %d", w.limit())
	}

	w.add(100, now) // a bookmark
	if w.tick(); w.limit() != initialWindow || w.isFull() {
		t.Errorf("a quiet window is %+v", w)
	}
}
