package ledger

import (
	"cmp"
	"encoding/json"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/tables"
)

// View calls its argument with a locked replica.
type View func(func(r *registry.Replica, mono time.Duration))

// Snapshot has the records of all namespaces at one moment. Nothing in it may be changed.
type Snapshot struct {
	// Replicated is false until a leader has committed the cluster's first step.
	Replicated bool
	Cursor     Cursor

	Open  []*incident.Incident // the gravest first
	Ended []*incident.Incident // the latest end first; one without the stamp Ended was only just dismissed

	Expectations []wire.Expectation         // by namespace and subject
	Silences     []wire.Silence             // by namespace and name; some may be over, or planned: see package calendar
	Startups     []Startup                  // by namespace and id; some may have expired
	Phases       []*incident.PhaseLog       // by namespace and name
	Receivers    map[string]json.RawMessage // see SetReceiver

	// Records has the open incidents as they are stored: with hidden ones, and those that were only just dismissed.
	Records []*incident.Incident

	mark       history.Mark
	rawCursor  string
	roster     json.RawMessage // see SetRoster
	coverage   entry[coverage]
	dismissals map[uint64]entry[dismissal]
	history    []entry[*incident.Incident] // the latest end first
	silences   []entry[wire.Silence]
	startups   []entry[Startup]
}

// NewSnapshot returns a snapshot of records that are not replicated. It keeps as many ended ones as
// the history would.
func NewSnapshot(records []*incident.Incident, retention time.Duration, now wire.Time) *Snapshot {
	s := new(Snapshot)
	for _, in := range records {
		if in.IsOpen() {
			s.Records = append(s.Records, in)
		} else {
			s.history = append(s.history, entry[*incident.Incident]{value: in})
		}
	}
	sorting.Func(s.history, func(a, b entry[*incident.Incident]) int { return compareEnds(a.value, b.value) })
	beyond := map[*incident.Incident]bool{}
	for _, e := range excess(s.history, retention, AmpleSpace, now) {
		beyond[e.value] = true
	}
	s.history = slices.DeleteFunc(s.history, func(e entry[*incident.Incident]) bool { return beyond[e.value] })
	s.arrange()
	return s
}

// Continues reports whether the replica was not replaced since an earlier snapshot. A restore replaces
// it, and takes steps and ids back.
func (s *Snapshot) Continues(earlier *Snapshot) bool { return s.mark.SameReplica(earlier.mark) }

// DismissalOf returns the dismissal that ends one of Records, if there is one.
func (s *Snapshot) DismissalOf(in *incident.Incident) (wire.Dismissal, bool) {
	d, ok := s.dismissals[in.ID]
	return d.value.Dismissal, ok && in.Memo.Count <= d.value.Failures
}

// arrange fills Open and Ended.
func (s *Snapshot) arrange() {
	s.Open, s.Ended = nil, make([]*incident.Incident, 0, len(s.history)+len(s.dismissals))
	for _, in := range s.Records {
		d, dismissed := s.DismissalOf(in)
		switch {
		case in.Hidden:
		case dismissed:
			in = in.Clone()
			in.Outcome, in.EndedAt, in.Dismissal = wire.OutcomeDismissed, max(in.Since, d.At), &d
			s.Ended = append(s.Ended, in)
		default:
			s.Open = append(s.Open, in)
		}
	}
	sorting.Func(s.Open, incident.CompareGravity)
	for _, e := range s.history {
		s.Ended = append(s.Ended, e.value)
	}
}

// entry is a record with its decoded value.
type entry[T any] struct {
	record
	value T
}

// table decodes each record of a table once.
type table[T any] struct {
	version uint64
	entries []entry[T] // never changed, only replaced
	raw     []record   // read, and not yet decoded
	changed bool
}

func (t *table[T]) read(r *registry.Replica, number uint8) {
	known := t.version
	t.version, t.raw = r.Tables().ListIfChanged(number, known)
	t.changed = t.version != known
}

