package ledger

import (
	"encoding/json"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/tables"
)

// Reader makes snapshots of a replica. It decodes and sorts only the records that have changed. It is safe for
// concurrent use.
type Reader struct {
	mu sync.Mutex // guards tables
	// An interface, so that importers do not compile each instance of table again.
	tables interface{ snapshot() *Snapshot }
}

// decodedTables has what a Reader has decoded so far.
type decodedTables struct {
	view          View
	last          *Snapshot
	cursor        table[Cursor]
	open, history table[*incident.Incident]
	dismissals    table[dismissal]
	expectations  table[wire.Expectation]
	silences      table[wire.Silence]
	startups      table[Startup]
	receivers     table[json.RawMessage]
	coverage      table[coverage]
	phases        table[*incident.PhaseLog]
	lifetimes     table[*Lifetime]
}

// NewReader returns a reader of a replica.
func NewReader(view View) *Reader {
	return &Reader{tables: &decodedTables{view: view, last: new(Snapshot)}}
}

// Read returns the current records. It returns the same snapshot, and a snapshot has the same
// slices and incidents, for as long as their records are the same.
func (d *Reader) Read() *Snapshot {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.tables.snapshot()
}

func (d *decodedTables) snapshot() *Snapshot {
	var mark history.Mark
	var written bool
	d.view(func(r *registry.Replica, _ time.Duration) {
		mark = r.History().Mark()
		written = d.read(r.Tables())
	})
	if !written { // all tables of another replica count as written
		return d.last
	}

	next := *d.last
	next.mark = mark
	changed := []bool{d.updateIncidents(&next), d.updateDeclarations(&next), d.updateBookkeeping(&next), !next.Continues(d.last)}
	if slices.Contains(changed, true) {
		d.last = &next
	}
	return d.last
}

// read reports whether any table was written.
func (d *decodedTables) read(r *tables.Reader) bool {
	written := []bool{
		d.cursor.read(r, tables.Cursor),
		d.open.read(r, tables.OpenIncidents),
		d.history.read(r, tables.History),
		d.dismissals.read(r, tables.Dismissals),
		d.expectations.read(r, tables.Expectations),
		d.silences.read(r, tables.Silences),
		d.startups.read(r, tables.Startups),
		d.receivers.read(r, tables.Receivers),
		d.coverage.read(r, tables.Coverage),
		d.phases.read(r, tables.Phases),
		d.lifetimes.read(r, tables.Lifetimes),
	}
	return slices.Contains(written, true)
}

func (d *decodedTables) updateIncidents(s *Snapshot) (changed bool) {
	open := d.open.decode(byKey)
	if open.any() {
		s.Records = valuesOf(d.open.entries)
	}

	ended := d.history.decode(byEnd)
	if ended.any() {
		s.history = d.history.entries
		s.historySize = s.historySize.after(ended, s.history)
		s.ended = splice(s.ended, valuesOf(ended.removed), valuesOf(ended.added), compareEnds)
	}

	dismissals := d.dismissals.decode(byKey)
	if dismissals.any() {
		s.dismissals = map[uint64]entry[dismissal]{}
		for _, e := range d.dismissals.entries {
			id, _ := strconv.ParseUint(e.Name, 10, 64) // Dismiss has written it
			s.dismissals[id] = *e
		}
	}

	switch {
	case !open.any() && !ended.any() && !dismissals.any():
		return false
	case dismissals.any() || len(s.dismissals) > 0: // the leader deletes them within seconds
		s.arrange()
	default:
		s.Open = splice(s.Open, visible(open.removed), visible(open.added), incident.CompareGravity)
		s.Ended = s.ended
	}
	return true
}

func visible(entries []*entry[*incident.Incident]) []*incident.Incident {
	return slices.DeleteFunc(valuesOf(entries), func(in *incident.Incident) bool { return in.Hidden })
}

func byEnd(a, b *entry[*incident.Incident]) int { return compareEnds(a.value, b.value) }

// updateDeclarations updates the records that clients write.
func (d *decodedTables) updateDeclarations(s *Snapshot) (changed bool) {
	if d.expectations.decode(byKey).any() {
		s.Expectations = valuesOf(d.expectations.entries)
		changed = true
	}

	if d.silences.decode(byKey).any() {
		s.silences = d.silences.entries
		s.Silences = valuesOf(s.silences)
		changed = true
	}

	if d.startups.decode(byKey).any() {
		s.startups = d.startups.entries
		s.Startups = valuesOf(s.startups)
		changed = true
	}
	return changed
}

// updateBookkeeping updates the leader's other records.
func (d *decodedTables) updateBookkeeping(s *Snapshot) (changed bool) {
	if d.cursor.decode(byKey).any() {
		cursor := d.cursor.only()
		s.Replicated = cursor.Value != ""
		s.Cursor, s.rawCursor = cursor.value, cursor.Value
		changed = true
	}

	if d.coverage.decode(byKey).any() {
		s.coverage = d.coverage.only()
		changed = true
	}

	if d.phases.decode(byKey).any() {
		s.Phases = valuesOf(d.phases.entries)
		changed = true
	}

	if d.lifetimes.decode(byKey).any() {
		s.lifetimes = d.lifetimes.entries
		s.Lifetimes = valuesOf(s.lifetimes)
		changed = true
	}

	if d.receivers.decode(byKey).any() {
		s.Receivers = map[string]json.RawMessage{}
		for _, e := range d.receivers.entries {
			s.Receivers[e.Name] = e.value
		}
		s.roster = s.Receivers[rosterName]
		delete(s.Receivers, rosterName)
		changed = true
	}
	return changed
}
