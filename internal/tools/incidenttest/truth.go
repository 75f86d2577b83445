package incidenttest

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry/lease"
)

// truth generates what operators and bad luck do to a few subjects, and knows what really happened.
// It knows nothing of the rules.
type truth struct {
	*World
	random *rand.Rand
	things []*thing
	later  []plan
	log    []string
	lastID int

	silencedUntil map[string]int64 // by the name of a subject, an instance or a machine
}

// hosts is the number of machines that run the services, and never fail.
const hosts = 3

// thing is a subject as it really is.
type thing struct {
	wire.Subject
	calm    bool // it is only ever deployed and scaled
	minimum int  // as declared
	grace   int64
	busy    bool // a deploy or the autoscaler is at work

	procs    []*proc
	mishaps  []*mishap
	outages  []*outage
	lastLost *proc // unless one has turned healthy since
	gainedAt int64
	movedAt  int64 // when an instance last turned healthy, or left cleanly
	shortAt  int64 // since when it has been below its minimum
	excuseAt int64 // of the last dismissal

	steadyAt  int64 // when it last had the steady instances that it requires
	inTrouble bool  // see observeSteadiness
	troubleAt int64 // when it last was
}

// proc is one run of a program.
type proc struct {
	of      *thing
	id      string
	machine string
	running bool
	healthy []span
}

type span struct{ from, to int64 } // to is 0 while it lasts

// mishap is a crash or a failed check.
type mishap struct {
	id       string
	at       int64
	seenAt   int64  // when the cluster can know of it
	peak     int    // healthy instances just before
	had      int    // those that the thing has to regain at least
	silent   bool   // it was killed, and has yet to expire
	over     bool   // the thing has had enough since, or it was dismissed
	ghost    string // the dead instance that a recovery has counted
	toldBack bool
}

type plan struct {
	at int64
	do func()
}

func (p *proc) isHealthy() bool { return len(p.healthy) > 0 && p.healthy[len(p.healthy)-1].to == 0 }

func (p *proc) wasHealthy(at int64) bool {
	return slices.ContainsFunc(p.healthy, func(s span) bool { return s.from <= at && (s.to == 0 || at <= s.to) })
}

func (t *thing) healthy() (list []*proc) {
	return slices.DeleteFunc(slices.Clone(t.procs), func(p *proc) bool { return !p.isHealthy() })
}

// wanted returns how many healthy instances make up for a mishap.
func (t *thing) wanted(m *mishap) int {
	switch {
	case t.minimum > 0:
		return t.minimum
	case t.Kind == wire.SubjectService:
		return max(1, m.had)
	}
	return 1
}

// newHosts returns a truth without any things.
func newHosts(w *World, seed uint64) *truth {
	g := &truth{World: w, random: rand.New(rand.NewPCG(seed, 41)), silencedUntil: map[string]int64{}}
	for i := range hosts {
		g.Register(catalog.MachineID(fmt.Sprint("host", i)), lease.Spec{Service: catalog.AgentService})
	}
	return g
}

func newTruth(w *World, seed uint64) *truth {
	g := newHosts(w, seed)
	g.add(wire.SubjectService, "calm", 3).calm = true
	g.add(wire.SubjectService, "pair", 2)
	g.add(wire.SubjectService, "web", 4)
	g.add(wire.SubjectService, "solo", 1)
	g.add(wire.SubjectMachine, "db1", 1)
	g.add(wire.SubjectMachine, "db2", 1)
	g.add(wire.SubjectJob, "backup", 1)
	g.add(wire.SubjectJob, "report", 1)
	g.add(wire.SubjectInstance, "worker", 1)
	g.add(wire.SubjectLock, "leader", 2)
	g.declare(g.add(wire.SubjectService, "pay", 3), 2, 0)
	g.declare(g.add(wire.SubjectService, "cache", 2), 1, minute)
	g.declare(g.add(wire.SubjectLock, "timer", 1), 1, 0)
	return g
}

func (g *truth) add(kind, name string, size int) *thing {
	t := &thing{Subject: wire.Subject{Kind: kind, Name: name}, grace: grace}
	if kind == wire.SubjectJob {
		t.grace = 0
	}
	g.things = append(g.things, t)
	for range size {
		g.start(t, "", 0)
	}
	return t
}

func (g *truth) declare(t *thing, minimum int, graceMS int64) {
	t.minimum, t.grace = minimum, cmp.Or(graceMS, grace)
	g.Expect(wire.Expectation{Subject: t.Subject, Min: minimum, GraceMS: graceMS})
}

func (g *truth) note(format string, args ...any) {
	g.log = append(g.log, fmt.Sprintf("%5d s  ", (g.Wall-Dawn)/second)+fmt.Sprintf(format, args...))
}

func (g *truth) after(least, most int, do func()) {
	g.later = append(g.later, plan{g.Wall + int64(least+g.random.IntN(most-least+1))*second, do})
}

