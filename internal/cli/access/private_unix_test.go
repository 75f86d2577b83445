//go:build unix

package access

import (
	"bytes"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/exit"
)

// unchangeableOutput takes writes, but its file refuses a new mode, as one of another user does.
type unchangeableOutput struct {
	bytes.Buffer
	closed *os.File
}

func (o *unchangeableOutput) Unwrap() io.Writer { return o.closed }

func newUnchangeableOutput(t *testing.T) *unchangeableOutput {
	t.Helper()
	file, err := os.CreateTemp(t.TempDir(), "output")
	if err != nil {
		t.Fatal(err)
	}
	file.Close()
	return &unchangeableOutput{closed: file}
}

func TestTokenIsPrintedToAFileThatCannotBeMadePrivate(t *testing.T) {
	path, keys := newSecretFile(t)
	out := newUnchangeableOutput(t)
	var errOut bytes.Buffer

	code := rollcall.Exec([]string{"secret", "show", "admin-token", "--secret-file", path}, out, &errOut)
	if want := keys.AdminTokens()[0].Text() + "\n"; code != exit.Done || out.String() != want {
		t.Errorf("got exit code %d and %q, want 0 and %q", code, out, want)
	}
	if !strings.Contains(errOut.String(), "other users") {
		t.Errorf("got %q, want a warning about other users", &errOut)
	}
}

func TestSecretIsNotPrintedToAFileThatCannotBeMadePrivate(t *testing.T) {
	out := newUnchangeableOutput(t)
	if code := rollcall.Exec([]string{"secret", "new"}, out, io.Discard); code != exit.Failed || out.Len() > 0 {
		t.Errorf("got exit code %d and %d bytes, want 1 and none", code, out.Len())
	}
}
