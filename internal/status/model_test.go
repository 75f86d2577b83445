package status

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// model counts the leases of one service after each step.
type model struct {
	counts wire.Counts
	deaths []int64
	alive  []int // for each second since dawn; -1 before the first instance
}

func (m *model) count(w *scene, service string) {
	m.counts = wire.Counts{}
	for i := range modelIDs {
		switch l, _ := w.Replica.Leases().Get("default", fmt.Sprint(service, i)); {
		case l.State == lease.Alive:
			m.counts.Alive++
		case l.State == lease.Held:
			m.counts.Held++
		case l.Spec.Check.Critical:
			m.counts.Critical++
		case l.State == lease.Draining:
			m.counts.Draining++
		}
	}
}

const modelIDs = 6

// step makes a random change of a service.
func (m *model) step(w *scene, rng *rand.Rand, service string) {
	id, birth := fmt.Sprint(service, rng.IntN(modelIDs)), map[string]string{"web": "up", "cron": "ping"}[service]
	verbs := []string{"leave", "fail", "evict", "expire", "drain", "critical", "pass", birth, "hold"}
	if service == "cron" {
		verbs = verbs[:4]
	}
	verb := verbs[rng.IntN(len(verbs))]
	switch _, lives := w.Replica.Leases().Get("default", id); {
	case !lives:
		verb = birth
	case verb == "fail" || verb == "evict" || verb == "expire":
		m.deaths = append(m.deaths, w.Wall)
	}
	w.apply(w.command(verb, service+"/"+id))
	m.count(w, service)
}

func TestAgainstANaiveReplay(t *testing.T) {
	for seed := range uint64(150) {
		rng := rand.New(rand.NewPCG(seed, 0))
		w := newScene(t, registry.Retention{History: history.Limits{EventMax: []uint32{0, 0, 5, 40}[seed%4]}})
		models := map[string]*model{"web": {}, "cron": {}}
		for range 1 + rng.IntN(120) {
			service := []string{"web", "web", "cron"}[rng.IntN(3)]
			models[service].step(w, rng, service)
			seconds := 1 + rng.IntN([]int{5, 60, 200}[rng.IntN(3)])
			w.wait(int64(seconds) * 1000)
			for name, m := range models {
				alive := m.counts.Alive
				if name != service && (len(m.alive) == 0 || m.alive[len(m.alive)-1] < 0) {
					alive = -1
				}
				m.alive = append(m.alive, slices.Repeat([]int{alive}, seconds)...)
			}
		}
		span := 1 + rng.IntN(150) // minutes, so that an interval of the series is whole seconds
		o, rows := w.overview(int64(span) * minute)
		for _, row := range rows {
			want := models[row.Service].health(w.Wall, span, o.Window)
			open := slices.ContainsFunc(w.incidents.Snapshot().Open, func(in *incident.Incident) bool { return in.Service == row.Service })
			if trouble := row.Status == wire.StatusDown || row.Status == wire.StatusDegraded; trouble != (open || row.Counts.Held > 0) {
				t.Errorf("seed %d, %s is %s, and has an open incident: %v", seed, row.Service, row.Status, open)
			}
			row.Counts.Missing = 0
			got := wire.ServiceHealth{Counts: row.Counts, Deaths: row.Deaths, Series: row.Series}
			if fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("seed %d, %s:\n got %+v\nwant %+v", seed, row.Service, got, want)
			}
		}
		if got, want := live(o.Counts), live(models["web"].counts); got != want { // the jobs of cron are no instances
			t.Errorf("seed %d: got %d instances, want %d", seed, got, want)
		}
	}
}

func (m *model) health(now int64, span int, w wire.Window) wire.ServiceHealth {
	h := wire.ServiceHealth{Counts: m.counts, Series: slices.Repeat([]int{-1}, wire.SeriesLength)}
	for _, at := range m.deaths {
		if at >= int64(w.Since) {
			h.Deaths++
		}
	}
	for second, alive := range m.alive {
		at := dawn + int64(second)*1000
		if alive < 0 || at < int64(max(w.Since, w.KeptSince)) || at >= now {
			continue
		}
		if fewest := &h.Series[int(at-int64(w.Since))/1000/span]; *fewest < 0 || alive < *fewest {
			*fewest = alive
		}
	}
	if slices.Min(h.Series) == m.counts.Alive && slices.Max(h.Series) == m.counts.Alive {
		h.Series = nil
	}
	return h
}

// For the race detector: a follower reads records after it has released the lock.
func TestFollowersRunBesideAWriter(t *testing.T) {
	w := newScene(t, registry.Retention{History: history.Limits{EventMax: 50, EndMax: 100}})
	var mu sync.RWMutex
	var readers sync.WaitGroup
	var done atomic.Bool
	readers.Go(func() {
		for !done.Load() {
			s := NewFollower(func(f func(*registry.Replica, time.Duration)) {
				mu.RLock()
				defer mu.RUnlock()
				w.View(f)
			}, noIncidents).Snapshot()
			if o, _ := s.Overview("default", s.Window(0, 0), nil, Page{Limit: 1}); live(o.Counts) != 0 {
				t.Errorf("%+v between two entries", o.Counts)
			}
		}
	})
	defer readers.Wait()
	defer done.Store(true)
	for i := range 300 {
		func() {
			mu.Lock()
			defer mu.Unlock()
			w.play(strings.ReplaceAll("up #; beat #; critical #; 1s; expire #", "#", fmt.Sprint("a", i)))
		}()
		runtime.Gosched()
	}
}

// A log of 5 events turns over between any two steps; the longer one never does.
func TestCountsAreExactWhileLeasesChange(t *testing.T) {
	const leases = 7000
	for _, events := range []uint32{5, 2000} {
		w, rng := newScene(t, registry.Retention{History: history.Limits{EventMax: events}}), rand.New(rand.NewPCG(1, 0))
		w.play("up" + ids("w#", leases))
		wantAt := map[uint64]wire.Counts{} // by revision
		follower := NewFollower(func(f func(*registry.Replica, time.Duration)) {
			for range max(0, 100-10*len(wantAt)) { // the first views are those of the history snapshot
				id, verb := fmt.Sprint("w", rng.IntN(leases)), []string{"up", "drain", "leave"}[rng.IntN(3)]
				if _, lives := w.Replica.Leases().Get("default", id); lives || verb == "up" {
					w.apply(w.command(verb, id))
				}
			}
			c := w.Replica.Query().Services("default", "", 1)[0]
			wantAt[w.Revision()] = wire.Counts{Alive: c.Alive, Draining: c.Draining}
			w.View(f)
		}, noIncidents)

		s := follower.Snapshot()
		o, _ := s.Overview("default", s.Window(0, w.Wall), nil, Page{})
		if want := wantAt[follower.replay.revision]; o.Counts != want || len(wantAt) < 4 {
			t.Errorf("%d events: got %+v after %d views, want %+v", events, o.Counts, len(wantAt), want)
		}
	}
}
