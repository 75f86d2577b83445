package flagparse

import (
	"testing"
	"time"
)

func FuzzUnits(f *testing.F) {
	for _, seed := range []string{"1h30m", "-7d", "1..2w", "4GiB", "9999999999d"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		expandSize(text)
		got, err := Duration(text)
		if want, invalid := time.ParseDuration(text); invalid == nil && (err != nil || got != want) {
			t.Errorf("%q gave %v, %v; Go reads it as %v", text, got, err, want)
		}
	})
}
