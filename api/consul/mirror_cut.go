package consul

import (
	"context"
	"slices"
	"sort"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

const (
	maxGrace     = time.Minute // holders retry more often than that, however long their TTL is
	releaseEvery = 250 * time.Millisecond
)

// cutGuard withholds from an agent's mirror the changes that a network cut may have caused. Other
// holders were probably cut off too, so an expiry waits until they have had one TTL to register again.
// Everything that somebody asked for, such as a deregistration, passes at once.
//
// The lock of the mirror protects it.
type cutGuard struct {
	lastCut  func() (from, to time.Time) // nil switches the guard off
	ttl      time.Duration               // of the agent; it stands in for those that a listing does not tell
	withheld map[entryName]*withheldEntry
	added    chan struct{} // withheld has grown
}

type entryName struct{ key, id string }

type withheldEntry struct {
	wire.CatalogEntry
	grace time.Duration
	// since is when it came, or when the cluster last failed to respond. It bounds the wait on a link
	// that is always in trouble.
	since time.Time
}

// explains reports whether the last cut was long and recent enough to end a lease with a TTL.
func (g *cutGuard) explains(ttl time.Duration) bool {
	if g.lastCut == nil || ttl <= 0 {
		return false
	}
	from, to := g.lastCut()
	return to.Sub(from) >= ttl/2 && time.Since(to) < min(ttl, maxGrace)
}

// withhold reports whether a change has to wait. In either case it supersedes the one that waits.
func (g *cutGuard) withhold(e wire.CatalogEntry) bool {
	name, ttl := entryName{e.Key, e.ID}, time.Duration(e.MissedTTLMS)*time.Millisecond
	delete(g.withheld, name)
	if l := g.withheld[entryName{id: catalog.IDOfKey(e.Key)}]; l != nil && e.Record != nil && e.Key == catalog.ServicePrefix+l.ID {
		ttl = l.grace // on the shared node, the record notes the expiry of its lease
	}
	if !g.explains(ttl) || len(g.withheld) >= 2*catalog.MaxRecords {
		return false
	}
	if g.withheld == nil {
		g.withheld = make(map[entryName]*withheldEntry)
	}
	g.withheld[name] = &withheldEntry{e, min(ttl, maxGrace), time.Now()}
	notify.Wake(g.added)
	return true
}

// due returns the changes that have waited long enough, oldest first.
func (g *cutGuard) due() (due []wire.CatalogEntry) {
	now := time.Now()
	_, cut := g.lastCut()
	for _, w := range g.withheld {
		if now.Sub(cut) >= w.grace || now.Sub(w.since) >= 2*w.grace {
			due = append(due, w.CatalogEntry)
		}
	}
	// slices.SortFunc would compile a copy of the sort for this one type.
	sort.Slice(due, func(i, j int) bool { return due[i].Revision < due[j].Revision })
	return due
}

// releaseWithheld applies withheld changes when they are due, until ctx ends.
func (m *mirror) releaseWithheld(ctx context.Context, link Link) {
	for g := &m.guard; backoff.Sleep(ctx, releaseEvery); {
		var waiting, due bool
		m.read(func() {
			if waiting = len(g.withheld) > 0; waiting {
				due = len(g.due()) > 0
			} else {
				g.withheld = nil // a map never shrinks
			}
		})
		switch {
		case !waiting:
			select {
			case <-g.added:
			case <-ctx.Done():
			}
		case !due:
		case link.CatchUp(ctx, false) != nil: // the next cut has begun
			m.read(func() {
				for _, w := range g.withheld {
					w.since = time.Now()
				}
			})
		default:
			m.change(func() {
				for _, e := range g.due() {
					delete(g.withheld, entryName{e.Key, e.ID})
					m.putEntry(e)
				}
			})
		}
	}
}

// changesTo returns the changes that turn the mirror into a listing. A listing does not say why
// something is gone, so all that has gone with the lease of its holder counts as expired.
func (m *mirror) changesTo(listing []wire.CatalogEntry) []wire.CatalogEntry {
	var gone, leases, records []wire.CatalogEntry
	ttl, epochs := m.guard.ttl.Milliseconds(), make(map[entryName]uint64, len(listing))
	for _, e := range listing {
		if epochs[entryName{e.Key, e.ID}] = e.Epoch; e.Key != "" {
			records = append(records, e)
			continue
		}
		if e.Lease != nil && e.Lease.HeldReason != "" && !e.Lease.Draining {
			e.MissedTTLMS = ttl
		}
		leases = append(leases, e)
	}
	lost := func(holder string) bool {
		return m.leases[holder] != nil && m.leases[holder].Epoch != epochs[entryName{id: holder}]
	}
	note := func(name entryName, expired bool) {
		if _, listed := epochs[name]; !listed && expired {
			gone = append(gone, wire.CatalogEntry{Key: name.key, ID: name.id, MissedTTLMS: ttl})
		} else if !listed {
			gone = append(gone, wire.CatalogEntry{Key: name.key, ID: name.id})
		}
	}
	for key, r := range m.records {
		note(entryName{key: key}, r.ByAgent && lost(catalog.MachineID(r.OnNode)))
	}
	for id, l := range m.leases {
		_, hasRecord := epochs[entryName{key: catalog.ServicePrefix + id}]
		note(entryName{id: id}, !catalog.IsMarked(l) || hasRecord || lost(l.Spec.Parent.ID))
	}
	for id, in := range m.instances {
		if in.native {
			note(entryName{id: id}, true)
		}
	}
	return slices.Concat(gone, leases, records)
}
