package status

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
)

// wantCounts checks that the counts of a namespace are those of its list.
func (w *world) wantCounts(things []wire.Thing) {
	w.Helper()
	want, got := map[string]int{}, map[string]int{}
	for _, t := range things {
		if want[t.Kind+" "+t.State]++; t.Severity != "" {
			want[t.Kind+" in trouble"]++
		}
	}

	for _, k := range w.snapshot().Kinds(w.ns) {
		for _, s := range k.States {
			got[k.Kind+" "+s.State] = s.Count
		}
		if k.Trouble != 0 {
			got[k.Kind+" in trouble"] = k.Trouble
		}
	}
	if !maps.Equal(got, want) {
		w.Errorf("the counts are %v, and the list has %v", got, want)
	}
}

func TestKindsAndStates(t *testing.T) {
	for _, c := range []struct{ script, want string }{
		{"serve a web; serve b web", "service web up"},
		{"serve a web; serve b web; drain a", "service web up"},
		{"serve a web; drain a", "service web draining"},
		{"start a web", "service web starting"},
		{"serve a web; leave a", "service web stopped"},
		{"serve a web; serve b web; 1m; fail a", "service web degraded!"},
		{"serve a web; serve b web; 1m; critical a", "service web degraded!"},
		{"serve a web; serve b web; hold a", "service web degraded!"},
		{"serve a web; 1m; fail a", "service web down!"},
		{"serve a web; 1m; fail a; 1m; serve a web", "service web recovering!"},
		{"serve a web; 1m; fail a; 1m; serve a web; 1m", "service web up"},
		{"serve a web; 1m; fail a; dismiss", "service web down"},
		{"serve a web; 1m; critical a; 1m; dismiss", "service web down"},
		{"serve a web; 1m; critical a; 1m; dismiss; 1s; serve a web; 1m; leave a; start a web", "service web starting"},
		{"serve a web; serve b pay; 1m; silence pay; fail a; fail b", "service web down!, service pay down~"},
		{"serve a db; ping backup db; 1s; fail a", "service db down!, job backup ok"},
		{"serve a web; work b web; 1m; fail a", "service web down!"},
		{"serve a web; expect service web", "service web degraded"},
		{"serve a web; expect service web; 1m", "service web degraded!"},
		{"serve a web; serve b web; expect instance a; fail a", "instance a dead!, service web degraded! by a"},

		{"work a; work b; work c; drain b; leave c", "instance a up, instance b draining"},
		{"work a; work b; fail a; critical b", "instance b unhealthy!, instance a dead!"},
		{"expect instance a; 1m", "instance a missing!"},

		{"boot db1; serve a db db1", "machine db1 up, service db up"},
		{"boot db1; drain agent:db1", "machine db1 draining"},
		{"boot db1; leave agent:db1", "machine db1 stopped"},
		{"boot db1; serve a db db1; 1m; expire agent:db1", "machine db1 dead!, service db down! by db1"},
		{"boot db1; 1m; expire agent:db1; dismiss", ""},
		{"boot db1; expect machine db1; leave agent:db1; 1m", "machine db1 missing!"},

		{"beat a web", "service web up"},
		{"beat a", "instance a up"},
		{"beat a web; leave a", "service web stopped"},
		{"beat a web; pause a", "service web stopped, job a paused"},
		{"beat a web; leave a; 25h", ""},

		{"ping backup cron", "job backup ok"},
		{"ping backup cron; 11s; expire backup", "job backup late!"},
		{"ping backup cron; 1s; fail backup", "job backup failed!"},
		{"ping backup cron; 1s; fail backup; dismiss", "job backup failed"},
		{"ping backup cron; 1s; fail backup; ping backup cron; 2s", "job backup ok"},
		{"ping backup cron; 1s; fail backup; pause backup", "job backup paused"},
		{"ping backup cron; 1s; fail backup; pause backup; resume backup", "job backup failed!"},
		{"ping backup cron; 1s; pause backup; resume backup", "job backup waiting"},
		{"ping backup cron; 1s; fail backup; retire backup", ""},
		{"expect job backup; ping backup cron; 1s; fail backup; pause backup", "job backup paused"},
		{"expect job backup; ping backup cron; 1s; fail backup; retire backup", ""},

		{"lock orders/1 a; lock orders/1 b", "lock orders/1 held"},
		{"lock orders/1 a; unlock orders/1 a", ""},
		{"lock orders/1 a; 11s; kill orders/1 a", "lock orders/1 vacant!"},
		{"lock orders/1 a; lock orders/1 b; 11s; kill orders/1 a", "lock orders/1 recovering!"},

		{"device valve valves", "device valve online"},
		{"device a valves; device b valves; expect service valves; 1m", "service valves up, device a online, device b online"},
		{"device a valves; expect service valves; 1m; dismiss", "service valves degraded, device a online"},
		{"boot a; boot b; expect service rollcall-agent; 1m", "machine a up, machine b up, service rollcall-agent up"},
		{"device valve valves; expire valve; 48h", "device valve offline"},
		{"device valve valves; expect instance valve; expire valve", "device valve offline!"},
		{"device valve valves; leave valve; expect instance valve; 1m", "device valve offline!"},
		{"tab t1 ann; tab t2 bob; join m1 lobby t1; join m2 lobby t2; leave t2", "room lobby occupied, person ann online, person bob offline"},
	} {
		t.Run(c.script, func(t *testing.T) {
			w := newWorld(t)
			for step := range strings.SplitSeq(c.script, ";") {
				w.play(step)
				w.wantCounts(w.list(Query{Limit: 1}))
			}
			if got := brief(w.list(Query{Limit: 100})); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestDeathIsTroubleBeforeTheLeaderHasEvaluatedIt(t *testing.T) {
	w := newWorld(t)
	w.play("boot db1; serve a web; ping backup; ping flaky; tolerate flaky; 1m")
	w.apply(w.command("expire", "agent:db1", "", ""), w.command("fail", "a", "", ""))
	w.apply(w.command("fail", "backup", "", ""), w.command("fail", "flaky", "", ""))

	if got, want := brief(w.list(Query{Limit: 10, Trouble: true})), "machine db1 dead!, service web down!, job backup failed!"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPauseEndsTroubleBeforeTheLeaderHasEvaluatedIt(t *testing.T) {
	w := newWorld(t)
	w.play("ping backup cron; 1s; fail backup")
	w.apply(w.command("pause", "backup", "", ""))

	if got, want := brief(w.list(Query{Limit: 10})), "job backup paused"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}

	verdict := w.snapshot().Verdict([]string{wire.DefaultNS}, Cluster{}, anybody{})
	if got, want := verdict.Headline, "No incident is open"; got != want {
		t.Errorf("got the headline %q, want %q", got, want)
	}
}

func TestSinceIsWhenTheStateBegan(t *testing.T) {
	w := newWorld(t)
	w.play("serve a web; serve b web; lock x a; lock x b; tab t1 ann; 1m; fail a; 1m; fail b; 1m; unlock x a; 1m; join m lobby t1; 1m")

	minutes := map[string]int64{}
	for _, found := range w.list(Query{Limit: 10}) {
		minutes[found.Name] = (int64(found.Since) - dawn) / 60_000
	}
	if want := map[string]int64{"ann": 0, "web": 2, "x": 3, "lobby": 4}; !maps.Equal(minutes, want) {
		t.Errorf("got %v, want %v", minutes, want)
	}
}

func TestNames(t *testing.T) {
	w := newWorld(t)
	w.play("boot db1; serve web-1 web db1; ping web cron; lock orders/1 a; tab t1 ann; join m1 lobby t1; device valve valves")
	w.play("lock gone/1 a; 11s; kill gone/1 a; dismiss")

	for name, want := range map[string]string{
		"web": "service web up, job web ok", "web-1": "instance web-1 up", "DB1": "machine db1 up", "agent:db1": "machine db1 up",
		"orders/1": "lock orders/1 held", contenderID("orders/1", "a"): "lock orders/1 held", "gone/1": "lock gone/1 free",
		"ann": "person ann online", "m1": "person ann online", "lobby": "room lobby occupied", "valve": "device valve online",
		"valves": "", "cron": "", "rollcall-agent": "", "nothing": "",
	} {
		if got := brief(w.list(Query{Name: name, Limit: 1})); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}

	if got, want := brief(w.list(Query{Text: "s/1", Limit: 1})), "lock orders/1 held"; got != want {
		t.Errorf("a part of a name: got %q, want %q", got, want)
	}
}

func TestParts(t *testing.T) {
	w := newWorld(t)
	w.play("boot db1 host1; boot pi1 raspberrypi; boot pi2 raspberrypi; work sensor sensors raspberrypi")
	w.play("serve a web db1; serve b web db1; serve c web; ping backup web; work cleaner tidy host1; 1m; critical c; fail a")
	w.play("tab t1 ann; tab t2 ann; tab t3 bob; join m1 lobby t1; join m2 lobby t2; join m3 lobby t3; join m4 games t1; device valve lobby")

	for _, c := range []struct{ kind, name, want string }{
		{thing.Service, "web", "instance a dead, instance b up, instance c unhealthy"},
		{thing.Machine, "db1", "instance a dead, instance b up, instance cleaner up"},
		{thing.Machine, "pi1", ""},
		{thing.Room, "lobby", "person ann online, person bob online"},
		{thing.Person, "ann", "room games occupied, room lobby occupied"},
		{thing.Device, "valve", ""},
	} {
		for _, limit := range []int{1, 2, 100} {
			var parts []wire.Thing
			for s, q := w.snapshot(), (Query{Caller: anybody{}, Limit: limit}); ; {
				d, next, _ := s.Describe(w.ns, c.kind, c.name, &q)
				if parts, q.After = append(parts, d.Parts...), next; next == "" {
					break
				}
			}
			if got := brief(parts); got != c.want {
				t.Errorf("%s %s in pages of %d: got %q, want %q", c.kind, c.name, limit, got, c.want)
			}
		}
	}
}

// fill adds n things of each kind, named by the kind and a number.
func (w *world) fill(n int) {
	for i := range n {
		name := func(kind string) string { return fmt.Sprintf("%s-%06d", kind, i) }
		w.apply(w.command("boot", name(thing.Machine), "", ""), w.command("serve", name("id"), name(thing.Service), ""),
			w.command("work", name(thing.Instance), "", ""), w.command("ping", name(thing.Job), "", ""), w.command("lock", name(thing.Lock), "a", ""),
			w.command("device", name(thing.Device), "", ""), w.command("tab", name("tab"), name(thing.Person), ""))
		w.apply(w.command("join", name("member"), name(thing.Room), name("tab")))
	}
}

func TestPagesHaveEachThingOnce(t *testing.T) {
	const n = 2*stepSize + 1
	w := newWorld(t)
	var want []string
	for _, w.ns = range []string{"a", "b"} {
		w.fill(n)
		w.play("fail instance-000007; fail id-000600")
		for _, kind := range []string{thing.Machine, thing.Service, thing.Instance, thing.Job, thing.Lock, thing.Device, thing.Room, thing.Person} {
			for i := range n {
				want = append(want, fmt.Sprintf("%s %s-%06d", w.ns, kind, i))
			}
		}
	}
	slices.Sort(want)

	for _, limit := range []int{3, 100, stepSize, wire.MaxLimit} {
		things := w.list(Query{Namespaces: []string{"a", "b"}, Limit: limit})
		if first := brief(things[:5]); strings.Count(first, "!") != 4 {
			t.Errorf("the list begins with %s", first)
		}

		var got []string
		for _, found := range things {
			got = append(got, found.NS+" "+found.Name)
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("pages of %d have %d things, want %d", limit, len(got), len(want))
		}
	}

	if got := w.list(Query{Text: "-001024", Limit: 1}); len(got) != 8 {
		t.Errorf("the last of each kind: %s", brief(got))
	}
}

func TestSearchOfManyPeopleEndsItsPageEarly(t *testing.T) {
	w := newWorld(t)
	var batch []registry.Command
	for i := range (maxSteps + 1) * stepSize {
		if batch = append(batch, w.command("tab", fmt.Sprint("t", i), fmt.Sprint("p", i), "")); len(batch) == stepSize {
			w.apply(batch...)
			batch = nil
		}
	}
	w.apply(w.command("tab", "last", "zoe", ""))

	q := Query{Namespaces: []string{w.ns}, Text: "zo", Caller: anybody{}, Limit: 10}
	if things, next := w.snapshot().List(&q); len(things) > 0 || next == "" {
		t.Errorf("the first page has %q, and continues at %q", brief(things), next)
	}
	if got := brief(w.list(q)); got != "person zoe online" {
		t.Errorf("all pages have %q", got)
	}
}

// BenchmarkFirstPage has 300,000 leases: 37,500 things of each of the eight kinds.
func BenchmarkFirstPage(b *testing.B) {
	w := newWorld(b)
	each := 37_500
	if testing.Short() {
		each = 100
	}
	w.fill(each)

	page := func() {
		s := w.snapshot()
		s.List(&Query{Namespaces: []string{w.ns}, Caller: anybody{}, Limit: 100})
		s.Kinds(w.ns)
	}
	b.Run("first", func(b *testing.B) {
		for b.Loop() {
			w.follower = NewFollower(w.View, w.incidents.Snapshot)
			page()
		}
	})
	b.Run("later", func(b *testing.B) {
		for b.Loop() {
			page()
		}
	})
}
