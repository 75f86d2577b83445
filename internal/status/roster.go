package status

import (
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// roster is a namespace of a replay.
type roster struct {
	name     string
	replay   *replay
	contents *contents // as published

	changed bool             // it is among the replay's changed rosters
	stale   map[key]struct{} // the names may share the memory of events

	services  map[string]*service             // without their incidents
	incidents map[string][]*incident.Incident // by service; see compareRelevance
	members   map[string]*int                 // by service: the devices and machines that are alive
	rooms     map[string]struct{}             // those that are occupied
	ended     map[key]uint64                  // the machines and jobs that only an end record knows, with its epoch

	lone        wire.Counts // the instances without a service
	hasMachines bool
	hasWatchers bool
	fullSince   wire.Time // 0 unless it has too many open incidents

	leases int     // of all kinds
	last   lastEnd // likewise
}

// lastEnd is the latest end among some leases.
type lastEnd struct {
	epoch uint64
	at    int64
}

// moment is the time of a change. It is not exact if the change is older than all kept events.
type moment struct {
	at    int64
	exact bool
}

func newRoster(r *replay, name string) *roster {
	return &roster{
		name:      name,
		replay:    r,
		contents:  emptyContents(name),
		stale:     map[key]struct{}{},
		services:  map[string]*service{},
		incidents: map[string][]*incident.Incident{},
		members:   map[string]*int{},
		rooms:     map[string]struct{}{},
		ended:     map[key]uint64{},
	}
}

// mark has a thing read again. The roster must be among the changed ones.
func (n *roster) mark(k key) { n.stale[k] = struct{}{} }

// isInUse reports whether the namespace has a lease, an end record or a thing, given its next contents.
func (n *roster) isInUse(c *contents) bool {
	return n.leases > 0 || n.last != lastEnd{} || len(c.services)+len(c.machines)+len(c.jobs) > 0
}

// isEmpty reports whether a published roster knows nothing that a new one would not.
func (n *roster) isEmpty() bool {
	if n.contents.inUse || n.fullSince != 0 {
		return false
	}
	return len(n.services)+len(n.incidents)+len(n.ended)+len(n.contents.suspectRecords) == 0
}

// apply takes the change of a lease.
func (n *roster) apply(ch *history.Change, when moment) {
	before, after := ch.Before.Kind(ch.ID), ch.After.Kind(ch.ID)
	n.count(ch.ID, &ch.Before, before, -1)
	n.count(ch.ID, &ch.After, after, 1)

	if ch.Cause != 0 {
		n.last = lastEnd{epoch: ch.Before.Epoch, at: when.at}
	}
	if ch.Before.Pinged || ch.After.Pinged || n.contents.jobs.has(ch.ID) { // any lease can displace a job
		n.mark(key{thing.Job, ch.ID})
	}

	ch = withoutWatchersTrouble(ch)

	var from, to *service
	if before.Serves(ch.Before.Service) {
		from = n.draft(ch.Before.Service)
	}
	if after.Serves(ch.After.Service) {
		to = n.draft(ch.After.Service)
	}

	if from != nil && from != to {
		from.end(ch, when.at)
		if ch.Died && ch.Revision > n.replay.countsAfter {
			from.countDeath(ch.Cause)
		}
		from.settle(when, n.replay.keptSince)
	}
	if to != nil {
		to.restate(ch, from == to, when.at)
		to.settle(when, n.replay.keptSince)
		n.forgetReplaced(ch)
	}
}

// count adds a lease to the things that are no services, or takes it away.
func (n *roster) count(id string, o *history.Outline, kind lease.Kind, more int) {
	if kind == 0 {
		return
	}

	n.leases += more
	if o.State == lease.Draining {
		n.mark(key{suspectLease, id})
	}

	isMember := kind == lease.Device || kind == lease.Machine
	if isMember && o.Service != "" && o.State == lease.Alive {
		n.countMember(o.Service, more)
	}

	if name := catalog.MachineName(id); name != "" { // a lease of another kind hides the machine's end record
		n.mark(key{thing.Machine, name})
	}

	switch {
	case kind == lease.Machine:
		n.hasMachines = true
	case kind == lease.Instance && o.Service == "":
		count(&n.lone, o.Traits, more)
	case o.Owned && o.Service != "":
		n.mark(key{thing.Room, o.Service})
	}
}

// applyRecord takes the change of a record of the namespace's catalog.
func (n *roster) applyRecord(recordKey string) {
	n.mark(key{suspectRecord, recordKey})
	if name, isNode := strings.CutPrefix(recordKey, catalog.NodePrefix); isNode { // it says whether the machine is in maintenance
		n.mark(keyOf(thing.Machine, name))
	}
}

// draft returns a service that may be changed, because no snapshot has it.
func (n *roster) draft(name string) *service {
	s := n.services[name]
	switch {
	case s == nil:
		s = &service{name: strings.Clone(name)}
	case s.draft:
		return s
	default:
		s = s.clone()
	}

	s.draft = true
	n.services[s.name] = s
	n.mark(key{thing.Service, s.name})
	return s
}
