package watch

import (
	"errors"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// Filter selects the events of a subscription. An event matches if all conditions are true for
// its lease before the event or after it.
type Filter struct {
	NS       string // the namespace; "" does not match all
	Service  string // "" for any
	ID       string // "" for any
	Prefix   string // beginning of the id
	Tags     []string
	IDs      []string // the id is one of these; empty for any
	Owners   []string // the owner is one of these; empty for any. It excludes ID and IDs.
	View     View
	Statuses bool // ViewOwners also reports changes of status
	// Personal hides the leases that are not personal, also within the events of one that is. It has
	// no effect on ViewOwners. See lease.Lease.IsPersonal.
	Personal bool

	all bool // matches every event; the other fields are ignored
}

// View says what a watch reports about the leases that match its filter.
type View uint8

// The views.
const (
	// ViewLeases reports every event.
	ViewLeases View = iota
	// ViewOwners reports the events by which an owner of Filter.Owners comes online or goes
	// offline. It takes no other condition.
	ViewOwners
	// ViewCount reports the numbers of leases and owners of Filter.Service, or of the namespace.
	// They are read from the replica, so a Hub does not serve this view.
	ViewCount
	// ViewPeople reports the people of Filter.Service, each merged from their leases. A Hub serves
	// the events from which to merge them: those of ViewLeases, but without Raw.
	ViewPeople
)

// Everything returns a filter that matches all events of all namespaces, for a reader that
// serves many clients. Its events have Raw only if another subscription had them encoded.
func Everything() Filter { return Filter{all: true} }

// check returns an error if a hub cannot serve the filter.
func (f *Filter) check() error {
	switch {
	case f.View == ViewCount || f.View > ViewPeople:
		return errors.New("watch: a hub serves only ViewLeases, ViewOwners and ViewPeople")
	case len(f.Owners) > 0 && (f.ID != "" || len(f.IDs) > 0):
		return errors.New("watch: a filter names either ids or owners")
	case f.View == ViewOwners && (len(f.Owners) == 0 || f.Service != "" || f.Prefix != "" || len(f.Tags) > 0):
		return errors.New("watch: ViewOwners needs Owners, and takes no other condition")
	}
	return nil
}

// list returns the listed names of the filter and their kind, which is ofNothing without any.
func (f *Filter) list() (conditionKind, []string) {
	switch {
	case f.View == ViewOwners:
		return ofPresence, f.Owners
	case len(f.Owners) > 0:
		return ofOwner, f.Owners
	case len(f.IDs) > 0:
		return ofID, f.IDs
	}
	return ofNothing, nil
}

// withoutList returns a copy of the filter that lists no names. It shares no memory with f, whose
// strings may be parts of a large request.
func (f *Filter) withoutList() Filter {
	c := Filter{
		NS: strings.Clone(f.NS), Service: strings.Clone(f.Service), ID: strings.Clone(f.ID), Prefix: strings.Clone(f.Prefix),
		View: f.View, Statuses: f.Statuses, Personal: f.Personal, all: f.all,
	}
	for _, tag := range f.Tags {
		c.Tags = append(c.Tags, strings.Clone(tag))
	}
	return c
}

// Match tells whether an event matches the filter. leaves is true if the lease is still live,
// but does not match after the event.
func (f *Filter) Match(e *history.Event) (matches, leaves bool) {
	kind, names := f.list()
	v := f.judge(e, kind, func(name string) bool { return slices.Contains(names, name) })
	return v.matches, v.leaves
}

// BlockFilter returns a block filter that every matching event passes. Everything has none.
func (f *Filter) BlockFilter() *history.BlockFilter {
	in := history.Interest{NS: f.NS, Service: f.Service, Prefix: f.Prefix, Tags: f.Tags, IDs: f.IDs, Owners: f.Owners}
	if f.ID != "" {
		in.IDs = []string{f.ID}
	}
	return history.NewBlockFilter(in)
}

// verdict says what an event means for a filter. The fields are those of Event.
type verdict struct{ matches, leaves, online, offline bool }

// judge matches an event. It takes the filter's list from kind and listed, not from f.
func (f *Filter) judge(e *history.Event, kind conditionKind, listed func(name string) bool) (v verdict) {
	switch {
	case f.all:
		return verdict{matches: true}
	case e.NS != f.NS:
		return v
	case kind == ofPresence:
		came, went, changed := e.Followed()
		v.online, v.offline = (came || changed && f.Statuses) && listed(e.Lease.Spec.Owner), went && listed(e.Before.Spec.Owner)
		v.matches = v.online || v.offline
		return v
	case f.ID != "" && e.ID != f.ID, !strings.HasPrefix(e.ID, f.Prefix), kind == ofID && !listed(e.ID):
		return v
	}
	matches := func(l *lease.Lease) bool { return f.matchesLease(l) && (kind != ofOwner || listed(l.Spec.Owner)) }
	if matches(e.Lease) {
		return verdict{matches: true}
	}
	v.matches = matches(e.Before)
	v.leaves = v.matches && e.Lease != nil
	return v
}

// matchesLease checks the service, the tags and the kind of a lease, which may be nil.
func (f *Filter) matchesLease(l *lease.Lease) bool {
	if l == nil || f.Service != "" && l.Spec.Service != f.Service || f.hides(l) {
		return false
	}
	for _, tag := range f.Tags {
		if !slices.Contains(l.Spec.Tags, tag) {
			return false
		}
	}
	return true
}
