package storetest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/raftstore/damage"
)

// Refused checks that err is a damage.Error that names the file and a remedy.
func Refused(t testing.TB, err error, file string) {
	t.Helper()
	d, ok := errors.AsType[*damage.Error](err)
	if !ok {
		t.Fatalf("got %v, want a damage.Error of %s", err, file)
	}
	if filepath.Base(d.Path) != file || d.Remedy == "" {
		t.Fatalf("refused %q with remedy %q, want %s", d.Path, d.Remedy, file)
	}
}

// CopyOf copies files of a directory, so that older versions can be put back later.
func CopyOf(t *testing.T, path string, names ...string) (putBack func()) {
	t.Helper()
	kept := make(map[string][]byte)
	for _, name := range names {
		b, err := os.ReadFile(filepath.Join(path, name))
		must(t, err)
		kept[name] = b
	}
	return func() {
		for name, b := range kept {
			must(t, os.WriteFile(filepath.Join(path, name), b, 0o600))
		}
	}
}

// EachHarm calls try with damaged copies: one for every byte, one for every shorter length,
// and one that is longer.
func EachHarm(sound []byte, try func(what string, harmed []byte)) (cases int) {
	for at := range sound {
		harmed := bytes.Clone(sound)
		harmed[at] ^= 1 << (at % 8)
		try(fmt.Sprint("a bit of byte ", at), harmed)
		try(fmt.Sprint(at, " bytes left"), sound[:at])
	}
	try("a byte more", append(bytes.Clone(sound), '\n'))
	return 2*len(sound) + 1
}

// RefusedWith checks that err names a file or directory and a remedy.
func RefusedWith(t *testing.T, what, named string, err error) {
	t.Helper()
	if err == nil {
		t.Errorf("%s: opened", what)
	} else if text := err.Error(); !strings.Contains(text, named) || !strings.Contains(text, "move the whole data directory away") {
		t.Errorf("%s: refused without a remedy: %v", what, err)
	}
}

// SkipWithRaceDetector skips a test without concurrency and with thousands of cases if the race
// detector is on.
func SkipWithRaceDetector(t *testing.T) {
	t.Helper()
	if raceDetector {
		t.Skip("nothing in it runs side by side")
	}
}
