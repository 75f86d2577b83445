package ledger

import (
	"maps"
	"math"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

// The limits of the history. The oldest warnings give way, and then the oldest of the others.
const (
	DefaultRetention = 90 * 24 * time.Hour

	MaxHistory           = 20_000
	MaxHistoryPerNS      = 5_000
	MaxHistoryBytes      = 32 << 20
	MaxHistoryBytesPerNS = 8 << 20
	// ReservedHistory is how many incidents a namespace keeps even when others have used up the history.
	// All such incidents together take at most as much again.
	ReservedHistory = 20
)

// maxPruned limits the records that one command deletes.
const maxPruned = 1000

type usage struct{ count, bytes int }

// recentHistory is for how long an ended warning ranks with the critical incidents, so that receivers hear of its end.
const recentHistory = 24 * time.Hour

// AmpleSpace is a footprint that does not limit the history.
var AmpleSpace = core.Footprint{Disk: math.MaxUint64, Memory: math.MaxUint64}

// excess returns the entries of a history, the latest end first, that are beyond its limits.
func excess(history []*entry[*incident.Incident], retention time.Duration, space core.Footprint, now wire.Time) (beyond []*entry[*incident.Incident]) {
	limit := historyLimit{oldest: now - wire.Time(retention.Milliseconds()), space: space, perNS: map[string]usage{}}
	for _, first := range [...]bool{true, false} {
		for _, e := range history {
			keeps := e.value.Severity() == wire.SeverityCritical || e.value.EndedAt > now-wire.Time(recentHistory.Milliseconds())
			if keeps == first && limit.exceeds(e) {
				beyond = append(beyond, e)
			}
		}
	}
	return beyond
}

// historyLimit counts the entries that stay.
type historyLimit struct {
	oldest wire.Time
	space  core.Footprint
	all    usage
	perNS  map[string]usage
}

func (h *historyLimit) exceeds(e *entry[*incident.Incident]) bool {
	ns, size := h.perNS[e.value.NS], len(e.Value)
	share := 1
	if ns.count < ReservedHistory {
		share = 2
	}
	if e.value.EndedAt < h.oldest || ns.count >= MaxHistoryPerNS || ns.bytes+size > MaxHistoryBytesPerNS ||
		h.all.count >= share*MaxHistory || h.all.bytes+size > share*MaxHistoryBytes {
		return true
	}
	if all := registry.TableFootprint(h.all.count+1, h.all.bytes+size); all.Disk > h.space.Disk || all.Memory > h.space.Memory {
		return true
	}
	h.all, h.perNS[e.value.NS] = usage{h.all.count + 1, h.all.bytes + size}, usage{ns.count + 1, ns.bytes + size}
	return false
}

// historySize sums up a history, so that one within its limits need not be read. It never changes.
type historySize struct {
	all       usage
	perNS     map[string]usage
	oldestEnd wire.Time
}

// after returns the size after a change, which has resulted in history.
func (h historySize) after(d delta[*incident.Incident], history []*entry[*incident.Incident]) historySize {
	added := d.added
	if len(d.removed) > 0 { // the oldest may be gone
		h, added = historySize{}, history
	}

	perNS := make(map[string]usage, len(h.perNS))
	maps.Copy(perNS, h.perNS)
	h.perNS = perNS

	for _, e := range added {
		if h.all.count == 0 || e.value.EndedAt < h.oldestEnd {
			h.oldestEnd = e.value.EndedAt
		}
		h.all = h.all.with(e)
		h.perNS[e.value.NS] = h.perNS[e.value.NS].with(e)
	}
	return h
}

// fits reports whether the history is certain to have no excess.
func (h historySize) fits(retention time.Duration, space core.Footprint, now wire.Time) bool {
	for _, ns := range h.perNS {
		if ns.count > MaxHistoryPerNS || ns.bytes > MaxHistoryBytesPerNS {
			return false
		}
	}

	footprint := registry.TableFootprint(h.all.count, h.all.bytes)
	if footprint.Disk > space.Disk || footprint.Memory > space.Memory {
		return false
	}
	if h.all.count > MaxHistory || h.all.bytes > MaxHistoryBytes {
		return false
	}
	return h.oldestEnd >= now-wire.Time(retention.Milliseconds())
}

// Prune returns a command that deletes what is no longer needed, or nil: history beyond its limits or its space,
// silences and startups that are over, and dismissals that the leader has carried out.
func (s *Snapshot) Prune(retention time.Duration, space core.Footprint, now wire.Time) *registry.WriteIncidents {
	c := new(registry.WriteIncidents)
	var beyond []*entry[*incident.Incident]
	if !s.historySize.fits(retention, space, now) {
		beyond = excess(s.history, retention, space, now)
	}
	beyond = beyond[:min(len(beyond), maxPruned)]
	for _, e := range beyond {
		c.Records = append(c.Records, record{Key: e.Key})
	}
	s.notePruned(c, beyond, now)
	for _, e := range s.silences {
		if e.value.Until <= now && e.value.Schedule == "" && len(c.Records) < maxPruned { // unless somebody has just extended it
			c.If, c.Records = append(c.If, e.record), append(c.Records, record{Key: e.Key})
		}
	}
	for _, e := range s.startups {
		if e.value.Expires <= s.Cursor.Now && len(c.Records) < maxPruned { // likewise
			c.If, c.Records = append(c.If, e.record), append(c.Records, record{Key: e.Key})
		}
	}
	pending := map[uint64]bool{}
	for _, in := range s.Records {
		_, pending[in.ID] = s.DismissalOf(in)
	}
	for id, e := range s.dismissals {
		if !pending[id] && len(c.Records) < maxPruned { // unless somebody has just repeated it
			c.If, c.Records = append(c.If, e.record), append(c.Records, record{Key: e.Key})
		}
	}
	if len(c.Records) == 0 {
		return nil
	}
	return c
}
