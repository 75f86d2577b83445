package health

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
)

var randomServices = []string{"", "api", "cron", "room", "web"}

// playRandom changes a lease, the time or the whole replica.
func (w *world) playRandom(rng *rand.Rand) {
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

// responses returns all that a summary says about the namespace default.
func responses(s *Summary, now int64) string {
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

func TestFollowedSummaryEqualsACensusAndNeverChanges(t *testing.T) {
	followed := 0
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		w := newWorld(t, []registry.Retention{{}, {}, {History: history.Limits{EventMax: 30}}, {History: history.Limits{EndMax: 10}}}[seed%4])
		w.replicate()
		last := w.summarize(nil)
		for range 50 {
			then, said := w.Wall, responses(last, w.Wall)
			for range 1 + rng.IntN(4) {
				w.playRandom(rng)
			}
			during := make(chan string)
			go func() { during <- responses(last, then) }()
			s := Summarize(w.View, func() *ledger.Snapshot { return new(*w.incidents.Snapshot()) }, last) // never last itself
			if <-during != said || responses(last, then) != said {
				t.Fatalf("seed %d: a summary has changed from\n%sto\n%s", seed, said, responses(last, then))
			}
			if got, want := responses(s, w.Wall), responses(w.summarize(nil), w.Wall); got != want {
				t.Fatalf("seed %d:\n%swant\n%s", seed, got, want)
			}
			if s.replay == last.replay {
				followed++
			}
			last = s
		}
	}
	if followed < 500 {
		t.Errorf("only %d of 1,000 summaries took no census", followed)
	}
}

func TestLargeReplicaForgetsAfterABoundedDelay(t *testing.T) {
	const records = 2 * recordsPerSecond
	for name, delay := range map[string]func(*world){
		"time":   func(w *world) { w.play("1s") },
		"events": func(w *world) { w.pushOut(records * 3 / 4) },
	} {
		w := newWorld(t, registry.Retention{History: history.Limits{EventMax: records, EndMax: 1}})
		w.play("up old/a; leave a; 1m")
		w.pushOut(records)
		s := Summarize(w.View, noIncidents, nil)
		w.play("device room/b; leave b; device room/b; leave b; up new/c; fail c")
		s = Summarize(w.View, noIncidents, s)
		snapshot := Summarize(w.View, noIncidents, nil)
		if s.find("default", "old") == nil || snapshot.find("default", "old") != nil || s.Window(0, 0) != snapshot.Window(0, 0) {
			t.Fatalf("%s: want the same window as a census, and a service that it lacks", name)
		}
		for range 3 {
			delay(w)
			s = Summarize(w.View, noIncidents, s)
		}
		if s.find("default", "old") != nil {
			t.Errorf("%s: the service outlasts its records", name)
		}
	}
}

func TestSummaryCatchesUpWithManyEvents(t *testing.T) {
	for _, keep := range []uint32{0, 100} {
		w := newWorld(t, registry.Retention{History: history.Limits{EventMax: keep}})
		w.pushOut(recordsPerSecond)
		last := Summarize(w.View, noIncidents, nil)
		w.pushOut(eventsPerView + 1)
		if o, _ := Summarize(w.View, noIncidents, last).Overview("busy", wire.Window{}, nil, Page{}); o.Counts.Alive != w.Replica.Leases().Len() {
			t.Errorf("a log of %d: %d of %d leases", keep, o.Counts.Alive, w.Replica.Leases().Len())
		}
	}
}

func TestDeathsAreCountedWhenTheClockWavers(t *testing.T) {
	w := newWorld(t, registry.Retention{})
	w.play("up a api/b; 1m; fail a")
	last, died := w.summarize(nil), w.Wall
	w.play("-1500ms; fail b")
	for _, s := range []*Summary{w.summarize(last), last} {
		if o, _ := s.Overview("default", s.Window(died, w.Wall), nil, Page{}); o.Deaths != 1 || int64(o.Window.Until) != died {
			t.Errorf("%+v", o)
		}
	}
}

func TestEmptyRoomHasAnAvailability(t *testing.T) {
	w := newWorld(t, registry.Retention{})
	w.play("device room/a; leave a")
	if a, row := w.availability("room", hour); describe([]Row{row}) != "room ok 0" || a.OutageCount != 0 {
		t.Errorf("%+v, %+v", a, row)
	}
}
