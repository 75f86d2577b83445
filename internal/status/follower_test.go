package status

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

var randomServices = []string{"", "api", "cron", "room", "web"}

// playRandom changes a lease, the time or the whole replica.
func (w *scene) playRandom(rng *rand.Rand) {
	pick := func(words string) string { list := strings.Fields(words); return list[rng.IntN(len(list))] }
	id, service := fmt.Sprint("i", rng.IntN(8)), randomServices[rng.IntN(len(randomServices))]
	verb := pick(map[string]string{"": "run device", "api": "run", "cron": "ping", "room": "device", "web": "up up unready device"}[service])
	if l, lives := w.Replica.Leases().Get("default", id); lives && l.Spec.Pinged {
		verb = pick("leave fail expire")
	} else if lives {
		verb = pick("leave leave fail expire drain critical pass hold " + verb)
	}
	w.play(verb + " " + service + "/" + id + ";" + pick("0s 0s 0s 1s 20s 10m"))
	if rng.IntN(100) == 0 {
		w.play(pick("restore -3h"))
	}
}

// responses returns all that an overview says about the namespace default.
func responses(s *Snapshot, now int64) string {
	window := s.Window(now-hour, now)
	o, rows := s.Overview("default", window, nil, Page{Limit: wire.MaxLimit})
	text := fmt.Sprintln(o, rows, s.Namespaces(window, nil, Page{Limit: 9}))
	for _, service := range randomServices {
		if a, row, _ := s.Availability("default", service, window); row.Status != wire.StatusOK && row.Status != "" || live(row.Counts) > 0 {
			text += fmt.Sprintln(a, row)
		}
	}
	return text
}

// things returns all things of the namespace default, with their counts and the verdict.
func things(s *Snapshot) string {
	list, _ := s.List(&Query{Namespaces: []string{"default"}, Caller: anybody{}, Limit: wire.MaxLimit})
	text, _ := json.Marshal([]any{list, s.Kinds("default"), s.Verdict([]string{"default"}, Cluster{}, anybody{})})
	return string(text)
}

// states returns the part of an overview that needs neither events nor end records.
func states(s *Snapshot) (lines []string) {
	_, rows := s.Overview("default", s.Window(s.wall+1, s.wall), nil, Page{Limit: wire.MaxLimit})
	for _, row := range rows {
		if live(row.Counts) > 0 || row.Status != wire.StatusStopped {
			lines = append(lines, fmt.Sprint(row.Service, row.Status, row.Counts))
		}
	}
	return slices.Sorted(slices.Values(lines))
}

func TestFollowerAgreesWithANewOneAndSnapshotsNeverChange(t *testing.T) {
	followed := 0
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		keep := []registry.Retention{{}, {}, {History: history.Limits{EventMax: 30}}, {History: history.Limits{EndMax: 10}}}[seed%4]
		w := newScene(t, keep)
		w.replicate()
		f := NewFollower(w.View, w.incidents.Snapshot)
		last := f.Snapshot()
		knowsAll := keep.History.EventMax == 0 // a new follower has the same events, and the same times

		for range 50 {
			then, said, replay := w.Wall, responses(last, w.Wall), f.replay
			for range 1 + rng.IntN(4) {
				before := w.Wall
				w.playRandom(rng)
				knowsAll = knowsAll && w.Wall >= before
			}

			during := make(chan string)
			go func() { during <- responses(last, then) }()
			s := f.Snapshot()
			if <-during != said || responses(last, then) != said {
				t.Fatalf("seed %d: a snapshot has changed from\n%sto\n%s", seed, said, responses(last, then))
			}

			fresh := w.fresh()
			if got, want := states(s), states(fresh); !slices.Equal(got, want) {
				t.Fatalf("seed %d: got %q, want %q", seed, got, want)
			}
			if got, want := responses(s, w.Wall), responses(fresh, w.Wall); got != want && knowsAll {
				t.Fatalf("seed %d: got\n%swant\n%s", seed, got, want)
			}

			if f.replay == replay {
				followed++
			}
			last = s
		}
	}
	if followed < 900 {
		t.Errorf("got %d of 1,000 snapshots without a new replay, want at least 900", followed)
	}
}

// randomStep returns a step of a world that changes a thing of any kind.
func randomStep(rng *rand.Rand) string {
	steps := strings.Split(`serve s# web;serve s# db m#;start s# web;beat s# web;work w#;work j# cron;boot m#;ping j# cron;ping j#;`+
		`pause j#;resume j#;retire j#;expect job j#;expect machine m#;expect instance s#;expect service web;expect service valves;rest valves;`+
		`device d# valves;tab t# ann;join r# lobby t#;lock x h#;silence web;dismiss;1s;20s;10m;`+
		`leave @;leave @;fail @;fail @;expire @;expire @;drain @;critical @;hold @`, ";")
	ids := strings.Fields("s# s# w# j# agent:m# d# t# r#")

	step := strings.ReplaceAll(steps[rng.IntN(len(steps))], "@", ids[rng.IntN(len(ids))])
	return strings.ReplaceAll(step, "#", fmt.Sprint(rng.IntN(2)))
}

