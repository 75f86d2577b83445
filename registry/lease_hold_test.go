package registry

import (
	"reflect"
	"testing"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// holdBench grants leases and holds some of them.
type holdBench struct {
	*bench
	epochs map[string]uint64
}

// newHoldBench grants a, b and c of service web, d of db and e of none, TTL 10 s.
func newHoldBench(t *testing.T) *holdBench {
	t.Helper()
	w := &holdBench{newBench(t), make(map[string]uint64)}
	for id, service := range map[string]string{"a": "web", "b": "web", "c": "web", "d": "db", "e": ""} {
		r, _ := w.applyOne(&Grant{NS: "ns", ID: id, TTL: 10_000, Spec: lease.Spec{Service: service}})
		w.epochs[id] = r.Lease.Epoch
	}
	return w
}

// holdLeases applies a Hold for ids that were not renewed yet, with at most a minute and half a
// minute of rest. It returns how many of them are held.
func (w *holdBench) holdLeases(service string, ids ...string) int {
	w.t.Helper()
	c := &Hold{Term: w.at.Term, NS: "ns", Service: service, Reason: "3 of 4", MaxMS: 60_000, RestMS: 30_000}
	for _, id := range ids {
		c.Expirations = append(c.Expirations, expiry.Expiration{Epoch: w.epochs[id], AgeMS: 10_100, OverdueMS: 100})
	}
	out := w.entry(c)
	if len(out.Events) != out.Results[0].Affected {
		w.t.Fatalf("%d events of %d held", len(out.Events), out.Results[0].Affected)
	}
	w.check()
	return out.Results[0].Affected
}

// passTime advances the cluster time.
func (w *holdBench) passTime(seconds int) {
	w.t.Helper()
	for range seconds {
		w.entry()
	}
	w.check()
}

func (w *holdBench) state(id string) lease.State {
	l, _ := w.r.Leases().Get("ns", id)
	return l.State
}

func TestHoldHoldsAndARenewalReleases(t *testing.T) {
	w := newHoldBench(t)
	before := w.r.Revision()
	out := w.entry(&Hold{Term: 1, NS: "ns", Service: "web", Reason: "1 of 1", MaxMS: 60_000, Expirations: []expiry.Expiration{{Epoch: w.epochs["a"]}}})
	ev := out.Events[0]
	if out.Holds != 1 || ev.Type != history.EventHeld || ev.Revision != before+1 || ev.Lease.State != lease.Held || ev.Lease.HeldReason != "1 of 1" || ev.Lease.Resumes != lease.Alive {
		t.Fatalf("held: %+v, %+v", out, ev.Lease)
	}
	if got := w.r.Query().Services("ns", "", 1000)[1]; got.Held != 1 || got.Alive != 2 || got.Revision != before+1 {
		t.Errorf("services: %+v", got)
	}
	want := []lease.HoldStatus{{NS: "ns", Service: "web", Held: 1, Reason: "1 of 1", EndsMS: 60_000}}
	if got := w.r.Leases().Holds(w.r.core.ClusterMS); !reflect.DeepEqual(got, want) || w.r.Leases().CountHeld() != 1 {
		t.Errorf("holds: %+v", got)
	}
	if page := w.r.Query().List(query.Query{NS: "ns", Limit: 9, States: []lease.State{lease.Held}}); len(page.Leases) != 1 {
		t.Errorf("listed: %+v", page.Leases)
	}
	r, ev2 := w.applyOne(&Renew{Beats: Beats{}.Append(w.epochs["a"], 1)})
	if r.Beats[0].Code != core.OK || r.Revision != before+2 || ev2.Type != history.EventReleased || ev2.Lease.State != lease.Alive || ev2.Lease.HeldReason != "" || ev2.Lease.Seq != 1 {
		t.Fatalf("released: %+v, %+v", r, ev2)
	}
	if w.r.Leases().Holds(w.r.core.ClusterMS) != nil || len(holdsOf(w.r.State)) != 0 {
		t.Error("a hold of nobody is remembered")
	}
	w.check()
}

func TestHoldIsConditional(t *testing.T) {
	for name, prepare := range map[string]func(w *holdBench, c *Hold){
		"another term":      func(_ *holdBench, c *Hold) { c.Term = 2 },
		"another namespace": func(_ *holdBench, c *Hold) { c.NS = "other" },
		"another service":   func(_ *holdBench, c *Hold) { c.Service = "db" },
		"renewed since":     func(w *holdBench, _ *Hold) { w.beat(w.epochs["a"], 1) },
		"left since":        func(w *holdBench, _ *Hold) { w.applyOne(&Leave{NS: "ns", ID: "a", Epoch: w.epochs["a"]}) },
		"held already":      func(w *holdBench, c *Hold) { w.entry(c) },
		"its scope rests": func(w *holdBench, _ *Hold) {
			w.holdLeases("web", "b")
			w.applyOne(&Release{"ns", "web"})
		},
		"its namespace rests": func(w *holdBench, _ *Hold) {
			w.holdLeases("", "d")
			w.applyOne(&Release{"ns", ""})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newHoldBench(t)
			c := &Hold{Term: 1, NS: "ns", Service: "web", MaxMS: 60_000, RestMS: 30_000, Expirations: []expiry.Expiration{{Epoch: w.epochs["a"]}}}
			prepare(w, c)
			revision := w.r.Revision()
			if r, ev := w.applyOne(c); r.Affected != 0 || ev != nil || w.r.Revision() != revision || (r.Code == core.WrongTerm) != (name == "another term") {
				t.Errorf("result %+v, event %+v", r, ev)
			}
			w.check()
		})
	}
}

