package status

import (
	"maps"
	"runtime"
	"strings"
	"sync"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// contents has what a follower knows of one namespace at one moment. It does not change.
type contents struct {
	name  string
	inUse bool // it has more than records of the catalog

	services listing[*service]
	machines listing[*machine]
	jobs     listing[*listedJob]

	// Those that may have a check that fails or warns; see checks.go.
	suspectLeases, suspectRecords listing[suspect]

	tally       tally       // of the services, machines and jobs
	lone        wire.Counts // the instances without a service
	rooms       int         // that are occupied
	hasMachines bool        // it has or had an agent

	ranking func() *ranking // of the services
}

func (c *contents) listedAs() string { return c.name }

func emptyContents(name string) *contents {
	return &contents{name: name, tally: tally{}, ranking: func() *ranking { return new(ranking) }}
}

// thingsOf returns the things of a kind, or nil for a kind that requests read from the replica.
func (c *contents) thingsOf(kind string) thingList {
	switch kind {
	case thing.Service:
		return thingsIn[*service]{c.name, c.services}
	case thing.Machine:
		return thingsIn[*machine]{c.name, c.machines}
	case thing.Job:
		return thingsIn[*listedJob]{c.name, c.jobs}
	}
	return nil
}

// publish reads the stale things again, and replaces the roster's contents.
func (n *roster) publish() {
	stale := map[string][]string{} // by kind
	for k := range n.stale {
		stale[k.kind] = append(stale[k.kind], k.name)
	}
	n.stale = map[key]struct{}{} // clear would keep the memory of a burst
	n.changed = false

	next := *n.contents
	next.tally = maps.Clone(next.tally)
	next.services = revise(&next, next.services, editsOf(n, n.withNamesakes(stale[thing.Service]), n.listService))
	next.machines = revise(&next, next.machines, editsOf(n, stale[thing.Machine], n.readMachine))
	next.jobs = revise(&next, next.jobs, editsOf(n, stale[thing.Job], n.readJob))
	next.suspectLeases = next.suspectLeases.with(editsOf(n, stale[suspectLease], n.readSuspectLease))
	next.suspectRecords = next.suspectRecords.with(editsOf(n, stale[suspectRecord], n.readSuspectRecord))
	n.readRooms(stale[thing.Room])

	next.lone = n.lone
	next.rooms = len(n.rooms)
	next.hasMachines = n.hasMachines
	next.inUse = n.isInUse(&next)
	if services := next.services; len(stale[thing.Service]) > 0 {
		next.ranking = sync.OnceValue(func() *ranking { return rank(services) })
	}
	n.contents = &next
}

// editsOf reads the entries of some names. read returns false for a name that is not listed.
func editsOf[T named](n *roster, names []string, read func(name string) (T, bool)) []edit[T] {
	edits := make([]edit[T], len(names))
	for i, name := range names {
		name = strings.Clone(name) // it shares the memory of an event
		entry, listed := read(name)
		edits[i] = edit[T]{name: name, entry: entry, listed: listed}

		if i%yieldEvery == yieldEvery-1 {
			runtime.Gosched() // renewals go first
		}
	}

	n.replay.work += len(names)
	return edits
}

// yieldEvery is how many things are read before other goroutines get their turn.
const yieldEvery = 16

// revise returns a listing after some edits, and brings the tally of the contents up to date.
func revise[T listedThing](c *contents, l listing[T], edits []edit[T]) listing[T] {
	for _, e := range edits {
		if old, found := l.find(e.name); found {
			c.tally.add(new(old.thing(c.name)), -1)
		}
		if e.listed {
			c.tally.add(new(e.entry.thing(c.name)), 1)
		}
	}
	return l.with(edits)
}
