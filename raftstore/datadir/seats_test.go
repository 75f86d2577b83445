package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/rollcall/rollcall/raftstore/damage"
)

func TestSeatsAreStoredAndDamageIsFound(t *testing.T) {
	d := openDir(t, t.TempDir())
	for _, want := range [][]string{nil, {"n1/a", "n2/b"}} {
		must(t, d.SetSeats(want))
		if got, err := d.Seats(); err != nil || !slices.Equal(got, want) {
			t.Errorf("got %q and %v, want %q", got, err, want)
		}
	}

	for _, text := range []string{"", "n1/a n2/b 00000000\n"} {
		must(t, os.WriteFile(filepath.Join(d.path, seatsName), []byte(text), 0o600))
		if _, err := d.Seats(); !errors.As(err, new(*damage.Error)) {
			t.Errorf("%q: got %v, want a damage.Error", text, err)
		}
	}
}