func (g *truth) setHealthy(p *proc, healthy bool) {
	if healthy && !p.isHealthy() {
		p.healthy, p.of.lastLost, p.of.gainedAt = append(p.healthy, span{from: g.Wall}), nil, g.Wall
		p.of.movedAt = g.Wall
		for _, m := range p.of.mishaps { // a restart before the expiry is no outage
			m.over = m.over || len(p.of.healthy()) >= p.of.wanted(m) || (m.id == p.id || m.ghost == p.id) && g.Wall < m.seenAt
		}
	} else if !healthy && p.isHealthy() {
		if p.healthy[len(p.healthy)-1].to = g.Wall; p.of.gainedAt < g.Wall {
			p.of.lastLost = p
		}
	}
}

// start runs a program under an id, or a new one. It passes its check after some seconds.
func (g *truth) start(t *thing, id string, warmUp int) *proc {
	g.lastID++
	switch {
	case t.Kind == wire.SubjectMachine:
		id = catalog.MachineID(t.Name)
	case t.Kind == wire.SubjectLock:
		id = fmt.Sprintf("%s:host%d-abcdefghij", t.Name, g.lastID)
	case t.Kind != wire.SubjectService:
		id = t.Name
	case id == "" || slices.ContainsFunc(t.procs, func(p *proc) bool { return p.id == id && p.running }):
		id = fmt.Sprint(t.Name, "-", g.lastID)
	}
	p := &proc{of: t, id: id, running: true}
	t.procs = append(t.procs, p)
	if t.Kind == wire.SubjectService {
		p.machine = fmt.Sprint("host", g.lastID%hosts)
	}
	g.note("%s starts %s", id, p.machine)
	switch t.Kind {
	case wire.SubjectLock:
		g.Act("contend", id)
	case wire.SubjectJob:
		g.Act("ping", id)
		delete(g.Silent, id) // it keeps its schedule
	case wire.SubjectMachine:
		g.Register(id, lease.Spec{Service: catalog.AgentService})
	case wire.SubjectInstance:
		g.Register(id, lease.Spec{})
	default:
		spec := g.ChildOf(p.machine, t.Name)
		spec.Port, spec.Tags, spec.Check.Critical = 80, []string{"team-" + t.Name}, warmUp > 0
		g.Register(id, spec)
	}
	if g.setHealthy(p, warmUp == 0); warmUp > 0 {
		g.after(warmUp, warmUp, func() { g.change(p, "pass") })
	}
	return p
}

func (g *truth) change(p *proc, verb string) {
	if !p.running {
		return
	}
	g.note("%s: %s", p.id, verb)
	g.Act(verb, p.id)
	if verb == "leave" {
		p.of.movedAt = g.Wall
	}
	g.setHealthy(p, verb == "pass")
	p.running = slices.Contains([]string{"pass", "drain", "critical"}, verb)
}

func (g *truth) stop(p *proc) {
	g.change(p, "drain")
	g.after(0, 5, func() { g.change(p, "leave") })
}

// advance does what happens within one second.
func (g *truth) advance(eventful bool) {
	g.Pass(second)
	for i := 0; i < len(g.later); i++ {
		if next := g.later[i]; next.at <= g.Wall {
			g.later, i = slices.Delete(g.later, i, i+1), i-1
			next.do()
		}
	}
	if eventful && g.random.IntN(8) == 0 {
		g.happen(g.things[g.random.IntN(len(g.things))])
	}
	for _, t := range g.things {
		healthy := len(t.healthy())
		if healthy >= t.minimum {
			t.shortAt = 0
		} else if t.shortAt == 0 {
			t.shortAt = g.Wall
		}
	}
}

func (g *truth) happen(t *thing) {
	healthy, scalable := t.healthy(), t.Kind == wire.SubjectService && !t.busy
	switch dice := g.random.IntN(24); {
	case dice < 3 && scalable:
		t.busy = true
		g.deploy(t, healthy)
	case dice < 5 && scalable && len(healthy) < 14:
		g.start(t, "", g.random.IntN(20))
	case dice < 7 && scalable && len(healthy) > 1:
		g.stop(healthy[0])
	case dice == 20 && scalable:
		t.busy = true
		g.scaleDown(t)
	case t.calm:
	case dice > 20 && t.Kind == wire.SubjectService && len(healthy) > 0:
		g.maintain(t, healthy)
	case dice == 7:
		g.silenceName(t.Name)
	case dice == 8:
		g.dismiss(t)
	case len(healthy) == 0:
	case dice < 12 && t.Kind == wire.SubjectService:
		g.failCheck(t, healthy[g.random.IntN(len(healthy))])
	case dice < 19 || t.Kind != wire.SubjectService:
		g.crash(t, healthy[g.random.IntN(len(healthy))])
	default: // a zone fails
		for _, p := range healthy[g.random.IntN(len(healthy)):] {
			g.after(0, 3, func() { g.crash(t, p) })
		}
	}
}

