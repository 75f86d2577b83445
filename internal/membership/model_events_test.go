package membership

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/peer"
)

// event is a step of the model.
type event struct {
	what    string
	subject slot
}

// outlook is the part of a state from which the leader's view is made.
type outlook struct {
	config             uint16
	believed           [slots]health
	leader, lost       slot
	size               uint8
	seats              slotSet
	removed, growthDue bool
}

// decision is an Action in the model's terms.
type decision struct {
	verb    Verb
	subject slot
	size    uint8
	seats   slotSet
}

// decide returns what the planner does in a stable state.
func (m *model) decide(s *state) decision {
	key := outlook{
		config: s.committed.config, believed: s.believed, leader: s.leader, lost: s.lost,
		size: s.sizes[s.leader], seats: s.seats, removed: s.removed, growthDue: s.growthDue,
	}
	d, known := m.decisions[key]
	if known {
		return d
	}
	v := m.view(key)
	action := m.plan(v)
	d = decision{verb: action.Verb, size: uint8(v.sizeAfter(action))}
	seats := v.nextSeats()
	for i := range slots {
		if slices.Contains(seats, key.serverID(i)) {
			d.seats |= setOf(i)
		}
		if id := key.serverID(i); id == action.To || action.To == "" && id == action.ServerID {
			d.subject = i
		}
	}
	m.decisions[key] = d
	return d
}

func (o outlook) serverID(i slot) string {
	if i == emptied {
		return fmt.Sprintf("n%d/b", o.lost)
	}
	return fmt.Sprintf("n%d/a", i)
}

// view counts every server that is believed to run as caught up, and the model leaves out
// Membership.confirm: a server can fail right after either check.
func (m *model) view(o outlook) View {
	v, c := healthy(), m.configs[o.config]
	v.Self, v.Servers, v.Processes, v.Expect = o.serverID(o.leader), nil, nil, m.expect
	v.Size = int(o.size)
	v.Removed[o.serverID(o.lost)] = o.removed
	for i := range o.seats.all {
		v.Seats = append(v.Seats, o.serverID(i))
	}
	for _, i := range c.order[:c.members.len()] {
		server(o.serverID(i), c.voters.has(i))(&v)
	}
	for i := range m.processes(o.lost, o.removed).all {
		id := o.serverID(i)
		here(peer.NodeOf(id), id[len(id)-1:])(&v)
		process(id, func(p *gossip.Member) { p.Expect = cmp.Or(m.expect, m.voters) })(&v)
		if v.Waiting[id] = time.Minute; o.growthDue {
			v.Waiting[id] = v.GrowAfter
		}
		map[health]situation{
			up: all(), stopping: process(id, hasLeft), stopped: all(silent(id, time.Minute), process(id, hasLeft)),
			crashed: silent(id, time.Minute), unheard: noContact(id), gone: absent(id, shrinkAfter),
			overdue: all(absent(id, v.DeadNodeAfter), silent(id, v.DeadNodeAfter)),
		}[o.believed[i]](&v)
	}
	return v
}

// processes returns the servers that have ever run.
func (m *model) processes(lost slot, removed bool) slotSet {
	if lost != nobody && !removed {
		return firstSlots(m.voters+m.spares) | setOf(emptied)
	}
	return firstSlots(m.voters + m.spares)
}

func firstSlots(n int) slotSet { return setOf(slot(n+1)) - setOf(1) }

func (m *model) carryOut(s *state, d decision) {
	switch d.verb {
	case StepDown:
		m.takeOver(s, d.subject) // the planner does nothing else meanwhile
		return
	case Remove:
		s.dropped |= setOf(d.subject)
	}

	next := m.configOf(s, s.leader).after(d.verb, d.subject)
	for i := range m.absent.all {
		if m.demotesAllGone && d.verb == Demote && s.believed[i] == gone {
			next = next.after(Demote, i)
		}
	}

	s.sizes[s.leader], s.seats = d.size, d.seats
	m.appendEntry(s, next)
}

