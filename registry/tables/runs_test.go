package tables

import (
	"slices"
	"testing"
)

// The format is in data directories, and is a rule of the state machine.
func TestRunHistoryKeepsItsStoredForm(t *testing.T) {
	h := RunHistory{Since: 5, Days: []DayRuns{{Day: 20_000, Good: 1}, {Day: 20_002, Good: 100, Bad: 2}}}

	const want = "\x0a\x02" + "\xc0\xb8\x02\x02\x00" + "\x04\xc8\x01\x04"
	if got := h.encode(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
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