// decode reports whether the table has changed. It skips a record that it cannot decode.
func (t *table[T]) decode(compare func(a, b entry[T]) int) bool {
	if !t.changed {
		return false
	}
	old := make(map[tables.Key]*entry[T], len(t.entries))
	for i := range t.entries {
		old[t.entries[i].Key] = &t.entries[i]
	}
	entries := make([]entry[T], 0, len(t.raw))
	for _, r := range t.raw {
		if e := old[r.Key]; e != nil && e.Value == r.Value {
			entries = append(entries, *e)
		} else if e := (entry[T]{record: r}); r.Value != "null" && json.Unmarshal([]byte(r.Value), &e.value) == nil {
			entries = append(entries, e)
			runtime.Gosched() // renewals go first
		}
	}
	sorting.Func(entries, compare)
	t.entries, t.raw = entries, nil
	return true
}

func (t *table[T]) values() []T {
	values := make([]T, len(t.entries))
	for i := range t.entries {
		values[i] = t.entries[i].value
	}
	return values
}

func byKey[T any](a, b entry[T]) int {
	return cmp.Or(cmp.Compare(a.NS, b.NS), cmp.Compare(a.Name, b.Name))
}

// Reader makes snapshots of a replica. It is safe for concurrent use.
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
}

// NewReader returns a reader of a replica.
func NewReader(view View) *Reader {
	return &Reader{tables: &decodedTables{view: view, last: new(Snapshot)}}
}

// Read returns the current records. It returns the same snapshot, and a snapshot has the same
// slices, for as long as their records are the same.
func (d *Reader) Read() *Snapshot {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.tables.snapshot()
}

func (d *decodedTables) snapshot() *Snapshot {
	var mark history.Mark
	d.view(func(r *registry.Replica, _ time.Duration) {
		mark = r.History().Mark()
		d.cursor.read(r, tables.Cursor)
		d.open.read(r, tables.OpenIncidents)
		d.history.read(r, tables.History)
		d.dismissals.read(r, tables.Dismissals)
		d.expectations.read(r, tables.Expectations)
		d.silences.read(r, tables.Silences)
		d.startups.read(r, tables.Startups)
		d.receivers.read(r, tables.Receivers)
		d.coverage.read(r, tables.Coverage)
		d.phases.read(r, tables.Phases)
	})
	if d.cursor.changed || d.open.changed || d.history.changed || d.dismissals.changed || d.coverage.changed || d.phases.changed ||
		d.expectations.changed || d.silences.changed || d.startups.changed || d.receivers.changed || !mark.SameReplica(d.last.mark) {
		d.last = d.update(*d.last)
		d.last.mark = mark
	}
	return d.last
}

func (d *decodedTables) update(s Snapshot) *Snapshot {
	if d.cursor.decode(byKey) {
		s.Replicated, s.Cursor, s.rawCursor = false, Cursor{}, ""
		for _, e := range d.cursor.entries {
			s.Replicated, s.Cursor, s.rawCursor = true, e.value, e.Value
		}
	}
	if d.open.decode(byKey) {
		s.Records = d.open.values()
	}
	if d.history.decode(func(a, b entry[*incident.Incident]) int { return compareEnds(a.value, b.value) }) {
		s.history = d.history.entries
	}
	if d.dismissals.decode(byKey) {
		s.dismissals = map[uint64]entry[dismissal]{}
		for _, e := range d.dismissals.entries {
			id, _ := strconv.ParseUint(e.Name, 10, 64) // Dismiss has written it
			s.dismissals[id] = e
		}
	}
	if d.open.changed || d.history.changed || d.dismissals.changed {
		s.arrange()
	}
	if d.expectations.decode(byKey) {
		s.Expectations = d.expectations.values()
	}
	if d.silences.decode(byKey) {
		s.Silences, s.silences = d.silences.values(), d.silences.entries
	}
	if d.startups.decode(byKey) {
		s.Startups, s.startups = d.startups.values(), d.startups.entries
	}
	if d.phases.decode(byKey) {
		s.Phases = d.phases.values()
	}
	if d.coverage.decode(byKey) {
		if s.coverage = (entry[coverage]{}); len(d.coverage.entries) > 0 {
			s.coverage = d.coverage.entries[0]
		}
	}
	if d.receivers.decode(byKey) {
		s.Receivers = map[string]json.RawMessage{}
		for _, e := range d.receivers.entries {
			s.Receivers[e.Name] = e.value
		}
		s.roster = s.Receivers[rosterName]
		delete(s.Receivers, rosterName)
	}
	return &s
}
