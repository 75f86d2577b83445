package sim

import (
	"flag"
	"testing"
)

var hasPlantedBug = flag.Bool("planted", false, "this build has a planted bug, which TestFindsPlantedBug must find")

// TestFindsPlantedBug passes if a seed breaks a promise. internal/tools/planted runs it on patched code.
func TestFindsPlantedBug(t *testing.T) {
	if !*hasPlantedBug {
		t.Skip("make planted runs this test")
	}

	const maxSeeds = 400
	_, _, failure := sweep(1, maxSeeds, Options{}, func(int) {})
	if failure == nil {
		t.Fatalf("not caught within %d seeds", maxSeeds)
	}
	t.Logf("caught: %v", failure)
}
