package scenario

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
)

// truth generates what operators and bad luck do to a few subjects, and knows what really happened.
// It knows nothing of the rules.
type truth struct {
	*world
	random *rand.Rand
	things []*thing
	later  []plan
	log    []string
	lastID int

	silencedUntil map[string]int64 // by the name of a subject
}

// thing is a subject as it really is.
type thing struct {
	wire.Subject
	calm    bool // it is only ever deployed and scaled
	minimum int  // as declared
	busy    bool // a deploy is under way

	procs    []*proc
	mishaps  []*mishap
	shortAt  int64 // since when it has been below its minimum
	excuseAt int64 // of the last dismissal
}

// proc is one run of a program.
type proc struct {
	of      *thing
	id      string
	running bool
	healthy []span
}

type span struct{ from, to int64 } // to is 0 while it lasts

// mishap is a crash or a failed check.
type mishap struct {
	id       string
	at       int64
	seenAt   int64 // when the cluster can know of it
	had      int   // healthy instances just before
	over     bool  // the thing has had enough since, or it was dismissed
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

func newTruth(w *world, seed uint64) *truth {
	g := &truth{world: w, random: rand.New(rand.NewPCG(seed, 41)), silencedUntil: map[string]int64{}}
	add := func(kind, name string, size int) *thing {
		t := &thing{Subject: wire.Subject{Kind: kind, Name: name}}
		g.things = append(g.things, t)
		for range size {
			g.start(t, "", 0)
		}
		return t
	}
	add(wire.SubjectService, "calm", 3).calm = true
	add(wire.SubjectService, "web", 4)
	add(wire.SubjectService, "solo", 1)
	add(wire.SubjectMachine, "db1", 1)
	add(wire.SubjectMachine, "db2", 1)
	add(wire.SubjectJob, "backup", 1)
	add(wire.SubjectJob, "report", 1)
	add(wire.SubjectInstance, "worker", 1)
	add(wire.SubjectLock, "leader", 2)
	if pay := add(wire.SubjectService, "pay", 3); w.Replica.Rules() >= registry.IncidentRules {
		pay.minimum = 2
		w.expect(wire.Expectation{Subject: pay.Subject, Min: pay.minimum})
	}
	return g
}

func (g *truth) note(format string, args ...any) {
	g.log = append(g.log, fmt.Sprintf("%5d s  ", (g.Wall-dawn)/second)+fmt.Sprintf(format, args...))
}

func (g *truth) after(least, most int, do func()) {
	g.later = append(g.later, plan{g.Wall + int64(least+g.random.IntN(most-least+1))*second, do})
}

func (g *truth) setHealthy(p *proc, healthy bool) {
	if healthy && !p.isHealthy() {
		p.healthy = append(p.healthy, span{from: g.Wall})
		for _, m := range p.of.mishaps { // a restart before the expiry is no outage
			m.over = m.over || len(p.of.healthy()) >= p.of.wanted(m) || m.id == p.id && g.Wall < m.seenAt
		}
	} else if !healthy && p.isHealthy() {
		p.healthy[len(p.healthy)-1].to = g.Wall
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
	case id == "":
		id = fmt.Sprint(t.Name, "-", g.lastID)
	}
	p := &proc{of: t, id: id, running: true}
	t.procs = append(t.procs, p)
	g.note("%s starts", id)
	switch t.Kind {
	case wire.SubjectLock:
		g.act("contend", id)
	case wire.SubjectJob:
		g.act("ping", id)
		delete(g.silent, id) // it keeps its schedule
	case wire.SubjectMachine:
		g.register(id, registry.Spec{Service: catalog.AgentService})
	default:
		g.register(id, registry.Spec{Service: serviceOf(id), Check: registry.CheckResult{Critical: warmUp > 0}})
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
	g.act(verb, p.id)
	g.setHealthy(p, verb == "pass")
	p.running = slices.Contains([]string{"pass", "drain", "critical"}, verb)
}

func (g *truth) stop(p *proc) {
	g.change(p, "drain")
	g.after(0, 5, func() { g.change(p, "leave") })
}

// advance does what happens within one second.
func (g *truth) advance(eventful bool) {
	g.pass(second)
	for i := 0; i < len(g.later); i++ {
		if next := g.later[i]; next.at <= g.Wall {
			g.later, i = slices.Delete(g.later, i, i+1), i-1
			next.do()
		}
	}
	if eventful && g.random.IntN(12) == 0 {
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
	declares := g.Replica.Rules() >= registry.IncidentRules
	switch dice := g.random.IntN(20); {
	case dice < 3 && scalable:
		t.busy = true
		g.deploy(t, healthy)
	case dice < 5 && scalable && len(healthy) < 14:
		g.start(t, "", g.random.IntN(20))
	case dice < 7 && scalable && len(healthy) > 1:
		g.stop(healthy[0])
	case t.calm:
	case dice == 7 && declares:
		ms := int64(20+g.random.IntN(300)) * second
		g.note("%s is silenced for %d s", t.Name, ms/second)
		g.silence(wire.MatchAny, t.Name, ms)
		g.silencedUntil[t.Name] = g.Wall + ms
	case dice == 8 && declares:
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
	m := &mishap{id: p.id, at: g.Wall, seenAt: g.Wall + delay, had: len(t.healthy())}
	m.over, t.mishaps = m.had-1 >= t.wanted(m), append(t.mishaps, m)
}

func (g *truth) failCheck(t *thing, p *proc) {
	g.addMishap(t, p, 0)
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
	if !p.isHealthy() {
		return
	}
	verb, delay := []string{"kill", "kill", "fail", "evict"}[g.random.IntN(4)], int64(0)
	if t.Kind == wire.SubjectJob {
		verb = "ping-fail"
	} else if verb == "kill" {
		delay = ttl
	}
	g.addMishap(t, p, delay)
	g.change(p, verb)
	id := []string{"", p.id}[g.random.IntN(2)]
	g.after(1, []int{15, 120, 900}[g.random.IntN(3)], func() { g.start(t, id, 0) })
}

func (g *truth) dismiss(t *thing) {
	for _, in := range g.snapshot().Open {
		if in.Subject == t.Subject {
			g.note("%s is dismissed", t.Name)
			g.apply(ledger.Dismiss(wire.Dismissal{At: wire.Time(g.Wall)}, in))
			g.snapshot()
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
		most := t.minimum
		for _, m := range t.mishaps {
			most = max(most, t.wanted(m))
		}
		for range most - len(t.healthy()) {
			g.start(t, "", 0)
		}
	}
}
