package wire_test

import (
	"slices"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func FuzzSplitOwners(f *testing.F) {
	f.Add("Doe, Jo")
	f.Add(`,a\,b\`)
	f.Fuzz(func(t *testing.T, owner string) {
		if got := wire.SplitOwners("ann," + wire.EscapeOwner(owner)); !slices.Equal(got, []string{"ann", owner}) {
			t.Fatalf("%q is read back as %q", owner, got)
		}
	})
}
