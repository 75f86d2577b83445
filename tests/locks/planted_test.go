//go:build e2e && linux

package locks_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/planted"
)

// TestPlantedBugsAreCaught takes out each early stop, and expects an overlap.
func TestPlantedBugsAreCaught(t *testing.T) {
	for _, test := range []struct {
		bug  planted.Bug
		step step
	}{
		{planted.LateContext, step{holder: cutHolder, kind: sdk}},
		{planted.LateWatchdog, step{holder: pauseHolder, kind: stubborn}},
	} {
		t.Run(test.bug.Name, func(t *testing.T) {
			if !test.bug.IsChosen() {
				t.Skip("make planted runs this test")
			}
			needLab(t)

			rollcall, self := os.Getenv(binaryVariable), testBinary(t)
			overlay, patched := test.bug.Overlay(t, root), filepath.Join(t.TempDir(), "patched")
			var err error
			if test.step.kind == sdk {
				self, err = patched, runGo("test", "-c", "-tags", "e2e", "-overlay", overlay, "-o", patched)
			} else {
				rollcall, err = patched, runGo("build", "-overlay", overlay, "-o", patched, mainPackage)
			}
			if err != nil {
				t.Fatal(err)
			}

			c := startContest(t, rollcall, self)
			for range 10 { // on a busy machine, the successor may start too late to overlap
				c.run(test.step)
				found := c.fence.violations()
				if i := slices.IndexFunc(found, func(s string) bool { return strings.HasPrefix(s, "overlap") }); i >= 0 {
					t.Log(found[i])
					return
				}
			}
			t.Error("no overlap was found")
		})
	}
}