func (g *truth) silenceName(name string) {
	ms := int64(20+g.random.IntN(300)) * second
	g.note("%s is silenced for %d s", name, ms/second)
	g.Silence(wire.MatchAny, name, ms)
	g.silencedUntil[name] = g.Wall + ms
}

// maintain silences an instance or its machine, and lets its check fail. Sometimes the others shut down meanwhile.
func (g *truth) maintain(t *thing, healthy []*proc) {
	g.silenceName([]string{healthy[0].id, healthy[0].machine}[g.random.IntN(2)])
	g.failCheck(t, healthy[0])
	if g.random.IntN(2) == 0 {
		for _, p := range healthy[1:] {
			g.after(0, 1, func() { g.stop(p) })
			g.after(10, 200, func() { g.start(t, "", 0) })
		}
	}
}

// scaleDown stops one instance after another, as an autoscaler does in the evening.
func (g *truth) scaleDown(t *thing) {
	if healthy := t.healthy(); len(healthy) > max(t.minimum, 1) {
		g.stop(healthy[0])
		g.after(35, 60, func() { g.scaleDown(t) })
	} else {
		t.busy = false
	}
}

// deploy replaces instances one by one, with or without an extra one.
func (g *truth) deploy(t *thing, old []*proc) {
	if t.busy = len(old) > 0; !t.busy {
		return
	}
	warmUp := g.random.IntN(20)
	if g.random.IntN(2) == 0 {
		g.stop(old[0])
	}
	g.start(t, "", warmUp)
	g.after(warmUp+1, warmUp+3, func() {
		g.stop(old[0])
		g.deploy(t, old[1:])
	})
}

func (g *truth) addMishap(t *thing, p *proc, delay int64) {
	m := &mishap{id: p.id, at: g.Wall, seenAt: g.Wall + delay, had: len(t.healthy()), peak: len(t.healthy()), silent: delay == DefaultTTL}
	if p.healthy[len(p.healthy)-1].from+t.steadyMS() <= g.Wall { // the newest may be replacements that have started early
		m.had = t.lasting(10*second, g.Wall, 0)
	}
	m.over, t.mishaps = m.peak-1 >= t.wanted(m), append(t.mishaps, m)
}

func (g *truth) failCheck(t *thing, p *proc) {
	g.addMishap(t, p, 0)
	if m := t.mishaps[len(t.mishaps)-1]; t.grace > grace { // it may count later, or never
		m.seenAt, m.over = m.at+t.grace, true
	}
	g.change(p, "critical")
	g.after(1, 200, func() {
		if g.random.IntN(2) == 0 {
			g.change(p, "pass")
			return
		}
		g.stop(p)
		g.after(0, 100, func() { g.start(t, "", g.random.IntN(20)) })
	})
}

func (g *truth) crash(t *thing, p *proc) {
	if !p.isHealthy() || t.gainedAt == g.Wall { // the oracle looks once per second
		return
	}
	verb, delay := []string{"kill", "kill", "fail", "evict"}[g.random.IntN(4)], int64(0)
	if t.Kind == wire.SubjectJob {
		verb = "ping-fail"
	} else if verb == "kill" {
		delay = DefaultTTL
	}
	g.addMishap(t, p, delay)
	g.change(p, verb)
	id := []string{"", p.id}[g.random.IntN(2)]
	restart := func() { g.after(1, []int{15, 120, 900}[g.random.IntN(3)], func() { g.start(t, id, 0) }) }
	if t.Kind != wire.SubjectService || g.random.IntN(3) > 0 {
		restart()
		return
	}
	g.after(12, 60, func() { // an aborted deploy
		next := g.start(t, id, 0)
		g.after(2, 5, func() {
			t.mishaps = append(t.mishaps, &mishap{id: next.id, at: g.Wall, seenAt: g.Wall, over: true})
			g.change(next, "leave")
			restart()
		})
	})
}

func (g *truth) dismiss(t *thing) {
	for _, in := range g.Snapshot().Open {
		if in.Subject == t.Subject {
			g.note("%s is dismissed", t.Name)
			g.MustApply(ledger.Dismiss(wire.Dismissal{At: wire.Time(g.Wall)}, in))
			g.Snapshot()
			t.excuseAt = g.Wall
			for _, m := range t.mishaps {
				m.over = m.over || m.seenAt <= g.Wall
			}
		}
	}
}

// repair gives every service more instances than it ever had.
func (g *truth) repair() {
	for _, t := range g.things {
		most := max(t.minimum, 1)
		for _, m := range t.mishaps {
			most = max(most, t.wanted(&mishap{had: m.peak}))
		}
		for range most - len(t.healthy()) {
			g.start(t, "", 0)
		}
	}
}
