//go:build planted

package node

import (
	"errors"
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/history"
	"github.com/rollcall/rollcall/registry"
)

// maxSeeds is within how many seeds a planted bug must be caught.
const maxSeeds = 24

// plantedBugs returns the bugs by name, each as a function that switches it on: every
// exported field of faults, so that a new one is tested without further work; some bugs of
// package registry; and disks that lose writes.
func plantedBugs() map[string]func(*virtualRun) {
	bugs := map[string]func(*virtualRun){"lying disks": func(h *virtualRun) { h.disksLoseWrites = true }}
	for _, f := range reflect.VisibleFields(reflect.TypeFor[faults]()) {
		if !f.IsExported() {
			continue
		}
		bugs[f.Name] = func(h *virtualRun) { reflect.ValueOf(&h.faults).Elem().FieldByIndex(f.Index).SetBool(true) }
	}
	for name, f := range map[string]registry.Faults{
		"NoMargin":         {NoMargin: true},
		"OldEpochLeaves":   {OldEpochLeaves: true},
		"StaleSeqAccepted": {StaleSeqAccepted: true},
	} {
		bugs["registry."+name] = func(h *virtualRun) { h.faults.registry = f }
	}
	return bugs
}

// TestPlantedBugsAreCaught shows that the checker of histories notices each planted
// bug. Without that, a history without violations would prove little.
func TestPlantedBugsAreCaught(t *testing.T) {
	if raceDetector {
		t.Skip("TestVirtualHours looks for races in the same code")
	}
	bugs := plantedBugs()
	for i, name := range slices.Sorted(maps.Keys(bugs)) {
		if testing.Short() && i%4 != 0 {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := uint64(1); seed <= maxSeeds; seed++ {
				h := newVirtualRun(seed)
				h.voters, h.edges, h.duration, h.maxPause = 3, 0, 15*time.Minute, time.Minute
				h.violationDir = t.TempDir()
				h.decideWithin = 10 * time.Second // an undecided history catches nothing, so try the next seed
				bugs[name](h)
				if _, err := h.runHours(t); errors.Is(err, history.ErrViolation) {
					t.Logf("%s: %d seeds: %v", name, seed, err)
					return
				}
			}
			t.Errorf("%s: not caught within %d seeds", name, maxSeeds)
		})
	}
}
