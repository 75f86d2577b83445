package duration

import (
	"testing"
	"time"
)

func TestParseTakesDaysAndWeeks(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"90s": 90 * time.Second, "1.5d": 36 * time.Hour, " 1w1d1h": 193 * time.Hour, "90": 0, "d": 0, "1.2.3d": 0, "999999999d": 0,
	} {
		if got, err := Parse(text); got != want || (err == nil) != (want != 0) {
			t.Errorf("Parse(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
}
