package ledger

import (
	"cmp"
	"slices"
	"sort"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/spans"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/tables"
)

// The limits of the lifetimes.
const (
	MaxLifetimes      = 30_000
	MaxLifetimesPerNS = 10_000
	// MaxStops limits Lifetime.Stops.
	MaxStops = 100

	// minStopMS is the shortest stop that is stored. A restart within it counts as available.
	minStopMS = 30_000
	// crowdedKeepMS is how long the lifetime of a thing that is gone is kept when the table is nearly full.
	crowdedKeepMS = 24 * 60 * 60_000
)

// Lifetime says since when a service, a machine or a job exists, and when it was stopped. Leases and events cannot
// say that for long, and a healthy thing has no incidents. Its JSON is stored.
type Lifetime struct {
	NS      string       `json:"ns"`
	Subject wire.Subject `json:"subject"` // a watched service has the name of its watchers' service

	Since  wire.Time `json:"since"`
	GoneAt wire.Time `json:"gone_at,omitempty"` // 0 while it has a lease

	// Stopped says that the time since GoneAt is a stop; see Sighting.Stopped.
	Stopped   bool         `json:"stopped,omitempty"`
	Stops     []spans.Span `json:"stops,omitempty"`     // the earlier ones, oldest first
	Forgotten wire.Time    `json:"forgotten,omitempty"` // stops up to this time may be missing
}

// AllStops returns the earlier stops and the present one.
func (l *Lifetime) AllStops() []spans.Span {
	if !l.Stopped {
		return l.Stops
	}
	return append(slices.Clip(l.Stops), spans.Span{From: int64(l.GoneAt), To: incident.Ongoing})
}

// Sighting is the present state of a service, a machine or a job.
type Sighting struct {
	NS      string
	Subject wire.Subject

	First wire.Time // the earliest time at which the leader knows that it existed
	At    wire.Time // when it got its lease, or else lost it
	Gone  bool

	// Stopped says that no incident or phase will account for the time in which it is gone. A machine or a job has
	// then left cleanly. A service has no room for its phases.
	Stopped bool
}

// after returns the lifetime after a sighting, and whether it has changed. It ignores what it already knows.
func (l Lifetime) after(seen *Sighting) (_ Lifetime, changed bool) {
	wasGone := l.GoneAt != 0
	switch {
	case !wasGone && !seen.Gone:
		return l, false
	case wasGone && seen.Gone && seen.At <= l.GoneAt:
		return l, false
	}

	if l.Stopped && seen.At >= l.GoneAt+minStopMS {
		l.Stops = spans.Merge(append(slices.Clone(l.Stops), spans.Span{From: int64(l.GoneAt), To: int64(seen.At)}))
		l.Stops = spans.Clip(l.Stops, int64(seen.At)-incident.HistoryMS, incident.Ongoing)
	}
	if len(l.Stops) > MaxStops {
		l.Forgotten = wire.Time(l.Stops[0].To)
		l.Stops = l.Stops[1:]
	}

	l.GoneAt, l.Stopped = 0, false
	if seen.Gone {
		l.GoneAt, l.Stopped = seen.At, seen.Stopped
	}
	return l, true
}

func lifetimeName(about wire.Subject) string { return about.Kind + "/" + about.Name }

// searchLifetimes returns the index of the first record at or after a key.
func (s *Snapshot) searchLifetimes(ns, name string) (i int, found bool) {
	return slices.BinarySearchFunc(s.lifetimes, name, func(e *entry[*Lifetime], name string) int {
		return cmp.Or(cmp.Compare(e.NS, ns), cmp.Compare(e.Name, name))
	})
}

func (s *Snapshot) countLifetimes(ns string) int {
	first, _ := s.searchLifetimes(ns, "")
	end, _ := s.searchLifetimes(ns+"\x00", "")
	return end - first
}

// LifetimeOf returns the lifetime of a thing, or nil.
func (s *Snapshot) LifetimeOf(ns string, about wire.Subject) *Lifetime {
	if i, found := s.searchLifetimes(ns, lifetimeName(about)); found {
		return s.Lifetimes[i]
	}
	return nil
}

// HasRoomForPhases reports whether a subject has a log of phases, or can get one when it is retired.
func (s *Snapshot) HasRoomForPhases(ns string, about wire.Subject) bool {
	first := sort.Search(len(s.Phases), func(i int) bool { return s.Phases[i].NS >= ns })
	end := sort.Search(len(s.Phases), func(i int) bool { return s.Phases[i].NS > ns })

	isFull := end-first >= incident.DefaultMaxOpenPer || len(s.Phases) >= incident.DefaultMaxOpen
	return !isFull || s.PhasesOf(ns, about, "") != nil
}

// RecordSightings returns the command that brings the lifetimes up to date, or nil. The list has each thing
// once. Things beyond the limits get no lifetime.
func (s *Snapshot) RecordSightings(list []Sighting) *registry.WriteIncidents {
	c := new(registry.WriteIncidents)
	added, addedPerNS := 0, map[string]int{}

	for i := range list {
		seen := &list[i]
		old := record{Key: tables.Key{Table: tables.Lifetimes, NS: seen.NS, Name: lifetimeName(seen.Subject)}}
		l := Lifetime{NS: seen.NS, Subject: seen.Subject, Since: seen.First}

		at, exists := s.searchLifetimes(old.NS, old.Name)
		switch {
		case exists:
			old, l = s.lifetimes[at].record, *s.Lifetimes[at]
		case len(s.lifetimes)+added >= MaxLifetimes, s.countLifetimes(seen.NS)+addedPerNS[seen.NS] >= MaxLifetimesPerNS:
			continue
		default:
			added++
			addedPerNS[seen.NS]++
		}

		if l, changed := l.after(seen); changed || !exists {
			c.If = append(c.If, old)
			c.Records = append(c.Records, newRecord(tables.Lifetimes, old.NS, old.Name, l))
		}
	}

	if len(c.Records) == 0 {
		return nil
	}
	return c
}

// PruneLifetimes returns the command that deletes the lifetimes of things that have been gone for long, or nil.
// It spares those for which stays returns true.
func (s *Snapshot) PruneLifetimes(now wire.Time, stays func(*Lifetime) bool) *registry.WriteIncidents {
	c := new(registry.WriteIncidents)
	for _, e := range s.lifetimes {
		l := e.value
		if l.GoneAt == 0 || len(c.Records) == maxPruned {
			continue
		}

		keepMS := wire.Time(incident.HistoryMS)
		if len(s.lifetimes) >= MaxLifetimes*9/10 || s.countLifetimes(l.NS) >= MaxLifetimesPerNS*9/10 {
			keepMS = crowdedKeepMS
		}
		if l.GoneAt < now-keepMS && !stays(l) {
			c.If = append(c.If, e.record)
			c.Records = append(c.Records, record{Key: e.Key})
		}
	}

	if len(c.Records) == 0 {
		return nil
	}
	return c
}
