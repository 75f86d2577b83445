package evaluator

import (
	"cmp"
	"iter"
	"runtime"
	"slices"
	"time"

	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// maxRestarts is how often a history snapshot may start over before it is taken in one view. That takes an
// event log so short that it turns over between two steps.
const maxRestarts = 3

// TakeSnapshot reads a replica in short steps.
func TakeSnapshot(view ledger.View) *history.Snapshot {
	var mark history.Mark
	view(func(r *registry.Replica, _ time.Duration) { mark = r.History().Mark() })
	c := history.NewSnapshot(mark)
	for done, restarts := false, 0; !done; runtime.Gosched() { // renewals go first
		view(func(r *registry.Replica, _ time.Duration) {
			var restarted bool
			if done, restarted = c.Step(r.History()); restarted {
				restarts++
			}
			for restarts >= maxRestarts && !done {
				done, _ = c.Step(r.History())
			}
		})
	}
	c.Finish()
	return c
}

// Past is a change, with the record that it was read from, if any.
type Past struct {
	history.Change
	ClusterMS int64
	event     history.KeptEvent
	ended     *lease.EndRecord
}

func (p *Past) readEvent(e history.KeptEvent) *Past {
	clusterMS, _ := e.Time()
	e.Read(&p.Change)
	p.ClusterMS, p.event, p.ended = int64(clusterMS), e, nil
	return p
}

// PastOf yields all changes that a history snapshot knows of, by revision. It infers those before the oldest
// event from leases and end records: an epoch is the revision of its grant. Each change is valid until the next.
func PastOf(c *history.Snapshot) iter.Seq[*Past] {
	return func(yield func(*Past) bool) {
		var p Past
		if !inferPast(c, yield) {
			return
		}
		for _, e := range c.Events {
			if !yield(p.readEvent(e)) {
				return
			}
		}
	}
}

// grant is the beginning of a lease or of an end record.
type grant struct {
	epoch uint64
	lease *history.BaseLease
	end   *history.KeptEnd
}

// read sets the id and After. A lease is taken to have begun as it was at the oldest event, and one that
// has ended as healthy.
func (g grant) read(c *history.Snapshot, ch *history.Change) {
	if g.lease == nil {
		var ended history.Change
		g.end.Read(&ended)
		ch.NS, ch.ID, ch.After = ended.NS, ended.ID, ended.Before
		ch.After.Critical = false
		return
	}
	name := c.Services[g.lease.Service]
	ch.NS, ch.ID, ch.After = name.NS, g.lease.ID, history.Outline{Traits: g.lease.Traits, Service: name.Service, GrantedAt: g.lease.GrantedAt}
}

func inferPast(c *history.Snapshot, yield func(*Past) bool) bool {
	ends := slices.Concat(c.Ends[:]...)
	slices.SortFunc(ends, func(a, b history.KeptEnd) int { return cmp.Compare(a.Revision, b.Revision) })
	grants := make([]grant, 0, len(c.Leases)+len(ends))
	for i := range c.Leases {
		grants = append(grants, grant{epoch: c.Leases[i].Epoch, lease: &c.Leases[i]})
	}
	for i := range ends {
		grants = append(grants, grant{epoch: ends[i].Epoch, end: &ends[i]})
	}
	slices.SortFunc(grants, func(a, b grant) int { return cmp.Compare(a.epoch, b.epoch) })

	var p Past
	// grantsBefore yields the grants before a record, none later than that record.
	grantsBefore := func(revision, clusterMS uint64, wall int64) bool {
		for ; len(grants) > 0 && grants[0].epoch < revision; grants = grants[1:] {
			p = Past{Change: history.Change{Revision: grants[0].epoch}}
			grants[0].read(c, &p.Change)
			p.At = min(p.After.GrantedAt, wall)
			if p.ClusterMS = int64(clusterMS) - (wall - p.At); !yield(&p) {
				return false
			}
		}
		return true
	}
	for _, e := range ends {
		clusterMS, wall := e.Time()
		if !grantsBefore(e.Revision, clusterMS, wall) {
			return false
		}
		p = Past{ClusterMS: int64(clusterMS), ended: e.EndRecord()}
		e.Read(&p.Change)
		if p.Before.Critical = false; len(grants) > 0 && grants[0].epoch == e.Revision { // a takeover
			grants[0].read(c, &p.Change)
			grants = grants[1:]
		}
		if !yield(&p) {
			return false
		}
	}

	baseMS, baseAt := c.ClusterMS, c.Wall
	if len(c.Events) > 0 {
		baseMS, baseAt = c.Events[0].Time()
	}
	if c.BaseAt != 0 && c.BaseAt < baseAt {
		baseMS, baseAt = baseMS-min(baseMS, uint64(baseAt-c.BaseAt)), c.BaseAt
	}
	return grantsBefore(c.Base+1, baseMS, baseAt)
}
