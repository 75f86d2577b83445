//go:build failpoint

package failpoint

import (
	"slices"
	"testing"
)

// TestFailuresAreRead: unknown settings are refused, not ignored.
func TestFailuresAreRead(t *testing.T) {
	f, err := readFailure("file-synced=exit@3,snapshot-bytes=9,sync=0")
	if err != nil || f.exit != "file-synced" || f.left.Load() != 3 || f.tuned["snapshot-bytes"] != 9 || f.tuned["sync"] != 0 {
		t.Errorf("%+v, %v", f, err)
	}
	for _, text := range []string{"file-synced", "file-synced=exit@x", "nowhere=exit", "sync=exit", "file-synced=3"} {
		if f, err := readFailure(text); err == nil {
			t.Errorf("%s is %+v", text, f)
		}
	}
	if len(slices.Compact(slices.Sorted(slices.Values(Names)))) != len(Names) {
		t.Error("a failpoint is named twice")
	}
}
