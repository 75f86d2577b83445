package alert

import (
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
)

const (
	// The notice about a parent names up to maxChildNames children, in up to maxChildBytes. That
	// leaves it well within maxMessage.
	maxChildNames = 50
	maxChildBytes = 2000

	// returnGrace is how long the alert of a parent that is back still stands for its children.
	// The services of a machine register after its agent, and then have to pass their checks.
	returnGrace = time.Minute
)

// diedWithAgent tells whether the alert of a death may be folded. The children of other parents keep
// their own alerts, on which routes of Alertmanager may rely.
func diedWithAgent(c *wire.Certificate) bool {
	return c.WithParent && c.Parent != nil && strings.HasPrefix(c.Parent.ID, catalog.MachineID(""))
}

// foldChildren leaves out the alerts of instances that died with a parent, if
// standsFor allows it. It replaces the parent's alert by a copy that has them as children, so
// that a dead machine is one notice, however many services it had.
func foldChildren(alerts []*Alert, standsFor func(parent, child *Alert) bool) []*Alert {
	alerts = slices.Clone(alerts)
	parents := map[string]*Alert{}
	for i, a := range alerts {
		if a.Kind == kindDied && a.Parent == "" {
			alerts[i] = new(*a)
			if other := parents[a.ID]; other == nil || other.DiedAt < a.DiedAt {
				parents[a.ID] = alerts[i]
			}
		}
	}
	return slices.DeleteFunc(alerts, func(a *Alert) bool {
		parent := parents[a.Parent]
		if parent == nil || !standsFor(parent, a) {
			return false
		}
		parent.children = append(parent.children, a)
		return true
	})
}

// foldForMessage folds the children of which a message has the same news as of their parent.
func foldForMessage(news []*Alert) []*Alert {
	return foldChildren(news, func(_, _ *Alert) bool { return true })
}

// foldForAlertmanager folds the open alerts of children. One that stays dead after its parent has
// returned gets an alert of its own, and keeps it if the parent dies again.
func foldForAlertmanager(alerts []*Alert, now time.Time) []*Alert {
	return foldChildren(alerts, func(parent, child *Alert) bool {
		return child.isOpen() && parent.DiedAt <= child.DiedAt && (parent.isOpen() || now.Sub(parent.EndedAt) < returnGrace)
	})
}

// withChildren appends the children of a folded alert to a text about it.
func (a *Alert) withChildren(text string) string {
	if len(a.children) == 0 {
		return text
	}
	return text + ". With it: " + cleanText(listIDs(a.children, maxChildNames), maxChildBytes)
}
