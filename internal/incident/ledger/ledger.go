// Package ledger gives the replicated records about incidents their meaning: it decodes them into a
// [Snapshot], and builds the commands that write them. Values are JSON, so that a later version can
// add fields.
package ledger

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/tables"
)

// The limits of what people declare.
const (
	MaxExpectations      = 10_000
	MaxExpectationsPerNS = 2_000
	MaxSilences          = 10_000
	MaxSilencesPerNS     = 1_000
)

// Cursor says how far the leader has evaluated the events. It is written with every step.
type Cursor struct {
	incident.Progress
	Revision uint64 `json:"revision"`
	Now      int64  `json:"now"` // cluster time
	// StopsAfter is the revision after which a service stays expected when its last server is stopped. It is 0
	// below core.AlertRules, so the services that were stopped before the upgrade stay quiet.
	StopsAfter uint64 `json:"stops_after,omitempty"`
}

type record = tables.Record

func newRecord(table uint8, ns, name string, value any) record {
	r := record{Key: tables.Key{Table: table, NS: ns, Name: name}}
	if value != nil {
		var text strings.Builder
		encoder := json.NewEncoder(&text)
		encoder.SetEscapeHTML(false) // or else a client's tags could take six times their limit
		_ = encoder.Encode(value)    // never fails
		r.Value = strings.TrimSpace(text.String())
	}
	return r
}

func idName(id uint64) string { return strconv.FormatUint(id, 10) }

// expectationName returns the name of a record. The registry reads those of ids, to keep their end records.
func expectationName(s wire.Subject) string {
	if id := incident.LeaseID(s); id != "" {
		return wire.SubjectInstance + "/" + id
	}
	return s.Kind + "/" + s.Name
}

// JobKeys returns the keys of a job's record, of its expectation, and of the heartbeats of its runs.
func JobKeys(who core.Identity) (job, expectation, heartbeats tables.Key) {
	job = tables.Key{Table: tables.Jobs, NS: who.NS, Name: who.ID}
	expectation = tables.Key{Table: tables.Expectations, NS: who.NS, Name: expectationName(wire.Subject{Kind: wire.SubjectJob, Name: who.ID})}
	return job, expectation, tables.Key{Table: tables.RunHeartbeats, NS: who.NS, Name: who.ID}
}

// JobOf returns the id to which one of the JobKeys belongs. It returns false for any other key.
func JobOf(k tables.Key) (_ core.Identity, ok bool) {
	if k.Table == tables.Jobs || k.Table == tables.RunHeartbeats {
		return core.Identity{NS: k.NS, ID: k.Name}, true
	}

	id, ok := k.DeclaredID()
	return core.Identity{NS: k.NS, ID: id}, ok
}

// JobIDs returns the ids that have the record of a job, or an expectation. They are in no order, and may be repeated.
func JobIDs(view View) []core.Identity { return jobIDs(view, (*tables.Reader).List) }

// JobIDsIn is JobIDs for one namespace.
func JobIDsIn(view View, ns string) []core.Identity {
	return jobIDs(view, func(r *tables.Reader, table uint8) []record { return r.ListIn(table, ns) })
}

func jobIDs(view View, list func(r *tables.Reader, table uint8) []record) (ids []core.Identity) {
	for _, table := range [...]uint8{tables.Jobs, tables.Expectations} {
		var records []record
		view(func(r *registry.Replica, _ time.Duration) { records = list(r.Tables(), table) })

		for _, r := range records {
			if who, ok := JobOf(r.Key); ok {
				ids = append(ids, who)
			}
		}
	}
	return ids
}

// Declare returns the command that deletes some expectations of a namespace, and sets others.
func Declare(ns string, set []wire.Expectation, deleted []wire.Subject) *registry.WriteIncidents {
	c := &registry.WriteIncidents{Limit: MaxExpectations, LimitPerNS: MaxExpectationsPerNS}
	for _, s := range deleted {
		c.Records = append(c.Records, newRecord(tables.Expectations, ns, expectationName(s), nil))
	}
	for _, x := range set {
		x.NS = ns
		c.Records = append(c.Records, newRecord(tables.Expectations, ns, expectationName(x.Subject), x))
	}
	return c
}

// SilenceKey returns the same value for silences that replace each other.
func SilenceKey(s wire.Silence) tables.Key {
	if s.Match == wire.MatchAny && lockname.IsFreeText(s.Name) {
		s.Name = lockname.Key(s.Name)
	}

	name := s.Match + "/" + s.Name
	if s.Schedule != "" {
		name += "\nschedule " + s.Schedule
	} else if s.From != 0 {
		name += "\nfrom " + strconv.FormatInt(int64(s.From), 10)
	}
	if s.SparesCluster {
		name += "\nspares cluster"
	}
	return tables.Key{Table: tables.Silences, NS: s.NS, Name: name}
}

