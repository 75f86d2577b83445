package render

import (
	"strings"
	"testing"
)

// countingWriter counts its writes, each of which is a system call on standard output.
type countingWriter struct {
	text   strings.Builder
	writes int
}

func (w *countingWriter) Write(b []byte) (int, error) {
	w.writes++
	return w.text.Write(b)
}

func TestLongTableIsAlignedAndWrittenInLargePieces(t *testing.T) {
	const rows = 10_000
	var w countingWriter
	table := NewWideTable(&w, false, "OWNER", "EPOCH", "ROOM", "NOTE")
	for range rows {
		table.AddRow("Zoë Åberg", "1", "", "a\tb")
	}
	if err := table.Print(); err != nil {
		t.Fatal(err)
	}

	want := "OWNER      ROOM  NOTE\n" + strings.Repeat("Zoë Åberg  -     a\uFFFDb\n", rows)
	if got := w.text.String(); got != want {
		t.Errorf("got %.100q, want %.100q", got, want)
	}
	if most := len(want)/tableBuffer + 1; w.writes > most {
		t.Errorf("got %d writes, want at most %d", w.writes, most)
	}
}
