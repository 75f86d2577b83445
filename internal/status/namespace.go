package status

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
)

// key identifies a thing in its namespace. The name of a lock is its key, and that of a machine is in lower case.
type key struct{ kind, name string }

func keyOf(kind, name string) key {
	switch kind {
	case thing.Lock:
		return key{kind, lockname.Key(name)}
	case thing.Machine:
		return key{kind, strings.ToLower(name)}
	}
	return key{kind, name}
}

// keyOfIncident returns the key of the thing that an incident of the namespace is about.
func (c *contents) keyOfIncident(in *incident.Incident) key {
	ref := in.Thing()
	if in.Watched {
		return key{thing.Service, c.nameOfWatched(in.Subject.Name)}
	}
	return keyOf(ref.Kind, ref.Name)
}

// namespace has the contents of a namespace, with the open incidents and the notices laid over them. It does not change.
type namespace struct {
	*Snapshot
	*contents

	noted  []*wire.Thing // those in trouble or with a notice or a record, the gravest first
	byKey  map[key]*wire.Thing
	counts tally // without the kinds of countUnlisted

	calledOff map[uint64]bool // the open incidents of paused and retired jobs, by id

	briefs          []string // of the notices that the verdict mentions
	unlistedNotices int      // see maxUnlistedNotices

	// These are computed when a request first needs them.
	hosts    func() *incident.AgentHosts
	minimums func() map[string]int // the declared ones, by service
	unlisted func() tally          // see countUnlisted
}

func newNamespace(s *Snapshot, name string) *namespace {
	n := &namespace{
		Snapshot:  s,
		contents:  s.contentsOf(name),
		byKey:     map[key]*wire.Thing{},
		calledOff: map[uint64]bool{},
	}
	n.counts = maps.Clone(n.tally)
	n.hosts = sync.OnceValue(n.readHosts)
	n.minimums = sync.OnceValue(n.readMinimums)
	n.unlisted = sync.OnceValue(n.countUnlisted)

	n.noteRecords()
	n.noteOtherTrouble()
	n.noteChecks()
	n.noteSettled()

	slices.SortStableFunc(n.noted, compareGravity)
	return n
}

// noteRecords gives the subjects of incidents their states.
func (n *namespace) noteRecords() {
	records := n.records()[n.name]
	for _, in := range records {
		k := n.keyOfIncident(in)
		if n.byKey[k] != nil { // a job can have two incidents
			continue
		}

		t, found := n.findPlain(k)
		if t.State == thing.Paused || in.IsCalledOff() { // the incident of a paused or retired job stays open for a moment
			n.calledOff[in.ID] = true
			continue
		}

		if found && n.isCounted(&t) {
			n.counts.add(&t, -1)
		}
		n.note(k, withRecord(t, sinceShortageBegan(n.incidents, in)))
	}
	n.work.Add(int64(len(records)))

	for _, in := range records {
		machine, t := n.byKey[key{thing.Machine, in.DiedWith()}], n.byKey[n.keyOfIncident(in)]
		if machine != nil && machine.State == thing.Dead && machine.Incident != 0 && t != nil && t.Incident == in.ID {
			t.Cause = &machine.ThingRef
		}
	}
}

// noteOtherTrouble notes the things that are in trouble without an incident of their own.
func (n *namespace) noteOtherTrouble() {
	noteIfNew := func(t wire.Thing) {
		if k := (key{t.Kind, t.Name}); n.byKey[k] == nil {
			n.counts.add(&t, -1)
			n.note(k, t)
		}
	}

	if n.tally.hasTrouble(thing.Machine) {
		for _, m := range n.machines {
			if m.Severity != "" {
				noteIfNew(m.Thing)
			}
		}
	}
	if n.tally.hasTrouble(thing.Service) {
		for _, s := range n.services {
			if s.inTrouble() && !s.dismissed {
				noteIfNew(s.thing(n.name))
			}
		}
	}
	if n.tally.hasTrouble(thing.Job) {
		for _, j := range n.jobs {
			if j.severity != "" {
				noteIfNew(j.thing(n.name))
			}
		}
	}
}

