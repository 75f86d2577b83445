//go:build e2e && linux && planted

package locks_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestPlantedBugsAreCaught takes out each early stop, and expects an overlap. The bugs are planted
// with go build -overlay, so the product has no hooks for them.
func TestPlantedBugsAreCaught(t *testing.T) {
	for _, bug := range []struct {
		name, file string
		edits      []string // pairs of old and new text
		step       step
	}{
		{
			"the context ends at the expiry", "clientsdk/lock.go",
			[]string{"h.remaining(clock) - l.margin", "h.remaining(clock)"},
			step{holder: cutHolder, kind: sdk},
		},
		{
			"the watchdog starts to stop at the expiry", "internal/cli/supervise/watchdog_unix.go",
			[]string{"w.Expiry - w.StopMargin - now()", "w.Expiry - now()", "min(killAt, w.Expiry-w.KillMargin)", "killAt + w.StopMargin"},
			step{holder: pauseHolder, kind: stubborn},
		},
	} {
		t.Run(bug.name, func(t *testing.T) {
			needLab(t)
			rollcall, self := os.Getenv(binaryVariable), testBinary(t)
			overlay, planted := writeOverlay(t, bug.file, bug.edits), filepath.Join(t.TempDir(), "planted")
			var err error
			if bug.step.kind == sdk {
				self, err = planted, runGo("test", "-c", "-tags", "e2e", "-overlay", overlay, "-o", planted)
			} else {
				rollcall, err = planted, runGo("build", "-overlay", overlay, "-o", planted, mainPackage)
			}
			if err != nil {
				t.Fatal(err)
			}
			c := startContest(t, rollcall, self)
			for range 10 { // on a busy machine, the successor may start too late to overlap
				c.run(bug.step)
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

// writeOverlay returns the path of an overlay that edits one file of the module.
func writeOverlay(t *testing.T, file string, edits []string) string {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	original, err := filepath.Abs(filepath.Join(root, file))
	must(err)
	source, err := os.ReadFile(original)
	must(err)
	for pair := range slices.Chunk(edits, 2) {
		if n := strings.Count(string(source), pair[0]); n != 1 {
			t.Fatalf("%s contains %q %d times, want once: adapt the planted bug", file, pair[0], n)
		}
	}
	dir := t.TempDir()
	edited, overlay := filepath.Join(dir, "edited.go"), filepath.Join(dir, "overlay.json")
	must(os.WriteFile(edited, []byte(strings.NewReplacer(edits...).Replace(string(source))), 0o600))
	text, err := json.Marshal(map[string]any{"Replace": map[string]string{original: edited}})
	must(err)
	must(os.WriteFile(overlay, text, 0o600))
	return overlay
}