func TestHeldLeasesEndAsOthersDo(t *testing.T) {
	for name, end := range map[string]struct {
		command func(epoch uint64) Command
		event   history.EventType
	}{
		"left":     {func(epoch uint64) Command { return &Leave{NS: "ns", ID: "a", Epoch: epoch} }, history.EventLeft},
		"evicted":  {func(uint64) Command { return &Evict{NS: "ns", ID: "a"} }, history.EventEvicted},
		"replaced": {func(uint64) Command { return &Grant{NS: "ns", ID: "a", TTL: 500} }, history.EventReplaced},
		"expired":  {func(epoch uint64) Command { return &Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: epoch}}} }, history.EventExpired},
	} {
		t.Run(name, func(t *testing.T) {
			w := newHoldBench(t)
			w.holdLeases("web", "a")
			if _, ev := w.applyOne(end.command(w.epochs["a"])); ev == nil || ev.Type != end.event {
				t.Fatalf("event %+v", ev)
			}
			if w.r.Leases().CountHeld() != 0 || len(holdsOf(w.r.State)) != 0 {
				t.Errorf("holds %+v", w.r.Leases().Holds(w.r.core.ClusterMS))
			}
			w.check()
		})
	}
}

func TestAHeldIDIsTaken(t *testing.T) {
	w := newHoldBench(t)
	w.holdLeases("web", "a")
	if r, _ := w.applyOne(&Grant{NS: "ns", ID: "a", TTL: 500, IfAbsent: true}); r.Code != core.Taken || r.Lease.State != lease.Held {
		t.Errorf("%+v", r)
	}
}

func TestHeldLeaseResumesWhatItWas(t *testing.T) {
	for _, tt := range []struct {
		name          string
		before, while *lease.State
		want          lease.State
		event         history.EventType // of the patch while it is held
	}{
		{"alive", nil, nil, lease.Alive, 0},
		{"draining", new(lease.Draining), nil, lease.Draining, 0},
		{"drains while held", nil, new(lease.Draining), lease.Draining, history.EventDraining},
		{"undone while held", new(lease.Draining), new(lease.Alive), lease.Alive, history.EventUpdated},
		{"no news", new(lease.Draining), new(lease.Draining), lease.Draining, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := newHoldBench(t)
			w.applyOne(&Patch{NS: "ns", ID: "a", Epoch: w.epochs["a"], State: tt.before})
			w.holdLeases("web", "a")
			r, ev := w.applyOne(&Patch{NS: "ns", ID: "a", Epoch: w.epochs["a"], State: tt.while})
			if r.Lease.State != lease.Held || (ev == nil) != (tt.event == 0) || ev != nil && ev.Type != tt.event {
				t.Fatalf("patched: %+v, event %+v", r.Lease, ev)
			}
			_, ev = w.applyOne(&RenewNamed{"ns", "a", w.epochs["a"], 1})
			if ev == nil || ev.Type != history.EventReleased || ev.Lease.State != tt.want || w.state("a") != tt.want {
				t.Fatalf("released: %+v", ev)
			}
			w.check()
		})
	}
}

func TestOnlyAHigherSeqReleases(t *testing.T) {
	w := newHoldBench(t)
	w.beat(w.epochs["a"], 5)
	w.entry(&Hold{Term: 1, NS: "ns", MaxMS: 60_000, Expirations: []expiry.Expiration{{Epoch: w.epochs["a"], Seq: 5}}})
	for _, seq := range []uint64{5, 4, 0, 5 + MaxJump + 1} {
		w.beat(w.epochs["a"], seq)
	}
	if w.state("a") != lease.Held {
		t.Error("released by a beat that was not accepted")
	}
}

func TestReleaseEndsAHoldThatRests(t *testing.T) {
	w := newHoldBench(t)
	w.holdLeases("web", "a", "b")
	w.passTime(10)
	r, ev := w.applyOne(&Release{"ns", "web"})
	if r.Affected != 2 || ev != nil || w.state("a") != lease.Held {
		t.Fatalf("%+v, %+v", r, ev)
	}
	if got := w.r.Leases().Holds(w.r.core.ClusterMS); len(got) != 1 || got[0].EndsMS != 0 {
		t.Errorf("holds: %+v", got)
	}
	if again, _ := w.applyOne(&Release{"ns", "web"}); again.Affected != 2 || holdsOf(w.r.State)[serviceName{"ns", "web"}].Rests != 46_000 {
		t.Errorf("again: %+v, %+v", again, holdsOf(w.r.State))
	}
	w.applyOne(&Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: w.epochs["a"]}}})
	w.renewLease("b")
	if w.holdLeases("web", "c") != 0 {
		t.Error("held while the scope rests")
	}
	w.passTime(30)
	if len(holdsOf(w.r.State)) != 0 || w.holdLeases("web", "c") != 1 {
		t.Errorf("not held after the rest: %+v", holdsOf(w.r.State))
	}
}