// HasSilence reports whether the snapshot has a silence with the same SilenceKey.
func (s *Snapshot) HasSilence(silence wire.Silence) bool {
	key := SilenceKey(silence)
	return slices.ContainsFunc(s.silences, func(e *entry[wire.Silence]) bool { return e.Key == key })
}

// Silence returns the command that sets a silence, and deletes others.
func Silence(s wire.Silence, deleted ...wire.Silence) *registry.WriteIncidents {
	c := &registry.WriteIncidents{Limit: MaxSilences, LimitPerNS: MaxSilencesPerNS}
	for _, old := range deleted {
		c.Records = append(c.Records, record{Key: SilenceKey(old)})
	}
	c.Records = append(c.Records, newRecord(tables.Silences, s.NS, SilenceKey(s).Name, s))
	return c
}

// Unsilence returns the command that deletes silences. Unless resumeAt is 0, a recurring one only loses the windows
// that begin before then. It is refused with Superseded if such a one has changed since the snapshot.
func (s *Snapshot) Unsilence(list []wire.Silence, resumeAt wire.Time) *registry.WriteIncidents {
	c := new(registry.WriteIncidents)
	for _, silence := range list {
		r := record{Key: SilenceKey(silence)}
		if i := slices.IndexFunc(s.silences, func(e *entry[wire.Silence]) bool { return e.Key == r.Key }); i >= 0 && silence.Schedule != "" && resumeAt != 0 {
			silence.From, silence.Until = resumeAt, resumeAt
			c.If, r = append(c.If, s.silences[i].record), newRecord(tables.Silences, r.NS, r.Name, silence)
		}
		c.Records = append(c.Records, r)
	}
	return c
}

// KeepDrain returns the command that keeps the drain of an id, or deletes it if d is nil. Drains have
// the limits of silences.
func KeepDrain(ns, id string, d *wire.Drain) *registry.WriteIncidents {
	if d == nil {
		return &registry.WriteIncidents{Records: []record{newRecord(tables.Drains, ns, id, nil)}}
	}
	return &registry.WriteIncidents{Records: []record{newRecord(tables.Drains, ns, id, d)}, Limit: MaxSilences, LimitPerNS: MaxSilencesPerNS}
}

// dismissal covers only the failures that its author could see.
type dismissal struct {
	wire.Dismissal
	Failures int `json:"failures"`
}

// Dismiss returns the command that asks the leader to end open incidents. A Snapshot has them as
// ended at once. An incident stays open if another failure comes first.
func Dismiss(d wire.Dismissal, open ...*incident.Incident) *registry.WriteIncidents {
	c := new(registry.WriteIncidents)
	for _, in := range open {
		c.Records = append(c.Records, newRecord(tables.Dismissals, "", idName(in.ID), dismissal{d, in.Memo.Count}))
	}
	return c
}

// SetReceiver returns the command that records the state of a receiver, or deletes it if state is nil.
// It is refused with Superseded if the state has changed since the snapshot.
func (s *Snapshot) SetReceiver(name string, state json.RawMessage) *registry.WriteIncidents {
	return setReceiver(name, s.Receivers[name], state)
}

func setReceiver(name string, old, state json.RawMessage) *registry.WriteIncidents {
	key := newRecord(tables.Receivers, "", name, nil).Key
	return &registry.WriteIncidents{If: []record{{Key: key, Value: string(old)}}, Records: []record{{Key: key, Value: string(state)}}}
}

// Commit returns the command that records a step after the snapshot. It is refused with Superseded if
// the cursor has changed since, so a former leader cannot write into the work of its successor.
func (s *Snapshot) Commit(r incident.Result, next Cursor) *registry.WriteIncidents {
	cursor := newRecord(tables.Cursor, "", "cursor", next)
	c := &registry.WriteIncidents{If: []record{{Key: cursor.Key, Value: s.rawCursor}}, Records: []record{cursor}}
	for _, in := range r.Changed {
		if in.IsOpen() {
			c.Records = append(c.Records, newRecord(tables.OpenIncidents, "", idName(in.ID), in))
		} else {
			c.Records = append(c.Records, newRecord(tables.OpenIncidents, "", idName(in.ID), nil), newRecord(tables.History, "", idName(in.ID), in))
		}
	}
	for _, id := range r.Dropped {
		c.Records = append(c.Records, newRecord(tables.OpenIncidents, "", idName(id), nil))
	}
	for _, log := range r.Logs {
		var value any // nil deletes the record
		if len(log.Phases) > 0 {
			value = log
		}
		c.Records = append(c.Records, newRecord(tables.Phases, log.NS, log.Name(), value))
	}
	return c
}

func compareEnds(a, b *incident.Incident) int {
	return cmp.Or(cmp.Compare(b.Ended, a.Ended), cmp.Compare(b.ID, a.ID))
}
