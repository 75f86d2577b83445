package incident_test

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/tools/incidenttest"
	"github.com/rollcall/rollcall/registry"
)

// timelinesPerSeed is how many timelines a property plays for each seed.
var seeds = flag.Uint64("seeds", 1, "how many seeds TestCrashLoops and the properties run")

const timelinesPerSeed = 3

// timeline is a generated script for one service, whose servers are numbered. Its times are seconds.
type timeline struct {
	*rand.Rand
	size, minimum int
	steps         map[int][]step
	last          int // the time of the last step
	lastServer    int
}

// step has a verb of the player, or else "put": a registration that no heartbeat follows.
type step struct {
	verb   string
	server int
}

// forTimelines runs a test for timelines that so far only start their servers.
func forTimelines(t *testing.T, test func(*testing.T, *timeline)) {
	for seed := range *seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			for i := range uint64(timelinesPerSeed) {
				l := &timeline{Rand: rand.New(rand.NewPCG(seed, i)), steps: map[int][]step{}}
				l.size = l.pick(1, 1, 2, 3)
				l.minimum = l.pick(0, 1+l.IntN(l.size))
				for range l.size {
					l.start(1, "server")
				}
				test(t, l)
			}
		})
	}
}

func (l *timeline) pick(choices ...int) int { return choices[l.IntN(len(choices))] }

func (l *timeline) pickVerb(choices ...string) string { return choices[l.IntN(len(choices))] }

// upTo returns a time of at most one of the limits, so that short times are common too.
func (l *timeline) upTo(limits ...int) int { return 1 + l.IntN(l.pick(limits...)) }

func (l *timeline) required() int { return max(l.minimum, 1) }

func (l *timeline) add(at int, verb string, server int) {
	l.steps[at], l.last = append(l.steps[at], step{verb, server}), max(l.last, at)
}

func (l *timeline) start(at int, verb string) (server int) {
	l.lastServer++
	l.add(at, verb, l.lastServer)
	return l.lastServer
}

// addTrouble lets each server fail and return until a time. life and pause say for how long it is up and down.
func (l *timeline) addTrouble(until int, verbs []string, life, pause func() int) {
	for server := 1; server <= l.size; server++ {
		for at, id := 60+life(), server; at < until; at += life() {
			verb := l.pickVerb(verbs...)
			l.add(at, verb, id)

			switch at += pause(); {
			case verb == "critical":
				l.add(at, "pass", id)
			case l.IntN(2) == 0:
				l.add(at, "server", id)
			default:
				id = l.start(at, "server")
			}
		}
	}
}

// addMixedTrouble adds 25 minutes of blips, crash loops and outages.
func (l *timeline) addMixedTrouble() {
	verbs := []string{"fail", "kill", "critical"}
	if l.minimum > 0 {
		verbs = append(verbs, "leave")
	}
	longest, slowest := l.pick(40, 120, 400), l.pick(10, 100, 400)
	l.addTrouble(25*60, verbs, func() int { return 1 + l.upTo(30, longest, longest) }, func() int { return l.upTo(10, slowest) })
}

func (l *timeline) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "min %d:", l.minimum)
	for _, at := range slices.Sorted(maps.Keys(l.steps)) {
		fmt.Fprint(&text, " ", at, l.steps[at])
	}
	return text.String()
}

// trial is the state of a service that follows a timeline.
type trial struct {
	name  string
	grace int // 0 unless it is declared
	now   int

	// By the script:
	healthy  map[int]bool
	killedAt map[int]int
	downFor  int // for how long it has lacked the servers that it requires
	upFor    int // likewise, had them

	// By the cluster:
	open    *incident.Incident
	pages   int
	outages int // the pages, without those that say that an open outage has got worse
	paged   incident.Step
}

// play plays a timeline until a time, with one service for each grace, and with failovers. It calls check every second.
func (l *timeline) play(t *testing.T, until int, graces []int, check func([]*trial)) {
	p := &player{World: incidenttest.NewWorld(t, registry.DefaultRetention())}
	var trials []*trial
	for i, grace := range graces {
		trials = append(trials, &trial{name: fmt.Sprint("web", i), grace: grace, healthy: map[int]bool{}, killedAt: map[int]int{}})
		if l.minimum > 0 || grace > 0 {
			p.Expect(wire.Expectation{Subject: wire.Subject{Kind: wire.SubjectService, Name: trials[i].name}, Min: l.minimum, GraceMS: int64(grace) * second})
		}
	}

	for now := 1; now <= until; now++ {
		p.Pass(second)
		for _, r := range trials {
			r.advance(p, l)
		}
		if l.IntN(400) == 0 {
			p.FailOver()
		}

		s := p.Snapshot()
		for _, r := range trials {
			r.observe(s.Open)
		}
		check(trials)
	}
}