// Renew renews a held lease.
func (w *holdBench) renewLease(id string) {
	w.t.Helper()
	if r, ev := w.applyOne(&RenewNamed{"ns", id, w.epochs[id], 1}); r.Code != core.OK || ev.Type != history.EventReleased {
		w.t.Fatalf("renewal of %s: %+v", id, r)
	}
}

func TestReleaseOfOneServiceOfAHeldNamespace(t *testing.T) {
	w := newHoldBench(t)
	if n := w.holdLeases("", "a", "d", "e"); n != 3 {
		t.Fatalf("%d held", n)
	}
	if r, _ := w.applyOne(&Release{"ns", "web"}); r.Affected != 1 {
		t.Errorf("released %d", r.Affected)
	}
	got := w.r.Leases().Holds(w.r.core.ClusterMS)
	if len(got) != 2 || got[0].Held != 2 || got[0].EndsMS == 0 || got[1].Service != "web" || got[1].Held != 1 || got[1].EndsMS != 0 {
		t.Errorf("holds: %+v", got)
	}
	if w.holdLeases("", "b") != 0 {
		t.Error("web rests, and is held with its namespace")
	}
	w.renewLease("d")
	w.renewLease("e")
	w.renewLease("a")
	if h := holdsOf(w.r.State); len(h) != 1 || h[serviceName{"ns", "web"}] == nil {
		t.Errorf("holds: %+v", h)
	}
	if r, _ := w.applyOne(&Release{"ns", "nothing"}); r.Code != core.OK || r.Affected != 0 || len(holdsOf(w.r.State)) != 1 {
		t.Errorf("of a service that is not held: %+v", r)
	}
	w.check()
}

func TestReleaseOfANamespaceEndsAllItsHolds(t *testing.T) {
	w := newHoldBench(t)
	w.holdLeases("web", "a")
	w.holdLeases("db", "d")
	if r, _ := w.applyOne(&Release{"other", ""}); r.Affected != 0 {
		t.Errorf("of another namespace: %+v", r)
	}
	if r, _ := w.applyOne(&Release{"ns", ""}); r.Affected != 2 {
		t.Errorf("released %d", r.Affected)
	}
	for _, h := range w.r.Leases().Holds(w.r.core.ClusterMS) {
		if h.EndsMS != 0 {
			t.Errorf("goes on: %+v", h)
		}
	}
}

func TestHoldIsBounded(t *testing.T) {
	w := newHoldBench(t)
	w.applyOne(&Hold{
		Term: 1, NS: "ns", Reason: string(make([]byte, 1000)), MaxMS: 1 << 63, RestMS: 1 << 63,
		Expirations: []expiry.Expiration{{Epoch: w.epochs["a"]}},
	})
	h := holdsOf(w.r.State)[serviceName{ns: "ns"}]
	if len(h.Reason) != lease.MaxHoldReason || h.Ends-h.Since != lease.MaxHoldMS || h.Rests-h.Ends != lease.MaxHoldMS {
		t.Errorf("%+v", h)
	}
}

// A replayed beat from before the hold does not release a lease of an image from after
// it. The state to which a held lease returns survives flushes and loads.
func TestHeldLeaseOutlivesAReload(t *testing.T) {
	d := &disk{records: make(map[string][]byte)}
	r := NewReplica("n1")
	do := func(r *Replica, commands ...Command) Outcome {
		e := Entry{Advance: 1000, Proposer: "n1", Commands: commands}
		at := Position{Index: r.Index() + 1, Term: 1}
		out := r.Apply(at, &e, 0)
		d.log = append(d.log, logged{at, e.Append(nil), r.Digest(), services(r.State)})
		return out
	}
	do(r, &Grant{NS: "a", ID: "x", TTL: 10_000}, &Patch{NS: "a", ID: "x", Epoch: 1, State: new(lease.Draining)})
	d.flush(r.State)
	d.renewals = r.Renewals()
	do(r, &Renew{Beats: Beats{}.Append(1, 1)})
	do(r, &Hold{Term: 1, NS: "a", Reason: "1 of 1", MaxMS: 60_000, Expirations: []expiry.Expiration{{Epoch: 1, Seq: 1}}})
	d.flush(r.State)
	do(r)
	again, err := d.load()
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range []*Replica{r, again} {
		l, _ := r.Leases().Get("a", "x")
		if l.State != lease.Held || l.Resumes != lease.Draining || l.HeldReason != "1 of 1" || l.Seq != 1 {
			t.Fatalf("%+v", l)
		}
		if ev := do(r, &Renew{Beats: Beats{}.Append(1, 2)}).Events; len(ev) != 1 || ev[0].Lease.State != lease.Draining {
			t.Errorf("released: %+v", ev)
		}
	}
	if r.Digest() != again.Digest() {
		t.Error("another state after a reload")
	}
}
