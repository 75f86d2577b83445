package command

import (
	"bytes"
	"errors"
	"io"
	"os"
	"syscall"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// TestErrWriterStopsAfterTheFirstError: the output is the beginning of the
// answer without gaps, even if the disk has space again later.
func TestErrWriterStopsAfterTheFirstError(t *testing.T) {
	var taken bytes.Buffer
	p := &errWriter{w: &taken}
	first, firstErr := p.Write([]byte("a"))
	_, closed := io.Pipe()
	closed.Close()
	p.w = closed
	_, lost := p.Write([]byte("b"))
	p.w = &taken
	_, later := p.Write([]byte("c"))
	if first != 1 || firstErr != nil || lost == nil || later != lost || taken.String() != "a" {
		t.Errorf("%d, %v; %v; %v; taken %q", first, firstErr, lost, later, taken.String())
	}
}

// TestCommandErrorWinsOverWriteError: a command that failed by itself reports
// that error, not that its output could not be printed.
func TestCommandErrorWinsOverWriteError(t *testing.T) {
	own := exit.Usagef("nonsense")
	p := &errWriter{err: syscall.ENOSPC}
	if err := p.withWriteError(own); err != own {
		t.Errorf("got %v", err)
	}
	if err := (&errWriter{}).withWriteError(own); err != own {
		t.Errorf("all was printed: got %v", err)
	}
	if err := p.withWriteError(exit.NotAlivef("nobody is alive")); exit.Code(err) != exit.Failed || !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v", err)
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
	if width, height := render.ScreenSize(&errWriter{w: terminal}); width != 80 || height != 24 {
		t.Errorf("got %d x %d", width, height)
	}
	if render.IsTerminal(&errWriter{w: io.Discard}) {
		t.Error("nothing is a terminal")
	}
}