func (r *trial) advance(p *player, l *timeline) {
	r.now++
	for _, s := range l.steps[r.now] {
		verb := s.verb
		if p.Unrenewed = verb == "put"; p.Unrenewed {
			verb = "server"
		}
		p.playVerb(verb, fmt.Sprint(r.name, "-", s.server))

		delete(r.healthy, s.server)
		delete(r.killedAt, s.server)
		switch verb {
		case "server", "pass":
			r.healthy[s.server] = true
		case "kill":
			r.killedAt[s.server] = r.now
		}
		if r.hasEnough(l) {
			r.downFor = 0
		}
	}

	if r.hasEnough(l) {
		r.upFor++
	} else {
		r.downFor, r.upFor = r.downFor+1, 0
	}
}

// hasEnough reports whether the service has the servers that it requires. A killed one counts until its lease expires.
func (r *trial) hasEnough(l *timeline) bool {
	maps.DeleteFunc(r.killedAt, func(_, at int) bool { return r.now >= at+incidenttest.DefaultTTL/second })
	return len(r.healthy)+len(r.killedAt) >= l.required()
}

func (r *trial) observe(open []*incident.Incident) {
	r.open = nil
	if i := slices.IndexFunc(open, func(in *incident.Incident) bool { return in.Service == r.name }); i >= 0 {
		r.open = open[i]
	}
	if r.open == nil || r.open.Outage.Worsened <= r.paged {
		return
	}

	if r.open.Outage.Reported > r.paged {
		r.outages++
	}
	r.pages, r.paged = r.pages+1, r.open.Outage.Worsened
}

func TestPropertyLongerGracePagesNoMoreAndNoSooner(t *testing.T) {
	forTimelines(t, func(t *testing.T, l *timeline) {
		l.addMixedTrouble()
		l.play(t, l.last, []int{0, 45, 120, 300}, func(trials []*trial) {
			for i, longer := range trials[1:] {
				// Below a minimum, each new low pages again. A short grace can reach the lowest in one page, by a
				// dip that a longer grace ignores, so those repeats cannot be compared.
				pages := longer.pages
				if l.minimum > 1 {
					pages = longer.outages
				}
				if shorter := trials[i]; pages > shorter.pages {
					t.Fatalf("%v\nat %d s, a grace of %d s has given %d pages, and one of %d s %d", l, longer.now, longer.grace, pages, shorter.grace, shorter.pages)
				}
			}
		})
	})
}

func TestPropertyServiceThatStaysDownHasAnOpenPage(t *testing.T) {
	forTimelines(t, func(t *testing.T, l *timeline) {
		l.addMixedTrouble()
		l.play(t, l.last, []int{30, 120}, func(trials []*trial) {
			for _, r := range trials {
				if r.downFor <= r.grace+1 {
					continue
				}
				if r.open == nil || !r.open.Outage.IsOpen() || r.open.Outage.Reported == 0 {
					t.Fatalf("%v\nat %d s, with a grace of %d s, there is no open page: %+v", l, r.now, r.grace, r.open)
				}
				if !r.open.FailureView().IsOpen() {
					t.Fatalf("%v\nat %d s, with a grace of %d s, the chat's last news is that the service is well", l, r.now, r.grace)
				}
			}
		})
	})
}

func TestPropertyUndeclaredServiceWithoutAServerHasAnOpenPage(t *testing.T) {
	const grace = int(incident.DefaultGrace / time.Second)

	forTimelines(t, func(t *testing.T, l *timeline) {
		l.minimum = 0
		verbs := []string{"leave", "leave", l.pickVerb("leave", "fail", "kill", "critical")}
		l.addTrouble(25*60, verbs, func() int { return 1 + l.upTo(30, 120) }, func() int { return l.upTo(10, 60, 400) })

		l.play(t, l.last, []int{0}, func(trials []*trial) {
			r := trials[0]
			isPaged := r.open != nil && r.open.Outage.IsOpen() && r.open.Outage.Reported != 0
			if r.downFor > grace+1 && !isPaged {
				t.Fatalf("%v\nat %d s, got %+v, want an open page", l, r.now, r.open)
			}
			if r.upFor > incidenttest.Lapse/second && isPaged {
				t.Fatalf("%v\nat %d s, got %+v, want no open page", l, r.now, r.open)
			}
		})
	})
}

