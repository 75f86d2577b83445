package tables

import (
	"slices"
	"testing"
)

// The format is in data directories, and is a rule of the state machine.
func TestRunHistoryKeepsItsStoredForm(t *testing.T) {
	h := RunHistory{Since: 5, Days: []DayRuns{{Day: 20_000, Good: 1}, {Day: 19_998, Good: 100, Bad: 2}}}

	const want = "\x0a\x02" + "\xc0\xb8\x02\x02\x00" + "\x03\xc8\x01\x04"
	if got := h.encode(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzAddToNewestDay(f *testing.F) {
	f.Add(int64(63), int64(0), int64(1), int64(-1))
	f.Add(int64(8192), int64(1<<40), int64(-1), int64(1))

	f.Fuzz(func(t *testing.T, good, bad, moreGood, moreBad int64) {
		h := RunHistory{Since: 1_800_000_000_000, Days: []DayRuns{{Day: 20_000, Good: good, Bad: bad}}}
		for day := range int64(30) {
			h.add(DayRuns{Day: day, Good: day})
		}

		change := DayRuns{Day: 20_000, Good: moreGood, Bad: moreBad}
		got, _ := addToNewestDay(h.encode(), change)
		h.add(change)
		if want := h.encode(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func FuzzDecodeRunHistory(f *testing.F) {
	f.Add("\x0a\x01\x02\x04\x06")
	f.Add("\x0a\xff\xff\xff\x7f")

	f.Fuzz(func(t *testing.T, value string) {
		want := DecodeRunHistory(value)
		got := DecodeRunHistory(want.encode())
		if got.Since != want.Since || !slices.Equal(got.Days, want.Days) {
			t.Errorf("got %+v after another encoding, want %+v", got, want)
		}
	})
}
