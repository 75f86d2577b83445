package incident_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/tools/incidenttest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

const (
	ns = wire.DefaultNS

	second = 1000
	minute = 60 * second
)

// player runs a script. Semicolons or line ends separate its steps:
//
//	30s                       time passes
//	up web-1 web-2            register, in the service before the dash; also starting (critical), server (with a port), device and on MACHINE
//	online valve-1            a device that is its own owner; part valve-1 valve-modem gives it another lease
//	pinged api-1              a pinged lease with a port
//	broken web-3              a server fails before it was healthy; booting registers one that is critical
//	agent db1                 start the agent of a machine
//	serves db1 web-1          it registers a server
//	watches w1 shop           it registers the watcher shop@w1; doubts registers one that is critical, and runs a server with that id
//	keep web-1                a kept drain
//	says db1 disk pg-1        its meta has a failed check, or certificates; returns registers it with that meta
//	kill web-1                see World.Act and exits for more verbs
//	expect service web min=3  also tolerate= and grace=; withdraw service web
//	silence any db1 2h
//	ttl 1m                    of later leases; after unrenewed, they send no heartbeat
//	clock -1h                 the wall clock steps; pause 40s is the same, for a time without a leader
//	dismiss                   all open incidents
//	open: A, B                the open incidents with their causes, and healthy/wanted; ended: has the others
//	summary: A                of the open incidents; advice: likewise
//	news: A, B                what has been stamped since the last such step
//	paged: A, B               likewise, of outages
//	phases: A, B              the logged phases
type player struct {
	*incidenttest.World
	told, paged incident.Step
}

func steps(script string) (list []string) {
	for _, step := range strings.FieldsFunc(script, func(r rune) bool { return r == ';' || r == '\n' }) {
		if step = strings.TrimSpace(step); step != "" {
			list = append(list, step)
		}
	}
	return list
}

func (p *player) play(step string) {
	p.Helper()
	verb, rest, _ := strings.Cut(step, " ")
	args := strings.Fields(rest)
	if d, err := time.ParseDuration(verb); err == nil {
		p.Pass(d.Milliseconds())
		return
	}
	switch verb {
	case "open:", "ended:", "news:", "paged:", "phases:", "summary:", "advice:":
		if got := strings.Join(p.observe(verb), ", "); got != rest {
			p.Fatalf("after %v, %s\n got %q\nwant %q", time.Duration(p.Wall-incidenttest.Dawn)*time.Millisecond, verb, got, rest)
		}
	case "expect":
		p.Expect(parseExpectation(args))
	case "withdraw":
		p.MustApply(ledger.Declare(ns, nil, []wire.Subject{{Kind: args[0], Name: args[1]}}))
	case "silence":
		d, _ := time.ParseDuration(args[2])
		p.Silence(args[0], args[1], d.Milliseconds())
	case "clock", "pause":
		d, _ := time.ParseDuration(args[0])
		p.Wall += d.Milliseconds()
		p.MustApply()
	case "ttl":
		d, _ := time.ParseDuration(args[0])
		p.TTL = uint32(d.Milliseconds())
	case "unrenewed":
		p.Unrenewed = true
	case "dismiss":
		p.MustApply(ledger.Dismiss(wire.Dismissal{Author: "ann", At: wire.Time(p.Wall)}, p.Snapshot().Open...))
	case "says", "returns":
		p.playAgent(verb, args[0], args[1:])
	case "part":
		p.Register(args[1], lease.Spec{Service: serviceOf(args[1]), Owner: args[0]})
	case "on":
		for _, id := range args[1:] {
			p.Register(id, p.ChildOf(args[0], serviceOf(id)))
		}
	case "watches", "doubts", "runs":
		for _, service := range args[1:] {
			p.playFileService(verb, args[0], service)
		}
	case "serves":
		for _, id := range args[1:] {
			spec := p.ChildOf(args[0], serviceOf(id))
			spec.Port = 80
			p.Register(id, spec)
		}
	default:
		for _, id := range args {
			p.playVerb(verb, id)
		}
	}
}

func serviceOf(id string) string {
	if service, _, found := strings.Cut(id, "-"); found {
		return service
	}
	return ""
}

func (p *player) playVerb(verb, id string) {
	p.Helper()
	spec := lease.Spec{Service: serviceOf(id), Tags: []string{"tag-" + id}}
	switch verb {
	case "up":
	case "starting":
		spec.Check.Critical = true
	case "server":
		spec.Port = 80
	case "booting", "broken":
		spec.Port, spec.Check.Critical = 80, true
	case "device":
		spec.Owner = "ann"
	case "online":
		spec.Owner = id
	case "pinged":
		delete(p.Silent, id)
		p.MustApply(&registry.Ping{NS: ns, ID: id, TTL: p.TTL, Service: &spec.Service, Port: new(uint16(80))})
		return
	case "agent":
		id, spec.Service = catalog.MachineID(id), catalog.AgentService
	case "keep":
		p.MustApply(ledger.KeepDrain(ns, id, &wire.Drain{ID: id}))
		return
	case "finish", "finish-rm", "recycle", "retire", "stop":
		p.playExit(exits[verb], id)
		return
	default:
		p.Act(verb, id)
		return
	}
	if p.Register(id, spec); verb == "broken" {
		p.MustApply(&registry.Leave{NS: ns, ID: id, Epoch: p.epochOf(id), Failed: true, Reason: "exit code 1"})
	}
}

