package steady

import (
	"testing"
	"time"
)

func TestSteadyCapacityIgnoresShortDips(t *testing.T) {
	script := []struct {
		minute              time.Duration
		measured, whenEmpty uint64
		want                uint64
		why                 string
	}{
		{0, 5, 100, 100, "the disk may be full for a moment at the start"},
		{1, 80, 100, 100, "not lower for long enough"},
		{10, 70, 100, 80, "the highest of ten minutes"},
		{11, 90, 100, 90, "it rises at once"},
		{12, 0, 100, 90, "a dip begins"},
		{20, 0, 100, 90, "the dip lasts"},
		{21, 90, 100, 90, "the dip is over"},
		{30, 0, 100, 90, "the next dip counts from its own start"},
		{31, 0, 100, 0, "the disk has stayed full"},
		{32, 150, 200, 150, "the disk was enlarged"},
		{33, 40, 50, 50, "the disk has shrunk"},
	}

	var steady Capacity
	start := time.Now()
	for _, step := range script {
		steady.Note(start.Add(step.minute*time.Minute), step.measured, step.whenEmpty)
		if got := steady.Load(); got != step.want {
			t.Fatalf("minute %d: got %d, want %d: %s", step.minute, got, step.want, step.why)
		}
	}
}
