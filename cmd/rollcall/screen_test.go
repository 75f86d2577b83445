package main

import (
	"io"
	"os"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func TestFitToScreen(t *testing.T) {
	for name, test := range map[string]struct {
		text          string
		width, height int
		want          string
	}{
		"fits":       {"one\ntwo\n", 3, 3, "one\ntwo\n"},
		"too wide":   {"one\nthree\n", 4, 3, "one\nthr…\n"},
		"too many":   {"1\n2\n3\n4\n", 20, 4, "1\n2\n… and 2 more\n"},
		"letters":    {"äöüß\n", 4, 3, "äöüß\n"},
		"no size":    {"one\ntwo\n", 0, 0, "one\ntwo\n"},
		"tiny":       {"one\ntwo\n", 2, 1, "one\ntwo\n"},
		"just right": {"1\n2\n3\n", 20, 4, "1\n2\n3\n"},
	} {
		if got := fitToScreen(test.text, test.width, test.height); got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

// TestScreenSizeBehindAnErrWriter: commands print to an errWriter, and still need the
// size of the terminal behind it.
func TestScreenSizeBehindAnErrWriter(t *testing.T) {
	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		testenv.Missing(t, "a pseudo-terminal: %v", err)
	}
	t.Cleanup(func() { _ = terminal.Close() })
	if width, height := screenSize(&errWriter{w: terminal}); width != 80 || height != 24 {
		t.Errorf("got %d x %d", width, height)
	}
	if isTerminal(&errWriter{w: io.Discard}) {
		t.Error("nothing is a terminal")
	}
}