func (s *state) setHealth(i slot, h health) {
	if s.health[i] = h; h >= stopped {
		s.sizes[i] = 0
	}
	if s.leader == i && h > stopping {
		s.leader, s.successor = nobody, nobody
	}
}

func (m *model) restart(s *state, i slot) {
	s.setHealth(i, up)
	m.store(s, i, s.logs[i])
}

// visitor is called with an event, and a function that applies it to a copy of the state.
type visitor func(event, func(*state))

// faults lists the events that count towards the depth.
func (m *model) faults(s *state, visit visitor) {
	for i := range m.processes(s.lost, s.removed).all {
		if s.health[i] == up {
			visit(event{"gets SIGTERM", i}, func(s *state) { s.setHealth(i, stopping) })
			visit(event{"has a hung disk", i}, func(s *state) { s.setHealth(i, hung) })
			visit(event{"crashes", i}, func(s *state) { s.setHealth(i, crashed) })
		}
		if s.lost == nobody && s.health[i] == crashed {
			visit(event{"returns empty, as n8", i}, func(s *state) { s.lost, s.health[emptied] = i, up })
		}
		if !s.isStable() { // only the planner sees the following
			continue
		}
		if s.believed[i] == up && i != s.leader {
			visit(event{"is not heard", i}, func(s *state) { s.believed[i] = unheard })
		}
		if s.believed[i] == crashed {
			visit(event{"is silent for dead-node-after", i}, func(s *state) { s.believed[i] = overdue })
		}
		if s.lost == nobody {
			visit(event{"is removed by the operator", i}, func(s *state) { s.lost, s.removed = i, true })
		}
	}
	if s.leader != nobody {
		visit(event{"loses the leadership", s.leader}, func(s *state) { s.leader, s.successor = nobody, nobody })
	}
	if s.leader != nobody && s.successor == nobody { // on SIGTERM, or for an operator
		for i := range (m.configOf(s, s.leader).voters &^ setOf(s.leader)).all {
			visit(event{"is chosen for a handover", i}, func(s *state) { s.successor = i })
		}
	}
	if s.isStable() && m.voters == 3 && m.spares == 2 {
		visit(event{"finds that grow-after has passed", s.leader}, func(s *state) { s.growthDue = true })
	}
}

// progress lists all other events. Any number of them happen between two faults, in any order.
func (m *model) progress(s *state, visit visitor) {
	for i := range m.processes(s.lost, s.removed).all {
		truth := s.health[i]
		switch {
		case truth == stopping:
			visit(event{"exits", i}, func(s *state) { s.setHealth(i, stopped) })
		case truth == hung:
			visit(event{"writes again", i}, func(s *state) { s.setHealth(i, up) })
			truth = up
		case truth != up && i != s.lost:
			visit(event{"returns", i}, func(s *state) { m.restart(s, i) })
		}
		if s.isStable() && s.believed[i] != truth {
			visit(event{"is seen as it is", i}, func(s *state) { s.believed[i] = truth })
		}
		if s.isStable() && s.believed[i] == crashed && m.absent.has(i) {
			visit(event{"is absent for ten minutes", i}, func(s *state) { s.believed[i] = gone })
		}
	}
	if s.leader == nobody {
		for i := range m.electable(s, s.writers()).all {
			visit(event{"is elected", i}, func(s *state) { m.elect(s, i) })
		}
		return
	}
	if s.successor != nobody {
		visit(event{"is asked to take over", s.successor}, func(s *state) { m.takeOver(s, s.successor) })
	}
	for i := range s.writers().all {
		if e := m.nextEntry(s, i); e.position > s.logs[i].position {
			visit(event{"appends", i}, func(s *state) { m.store(s, i, e) })
		}
	}
	if !s.isStable() {
		visit(event{"commits", s.leader}, func(s *state) { m.commit(s) })
	} else if d := m.decide(s); d.verb != Nothing {
		visit(event{string(d.verb), d.subject}, func(s *state) { m.carryOut(s, d) })
	}
}
