//go:build planted

package sim

import (
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/rollcall/rollcall/registry"
)

// within is how many seeds may miss a planted bug.
const within = 400

// planted returns every field of Bugs and of registry.Faults as a bug of its own. So a
// new field is tested without further code.
func planted() map[string]Bugs {
	bugs := map[string]Bugs{}
	for _, f := range reflect.VisibleFields(reflect.TypeFor[Bugs]()) {
		if f.Type.Kind() == reflect.Bool {
			var b Bugs
			reflect.ValueOf(&b).Elem().FieldByIndex(f.Index).SetBool(true)
			bugs[f.Name] = b
		}
	}
	for _, f := range reflect.VisibleFields(reflect.TypeFor[registry.Faults]()) {
		var b Bugs
		reflect.ValueOf(&b.Registry).Elem().FieldByIndex(f.Index).SetBool(true)
		bugs["registry."+f.Name] = b
	}
	return bugs
}

// TestPlantedBugsAreCaught shows that the checkers can fail.
func TestPlantedBugsAreCaught(t *testing.T) {
	if raceDetector {
		t.Skip("a seed runs in one goroutine")
	}
	all := planted()
	for i, name := range slices.Sorted(maps.Keys(all)) {
		if testing.Short() && i%4 != 0 {
			continue
		}
		bugs := all[name]
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := NewWorld()
			for seed := uint64(1); seed <= within; seed++ {
				if _, f := w.Run(seed, Options{Bugs: bugs}); f != nil {
					t.Logf("%s: %d seeds: %v", name, seed, f)
					return
				}
			}
			t.Errorf("%s: not caught within %d seeds", name, within)
		})
	}
}
