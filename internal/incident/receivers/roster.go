package receivers

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// checkRosterEvery is the pause while the stored roster is right. Only a restore or another leader replaces it.
const checkRosterEvery = time.Second

// publishRoster commits a description of the receivers whenever this node leads, so that every node can say who gets alerts.
func (g *Group) publishRoster(ctx context.Context, list []*Receiver) {
	roster := rosterOf(list)
	for pause := tickEvery; backoff.AwaitTick(ctx, pause); {
		g.Node.AwaitLeading(ctx)
		pause = tickEvery
		if _, currentAt := g.Node.Leading(); currentAt.IsZero() {
			continue
		}

		if c := g.Node.Stored().SetRoster(roster); c != nil {
			_, _ = g.Node.Commit(ctx, c) // the next tick tries again
		} else {
			pause = checkRosterEvery
		}
	}
}

func rosterOf(list []*Receiver) (roster ledger.Roster) {
	for _, r := range list {
		if r.Format == ping { // it gets no alerts
			continue
		}

		f := &r.Filter
		entry := ledger.RosterEntry{Receiver: wire.Receiver{Name: r.Name, Format: string(r.Format)}, Namespaces: f.Namespaces}
		entry.Filtered = len(slices.Concat(f.Services, f.Kinds, f.IDs, f.Machines, f.Tags, f.Causes)) > 0
		if f.Critical {
			entry.Severity = wire.SeverityCritical
		}
		roster.Receivers = append(roster.Receivers, entry)
	}

	slices.SortFunc(roster.Receivers, func(a, b ledger.RosterEntry) int { return strings.Compare(a.Name, b.Name) })
	return roster
}
