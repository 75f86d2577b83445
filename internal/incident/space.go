package incident

import (
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/advice"
)

// spaceSubject is the name of the one subject that all shortages share, because
// voters fill up together, and one cause must page once.
const spaceSubject = "cluster"

// SpaceFindings returns the findings of wire.SourceSpace, by name. The shortages are sorted, the worst first.
func SpaceFindings(shortages []wire.Shortage) map[string]Finding {
	if len(shortages) == 0 {
		return nil
	}

	worst := shortages[0]
	f := Finding{Source: wire.SourceSpace, Warning: worst.Refuses == "", Topic: worst.Refuses}
	f.Text = "is " + f.SpaceState() + ": " + advice.Shortage(worst)

	var others []string
	for _, s := range shortages[1:] {
		others = append(others, advice.ShortResource(s))
	}
	if len(others) > 0 {
		slices.Sort(others)
		f.Text += ". Also short: " + strings.Join(others, ", ")
	}

	return map[string]Finding{spaceSubject: f}
}

// SpaceState returns the state of the cluster by a finding of wire.SourceSpace.
func (f *Finding) SpaceState() string {
	if f.Warning {
		return "low on space"
	}
	return "out of space"
}

// Gravity orders the findings about one subject of the cluster. A higher number is worse.
func (f *Finding) Gravity() int {
	switch {
	case f.Warning:
		return 0
	case f.Source == wire.SourceSpace && f.Topic == wire.RefusesGrants:
		return 2
	}
	return 1
}
