package status

import (
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
)

const (
	// stepSize is how many names are read under one lock.
	stepSize = 512
	// maxSteps limits the work for one page, which may therefore be short.
	maxSteps = 200
)

// reader reads the things of one kind from the replica.
type reader struct {
	// keys returns the next names after one, in order. More may follow after next, unless that is "".
	keys func(r *registry.Replica, ns, after string, q *Query) (keys []string, next string)
	find func(r *registry.Replica, ns, name string) (wire.Thing, bool)
}

var readers = map[string]reader{
	thing.Machine:  {find: findMachine},
	thing.Instance: {loneKeys, findInstance},
	thing.Lock:     {lockKeys, findLock},
	thing.Device:   {ownerKeys(true), findOwner(thing.Device)},
	thing.Room:     {roomKeys, findRoom},
	thing.Person:   {ownerKeys(false), findOwner(thing.Person)},
}

// Query selects things. All its conditions must be true.
type Query struct {
	Namespaces    []string // in order
	Kinds, States []string // none for all
	Trouble       bool
	Name          string // see Snapshot.Named
	Text          string // a part of the name, in lower case
	Service       string // the things that belong to it
	Waiting       bool   // the people and devices for whose owner a message waits
	Caller        Caller

	After string // the position that the last page has returned
	Limit int
}

func (q *Query) wantsKind(kind string) bool {
	if q.Waiting && (kind != thing.Person && kind != thing.Device || !q.Caller.CountsAllMail()) {
		return false
	}
	return len(q.Kinds) == 0 || slices.Contains(q.Kinds, kind)
}

func (q *Query) wantsState(state string) bool {
	return len(q.States) == 0 || slices.Contains(q.States, state)
}

func (q *Query) wantsName(name string) bool {
	return q.Text == "" || strings.Contains(strings.ToLower(name), q.Text)
}

func (q *Query) wants(t *wire.Thing) bool {
	return q.wantsKind(t.Kind) && q.wantsState(t.State) && q.wantsName(t.Name) && (!q.Trouble || t.Severity != "") &&
		(q.Service == "" || t.Service == q.Service)
}

func (q *Query) wantsOwner(r *registry.Replica, ns, name string) bool {
	return !q.Waiting || r.Mail().Waiting(ns, name) > 0
}

// Covered returns the namespaces that a caller may read, in order.
func (s *Snapshot) Covered(who Caller) []string {
	return slices.DeleteFunc(slices.Clone(s.names()), func(ns string) bool { return !who.CoversNamespace(ns) })
}

// page is an unfinished page. Its position is a number within the things that come first, and then the kind, the
// namespace and the name of the last thing that was looked at.
type page struct {
	*Query
	things []wire.Thing
	next   string // set when the page has ended before the list
	steps  int
}

const separator = "\n" // no name has it

// List returns a page of things, and the position of the next page, or "".
func (s *Snapshot) List(q *Query) (things []wire.Thing, next string) {
	p := &page{Query: q, things: []wire.Thing{}}
	from := strings.SplitN(q.After, separator, 3)

	if len(from) < 3 {
		offset, _ := strconv.Atoi(q.After)
		p.addFirst(s.first(q), max(0, offset))
		from = []string{"", "", ""}
	}
	if q.Name == "" && !q.Trouble {
		s.addRest(p, from[0], from[1], from[2])
	}

	s.countMail(p.things, q.Caller)
	s.locate(p.things)
	s.redact(p.things, q.Caller)
	return p.things, p.next
}

// first returns the things with a name, or else those that are noted.
func (s *Snapshot) first(q *Query) (things []*wire.Thing) {
	for _, ns := range q.Namespaces {
		if q.Name == "" {
			things = append(things, s.namespace(ns).noted...)
			continue
		}
		for _, t := range s.Named(ns, q.Name) {
			things = append(things, &t)
		}
	}

	if q.Waiting {
		s.view(func(r *registry.Replica, _ time.Duration) {
			things = slices.DeleteFunc(things, func(t *wire.Thing) bool { return !q.wantsOwner(r, t.NS, t.Name) })
		})
	}

	slices.SortStableFunc(things, compareGravity)
	return things
}

func (p *page) addFirst(things []*wire.Thing, offset int) {
	for i := offset; i < len(things) && p.next == ""; i++ {
		switch {
		case !p.wants(things[i]):
		case len(p.things) == p.Limit:
			p.next = strconv.Itoa(i)
		default:
			p.things = append(p.things, *things[i])
		}
	}
}

// addRest adds the things that are not noted, from a position on.
func (s *Snapshot) addRest(p *page, fromKind, fromNS, after string) {
	for _, kind := range thing.Kinds[max(0, slices.Index(thing.Kinds, fromKind)):] {
		for _, ns := range p.Namespaces {
			switch {
			case p.next != "":
				return
			case !p.wantsKind(kind), kind == fromKind && ns < fromNS:
			case kind == fromKind && ns == fromNS:
				s.namespace(ns).addKind(p, kind, after)
			default:
				s.namespace(ns).addKind(p, kind, "")
			}
		}
	}
}

// addKind adds the things of one kind whose names come after one.
func (n *namespace) addKind(p *page, kind, after string) {
	end := func() { p.next = kind + separator + n.name + separator + after }
	add := func(name string, t *wire.Thing) {
		switch {
		case n.byKey[key{kind, name}] != nil || !p.wants(t):
		case len(p.things) == p.Limit:
			end()
		default:
			p.things = append(p.things, *t)
		}
		after = name
	}

	if things := n.thingsOf(kind); things != nil {
		for t := range things.after(after) {
			add(t.Name, t)
			if p.next != "" {
				return
			}
		}
	}

	read := readers[kind]
	if read.keys == nil || kind == thing.Instance && n.lone == (wire.Counts{}) {
		return
	}

	for more := true; more && p.next == ""; runtime.Gosched() { // renewals go first
		if p.steps == maxSteps {
			end()
			return
		}

		n.read(func(r *registry.Replica) {
			names, next := read.keys(r, n.name, after, p.Query)
			for _, name := range names {
				if p.next != "" || !p.wantsOwner(r, n.name, name) || kind != thing.Lock && !p.wantsName(name) { // the key of a lock is not its name
					continue
				}
				if t, found := read.find(r, n.name, name); found {
					add(name, &t)
				}
			}
			if after, more = next, next != ""; more {
				p.steps++
			}
		})
	}
}