func (p *player) epochOf(id string) uint64 {
	l, _ := p.Replica.Leases().Get(ns, id)
	return l.Epoch
}

func parseExpectation(args []string) wire.Expectation {
	x := wire.Expectation{Subject: wire.Subject{Kind: args[0], Name: args[1]}}
	for _, option := range args[2:] {
		name, value, _ := strings.Cut(option, "=")
		n, _ := strconv.Atoi(value)
		d, _ := time.ParseDuration(value)
		switch name {
		case "min":
			x.Min = n
		case "tolerate":
			x.Tolerate = n
		case "grace":
			x.GraceMS = d.Milliseconds()
		}
	}
	return x
}

func (p *player) observe(what string) (list []string) {
	if what == "phases:" {
		return p.observePhases()
	}

	s := p.Snapshot()
	ended := slices.Clone(s.Ended)
	slices.Reverse(ended)
	if what == "paged:" {
		return p.observeOutages(slices.Concat(ended, s.Open))
	}
	if what == "summary:" || what == "advice:" {
		for _, in := range s.Open {
			list = append(list, map[string]string{"summary:": in.Summary(), "advice:": in.Advice()}[what])
		}
		return list
	}
	if what != "news:" {
		for _, in := range map[string][]*incident.Incident{"open:": s.Open, "ended:": ended}[what] {
			state := fmt.Sprintf("%s %d/%d", in.Cause, in.Healthy, in.Wanted)
			if !in.IsOpen() {
				state = fmt.Sprint(in.Outcome, " after ", in.EndedAt.Time().Sub(in.Since.Time()))
			} else if in.IsFlapping() {
				state += " flapping"
			}
			list = append(list, in.Title()+" "+state)
		}
		return list
	}
	told := p.told
	isNews := func(stamp incident.Step) bool { p.told = max(p.told, stamp); return stamp > told }
	for _, in := range slices.Concat(ended, s.Open) {
		before := len(list)
		for _, f := range in.Failures {
			if isNews(f.Reported) {
				list = append(list, f.ID+" "+f.Cause)
			}
		}
		if isNews(in.Worsened) && len(list) == before {
			list = append(list, in.Title()+" "+in.Cause)
		}
		for _, f := range in.Failures {
			if isNews(f.Returned) {
				list = append(list, f.ID+" back")
			}
		}
		if isNews(in.Ended) && in.Reported != 0 {
			list = append(list, fmt.Sprint(in.Title(), " ", in.Outcome))
		}
	}
	return list
}

func (p *player) observeOutages(incidents []*incident.Incident) (list []string) {
	paged := p.paged
	for _, in := range incidents {
		if in.Finding.Warning {
			continue
		}
		o := &in.Outage
		if o.Worsened > paged {
			list = append(list, in.Title())
		}
		if o.Ended > paged && o.Reported != 0 {
			list = append(list, in.Title()+" "+o.Outcome)
		}
		p.paged = max(p.paged, o.Worsened, o.Ended)
	}
	return list
}

// run plays a script in all the ways that must make no difference.
func run(t *testing.T, script string) {
	ways := []string{"steady", "failovers", "late", "lossy"}
	if !slices.ContainsFunc([]string{"expect", "silence", "dismiss", "keep"}, func(verb string) bool { return strings.Contains(script, verb) }) {
		ways = append(ways, "before the first step") // readers then get only incidents, and nothing that people declare
	}
	runIn(t, script, ways)
}

// runWithLeader is run for a script that observes what only a leader stores.
func runWithLeader(t *testing.T, script string) {
	runIn(t, script, []string{"steady", "failovers", "late", "lossy"})
}

func runIn(t *testing.T, script string, ways []string) {
	for _, way := range ways {
		t.Run(way, func(t *testing.T) {
			p := &player{World: incidenttest.NewWorld(t, registry.Retention{})}
			p.Lossy = way == "lossy"
			p.Leaderless = way == "before the first step"
			p.Snapshot()
			for _, step := range steps(script) {
				p.play(step)
				if verb, _, _ := strings.Cut(step, " "); way != "late" || slices.Contains([]string{"expect", "withdraw", "silence", "dismiss"}, verb) {
					p.Snapshot()
				}
				if way == "failovers" {
					p.FailOver()
				}
			}
		})
	}
}
