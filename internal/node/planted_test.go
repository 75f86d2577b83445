package node

import (
	"errors"
	"flag"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/history"
)

var hasPlantedBug = flag.Bool("planted", false, "this build has a planted bug, which TestFindsPlantedBug must find")

// TestFindsPlantedBug passes if a history is not linearizable. internal/tools/planted runs it on patched code.
func TestFindsPlantedBug(t *testing.T) {
	if !*hasPlantedBug {
		t.Skip("make planted runs this test")
	}

	const maxSeeds = 24
	for seed := uint64(1); seed <= maxSeeds; seed++ {
		h := newVirtualRun(seed)
		h.voters = 3
		h.edges = 0
		h.duration = 15 * time.Minute
		h.maxPause = time.Minute
		h.violationDir = t.TempDir()
		h.decideWithin = 10 * time.Second // an undecided history catches nothing, so try the next seed

		if _, err := h.runHours(t); errors.Is(err, history.ErrViolation) {
			t.Logf("caught: seed %d: %v", seed, err)
			return
		}
	}
	t.Errorf("not caught within %d seeds", maxSeeds)
}