func (n *namespace) note(k key, t wire.Thing) {
	n.noted, n.byKey[k] = append(n.noted, &t), &t
	n.counts.add(&t, 1)
}

// compareGravity puts silenced things after the others in trouble, then those with a notice, and then the rest. Among
// equals, a stable sort keeps the order of their incidents.
func compareGravity(a, b *wire.Thing) int {
	rank := func(t *wire.Thing) int {
		switch {
		case t.Notice != "":
			return 2
		case t.Severity == "":
			return 3
		case t.Silenced:
			return 1
		}
		return 0
	}
	return cmp.Compare(rank(a), rank(b))
}

// withRecord returns a thing, which may be zero, in the state that its incident or hidden record gives it.
func withRecord(t wire.Thing, in *incident.Incident) wire.Thing {
	ref, plain := in.Thing(), t
	if t.Name != "" && in.LockName == "" { // a live contender may know the name of an expected lock
		ref.Name = t.Name
	}
	t.NS, t.ThingRef, t.Reason, t.Cause = in.NS, ref, in.Reason(), nil
	t.Severity, t.Silenced, t.Incident = in.Severity(), in.Silenced, in.ID
	if in.Hidden {
		t.Severity, t.Silenced, t.Incident = "", false, 0
	}

	// The leases know when a thing went from bad to worse, or back. The incident knows when its trouble began.
	isBack := thing.IsBack(t.State)
	if t.Since = in.Since; t.State == plain.State || isBack {
		t.Since = max(t.Since, plain.Since)
	}
	if isBack {
		t.Since = cmp.Or(in.Comeback.At, t.Since)
	}

	switch t.Kind {
	case thing.Service:
		t.Count = in.Healthy
	case thing.Lock:
		t.ID = in.Subject.Name
		if isBack && plain.State == thing.Blocked { // its incident counts the waiters as healthy
			t.State, t.Reason = plain.State, plain.Reason
		}
	case thing.Machine:
		t.ID = incident.LeaseID(in.Subject)
		if t.State == thing.Missing && plain.Name == "" { // the host may be healthy
			t.Reason = adviseAgent(t.NS, t.Name)
			if in.Hidden { // say so before the grace period ends with an alert
				t.Notice = t.Reason
			}
		}
	case thing.Device:
		if plain.State == thing.Offline {
			t.Since = cmp.Or(plain.Since, t.Since) // when it was last seen
		}
	case thing.Job:
		if !isBack || isBadJobState(plain.State) {
			t.Since = in.Since
		}
		if isBadJobState(plain.State) { // its runs know more than the end of its lease
			t.State, t.Reason = plain.State, cmp.Or(plain.Reason, t.Reason)
		}
	}
	if t.Kind != thing.Service && t.Kind != thing.Machine {
		t.Service = cmp.Or(t.Service, in.Service)
	}
	return t
}

// find returns a thing, even if it is not listed.
func (n *namespace) find(k key) (wire.Thing, bool) {
	if t := n.byKey[k]; t != nil {
		return *t, true
	}
	return n.findPlain(k)
}

// findPlain is find without regard to the thing's own incident.
func (n *namespace) findPlain(k key) (t wire.Thing, found bool) {
	if t, listed := n.findListed(k); listed {
		return t, true
	}

	if read := readers[k.kind]; read.find != nil {
		n.read(func(r *registry.Replica) { t, found = read.find(r, n.name, k.name) })
	}
	return t, found
}

func (n *namespace) findListed(k key) (wire.Thing, bool) {
	if things := n.thingsOf(k.kind); things != nil {
		return things.find(k.name)
	}
	return wire.Thing{}, false
}

// isCounted reports whether a result of findPlain is among the things that are listed without an incident.
func (n *namespace) isCounted(t *wire.Thing) bool {
	if readers[t.Kind].keys != nil {
		return t.Kind != thing.Instance || isLone(t)
	}
	_, listed := n.findListed(key{t.Kind, t.Name})
	return listed
}