func TestPropertyServiceWithoutTroubleNeverPages(t *testing.T) {
	forTimelines(t, func(t *testing.T, l *timeline) {
		running := []int{1, 2, 3}[:l.size]
		pace := l.pick(3, 20, 120)
		for at := 2; at < 15*60; at += l.upTo(pace) {
			switch i := l.IntN(len(running)); {
			case l.IntN(3) == 0:
				l.add(at, "put", running[i])
			case len(running) > l.required() && l.IntN(3) > 0:
				l.add(at, "drain", running[i])
				l.add(at+l.IntN(40), "leave", running[i])
				running = slices.Delete(running, i, i+1)
			default:
				server := l.start(at, "booting")
				at += l.upTo(3, 29)
				l.add(at, "pass", server)
				running = append(running, server)
			}
		}

		l.play(t, l.last+60, []int{0, 300}, func(trials []*trial) {
			for _, r := range trials {
				if r.pages > 0 {
					t.Fatalf("%v\nat %d s, with a grace of %d s: %s", l, r.now, r.grace, r.open.Summary())
				}
			}
		})
	})
}

// addDeploy replaces or scales the running servers from a time on, with mishaps, and returns those that run then.
func (l *timeline) addDeploy(at int, running []int) []int {
	switch l.IntN(4) {
	case 0: // a rolling deploy, whose old servers may end badly
		for i, old := range running {
			running[i] = l.start(at+l.IntN(20), "server")
			l.add(at+l.IntN(20), l.pickVerb("leave", "fail", "kill"), old)
			at += 20
		}
	case 1: // a release that crashes after its check, and is rolled back
		for range running {
			l.add(at+l.upTo(29), l.pickVerb("fail", "kill"), l.start(at, "server"))
		}
	case 2: // a release that cannot start
		for range l.upTo(5) {
			l.start(at+l.IntN(60), "broken")
		}
	default: // a scale-out, and later a scale-in with a kill
		first, second := l.start(at, "server"), l.start(at, "server")
		at += l.upTo(300)
		l.add(at+l.IntN(20), "leave", first)
		l.add(at+l.IntN(20), "kill", second)
	}
	return running
}

func TestPropertyDeployLeavesNoIncidentBehind(t *testing.T) {
	forTimelines(t, func(t *testing.T, l *timeline) {
		running := []int{1, 2, 3}[:l.size]
		for range l.upTo(3) {
			running = l.addDeploy(l.last+l.upTo(60, 900), running)
		}

		until := l.last + (incidenttest.DefaultTTL+incidenttest.Lapse)/second
		l.play(t, until, []int{0, 3600}, func(trials []*trial) {
			for _, r := range trials {
				if r.now == until && r.open != nil {
					t.Fatalf("%v\nat %d s, with a grace of %d s: %s", l, r.now, r.grace, r.open.Summary())
				}
			}
		})
	})
}

func TestPropertyCrashLoopPagesAtMostFiveTimes(t *testing.T) {
	forTimelines(t, func(t *testing.T, l *timeline) {
		verb, longest := l.pickVerb("fail", "kill", "critical"), l.pick(20, 100, 280)
		least := map[string]int{"kill": incidenttest.DefaultTTL / second}[verb] // a restart before the expiry may be no failure
		l.addTrouble(40*60, []string{verb}, func() int { return l.upTo(longest) }, func() int { return least + l.upTo(10, 60, 200) })

		l.play(t, 40*60, []int{5, 30}, func(trials []*trial) {
			for _, r := range trials {
				if r.upFor >= incidenttest.Calm/second { // the servers have covered for each other
					r.pages = 0
				}
				if r.pages > incidenttest.MaxPages {
					t.Fatalf("%v\nat %d s, with a grace of %d s, there have been %d pages", l, r.now, r.grace, r.pages)
				}
			}
		})
	})
}

func TestCrashLoops(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { incidenttest.RunCrashLoops(t, seed) })
	}
}