func TestFollowedThingsEqualThoseOfANewFollower(t *testing.T) {
	for seed := range uint64(30) {
		rng := rand.New(rand.NewPCG(seed, 0))
		w := newWorld(t)

		var script []string
		for range 100 {
			step := randomStep(rng)
			script = append(script, step)
			if !w.try(step) {
				continue
			}
			if rng.IntN(2) == 0 { // or else the leader is behind
				w.leader.Tick(t.Context())
			}

			got, want := things(w.snapshot()), things(NewFollower(w.View, w.incidents.Snapshot).Snapshot())
			if got != want {
				t.Fatalf("seed %d, after %q:\n got %s\nwant %s", seed, script, got, want)
			}
		}
	}
}

// try applies a step without the leader, and reports whether the replica has accepted it.
func (w *world) try(step string) bool {
	if d, err := time.ParseDuration(step); err == nil {
		w.Advance(min(d.Milliseconds(), 300_000))
		return true
	}

	words := append(strings.Fields(step), "", "", "")
	c := w.command(words[0], words[1], words[2], words[3])
	if write, isJob := c.(*registry.WriteJob); isJob && write == nil {
		return false
	}
	return w.Apply(c).Results[0].Code == core.OK
}

func TestFollowerForgetsWhatTheReplicaHasDropped(t *testing.T) {
	w := newScene(t, registry.Retention{History: history.Limits{EventMS: hour, EndMS: 2 * hour}})
	w.replicate()
	f := NewFollower(w.View, w.incidents.Snapshot)
	w.apply(&registry.Grant{NS: "visited", ID: "tab", TTL: ttl, Spec: lease.Spec{Owner: "ann"}}, &registry.Evict{NS: "visited", ID: "tab"})
	w.play("run old/a rollcall-agent/agent:db1; up b c; 1m; leave a agent:db1; fail c; up c")
	f.Snapshot()
	replay := f.replay

	for _, step := range []struct{ wait, things, namespaces string }{
		{"90m", "machine db1 stopped, service old stopped, service web up", "[default visited]"},
		{"1h", "service web up", "[default]"},
	} {
		w.play(step.wait)
		s := f.Snapshot()
		list, _ := s.List(&Query{Namespaces: []string{"default"}, Caller: anybody{}, Limit: 9})
		if got := brief(list); got != step.things {
			t.Errorf("after %s: got %q, want %q", step.wait, got, step.things)
		}
		if got := fmt.Sprint(s.Covered(anybody{})); got != step.namespaces {
			t.Errorf("after %s: got the namespaces %s, want %s", step.wait, got, step.namespaces)
		}
	}

	for _, step := range []string{"drain b", "26h", "pass b"} {
		w.play(step)
		f.Snapshot()
	}
	web, _ := f.Snapshot().contentsOf("default").services.find("web")
	if len(web.points) != 2 || len(web.deaths) != 0 {
		t.Errorf("got the points %v and the deaths %v, want the last two points and no death", web.points, web.deaths)
	}
	if n := f.replay.rosters["default"]; len(f.replay.rosters) != 1 || len(n.services) != 1 || len(n.ended) != 0 {
		t.Errorf("got %d rosters, %d services and %d ended things, want 1, 1 and 0", len(f.replay.rosters), len(n.services), len(n.ended))
	}
	if f.replay != replay {
		t.Error("the follower has read the whole replica again")
	}
}

func TestFollowerCatchesUpWithManyEvents(t *testing.T) {
	for _, keep := range []uint32{0, 100} {
		w := newScene(t, registry.Retention{History: history.Limits{EventMax: keep}})
		f := NewFollower(w.View, noIncidents)
		f.Snapshot()

		w.pushOut(eventsPerView + 1)
		if got, want := f.Snapshot().contentsOf("busy").lone.Alive, w.Replica.Leases().Len(); got != want {
			t.Errorf("with a log of %d: got %d leases, want %d", keep, got, want)
		}
	}
}

func TestDeathsCountOnceAlthoughEventsAreLost(t *testing.T) {
	w := newScene(t, registry.Retention{History: history.Limits{EventMax: 5}})
	f := NewFollower(w.View, noIncidents)
	w.play("up a b c d e; fail a")
	f.StartCounting()

	w.play("fail b")
	f.Snapshot()
	w.play("expire c; evict d")
	w.pushOut(10)

	if got := f.Snapshot().FiguresOf("default", "web"); got.Expired != 1 || got.Failed != 2 {
		t.Errorf("got %d expired and %d failed, want 1 and 2", got.Expired, got.Failed)
	}
}

func TestRunningFollowerMissesNoEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newScene(t, registry.Retention{History: history.Limits{EventMax: 50}})
		f := NewFollower(w.View, noIncidents)
		go f.Run(t.Context())
		synctest.Wait()

		for range 10 {
			w.pushOut(40)
			<-time.After(followEvery)
			synctest.Wait()
		}
		if got := f.Snapshot().work.Load(); got != 0 {
			t.Errorf("got the work %d for a request, want 0", got)
		}
	})
}

func TestDeathsAreCountedWhenTheClockWavers(t *testing.T) {
	w := newScene(t, registry.Retention{})
	f := NewFollower(w.View, w.incidents.Snapshot)
	w.play("up a api/b; 1m; fail a")
	last, died := f.Snapshot(), w.Wall

	w.play("-1500ms; fail b")
	for _, s := range []*Snapshot{f.Snapshot(), last} {
		if o, _ := s.Overview("default", s.Window(died, w.Wall), nil, Page{}); o.Deaths != 1 || int64(o.Window.Until) != died {
			t.Errorf("%+v", o)
		}
	}
}
