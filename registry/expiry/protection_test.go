package expiry

import (
	"testing"
	"time"
)

func TestWindowSlides(t *testing.T) {
	w := newWindow(20 * time.Second)
	w.add(100_000)
	w.add(109_000)
	for _, tt := range []struct {
		at   uint64
		want int
	}{{109_000, 2}, {50_000, 2}, {120_999, 2}, {121_000, 1}, {129_999, 1}, {130_000, 0}, {1 << 60, 0}} {
		if got := w.sum(tt.at); got != tt.want {
			t.Errorf("at %d ms: %d, want %d", tt.at, got, tt.want)
		}
	}
}

func TestVeryManyHeldAreLookedAtLessOften(t *testing.T) {
	for held, want := range map[int]LeaseTime{0: repeatMS, 50_000: repeatMS, 1_000_000: 10_000} {
		if got := (&scope{held: held}).recheckAfter(); got != want {
			t.Errorf("of %d held each is looked at every %d ms, want %d", held, got, want)
		}
	}
}
