package digest

import "testing"

// Nodes of two releases compare their digests, so these values must never change.
func TestHashesAreStable(t *testing.T) {
	got := [...]uint64{Mix(1, 2), MixString(SeedC, ""), MixString(0, "more than eight bytes")}
	if want := [...]uint64{0xf7858b38a8499be9, 0xcc25f7a9f6286451, 0xcd7733b8842abfe4}; got != want {
		t.Errorf("got %#x, want %#x", got, want)
	}
}
