package lease_test

import (
	"reflect"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// passTime advances the cluster time.
func passTime(w *testbed.HoldBench, seconds int) {
	w.T.Helper()
	for range seconds {
		w.Entry()
	}
	w.Check()
}

func state(w *testbed.HoldBench, id string) lease.State {
	l, _ := w.R.Leases().Get("ns", id)
	return l.State
}

func TestHoldHoldsAndARenewalReleases(t *testing.T) {
	w := testbed.NewHoldBench(t)
	before := w.R.Revision()
	out := w.Entry(&Hold{Term: 1, NS: "ns", Service: "web", Reason: "1 of 1", MaxMS: 60_000, Expirations: []expiry.Expiration{{Epoch: w.Epochs["a"]}}})
	ev := out.Events[0]
	if out.Holds != 1 || ev.Type != history.EventHeld || ev.Revision != before+1 || ev.Lease.State != lease.Held || ev.Lease.HeldReason != "1 of 1" || ev.Lease.Resumes != lease.Alive {
		t.Fatalf("held: %+v, %+v", out, ev.Lease)
	}
	if got := w.R.Query().Services("ns", "", 1000)[1]; got.Held != 1 || got.Alive != 2 || got.Revision != before+1 {
		t.Errorf("services: %+v", got)
	}
	want := []lease.HoldStatus{{NS: "ns", Service: "web", Held: 1, Reason: "1 of 1", EndsMS: 60_000}}
	if got := w.R.Leases().Holds(w.ClusterMS()); !reflect.DeepEqual(got, want) || w.R.Leases().CountHeld() != 1 {
		t.Errorf("holds: %+v", got)
	}
	if page := w.R.Query().List(query.Query{NS: "ns", Limit: 9, States: []lease.State{lease.Held}}); len(page.Leases) != 1 {
		t.Errorf("listed: %+v", page.Leases)
	}
	r, ev2 := w.ApplyOne(&Renew{Beats: Beats{}.Append(w.Epochs["a"], 1)})
	if r.Beats[0].Code != core.OK || r.Revision != before+2 || ev2.Type != history.EventReleased || ev2.Lease.State != lease.Alive || ev2.Lease.HeldReason != "" || ev2.Lease.Seq != 1 {
		t.Fatalf("released: %+v, %+v", r, ev2)
	}
	if w.R.Leases().Holds(w.ClusterMS()) != nil || len(testbed.HoldsOf(w.R.State)) != 0 {
		t.Error("a hold of nobody is remembered")
	}
	w.Check()
}

func TestHoldIsConditional(t *testing.T) {
	for name, prepare := range map[string]func(w *testbed.HoldBench, c *Hold){
		"another term":      func(_ *testbed.HoldBench, c *Hold) { c.Term = 2 },
		"another namespace": func(_ *testbed.HoldBench, c *Hold) { c.NS = "other" },
		"another service":   func(_ *testbed.HoldBench, c *Hold) { c.Service = "db" },
		"renewed since":     func(w *testbed.HoldBench, _ *Hold) { w.Beat(w.Epochs["a"], 1) },
		"left since":        func(w *testbed.HoldBench, _ *Hold) { w.ApplyOne(&Leave{NS: "ns", ID: "a", Epoch: w.Epochs["a"]}) },
		"held already":      func(w *testbed.HoldBench, c *Hold) { w.Entry(c) },
		"its scope rests": func(w *testbed.HoldBench, _ *Hold) {
			w.HoldLeases("web", "b")
			w.ApplyOne(&Release{NS: "ns", Service: "web"})
		},
		"its namespace rests": func(w *testbed.HoldBench, _ *Hold) {
			w.HoldLeases("", "d")
			w.ApplyOne(&Release{NS: "ns", Service: ""})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := testbed.NewHoldBench(t)
			c := &Hold{Term: 1, NS: "ns", Service: "web", MaxMS: 60_000, RestMS: 30_000, Expirations: []expiry.Expiration{{Epoch: w.Epochs["a"]}}}
			prepare(w, c)
			revision := w.R.Revision()
			if r, ev := w.ApplyOne(c); r.Affected != 0 || ev != nil || w.R.Revision() != revision || (r.Code == core.WrongTerm) != (name == "another term") {
				t.Errorf("result %+v, event %+v", r, ev)
			}
			w.Check()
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
			w := testbed.NewHoldBench(t)
			w.HoldLeases("web", "a")
			if _, ev := w.ApplyOne(end.command(w.Epochs["a"])); ev == nil || ev.Type != end.event {
				t.Fatalf("event %+v", ev)
			}
			if w.R.Leases().CountHeld() != 0 || len(testbed.HoldsOf(w.R.State)) != 0 {
				t.Errorf("holds %+v", w.R.Leases().Holds(w.ClusterMS()))
			}
			w.Check()
		})
	}
}

func TestAHeldIDIsTaken(t *testing.T) {
	w := testbed.NewHoldBench(t)
	w.HoldLeases("web", "a")
	if r, _ := w.ApplyOne(&Grant{NS: "ns", ID: "a", TTL: 500, IfAbsent: true}); r.Code != core.Taken || r.Lease.State != lease.Held {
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
			w := testbed.NewHoldBench(t)
			w.ApplyOne(&Patch{NS: "ns", ID: "a", Epoch: w.Epochs["a"], State: tt.before})
			w.HoldLeases("web", "a")
			r, ev := w.ApplyOne(&Patch{NS: "ns", ID: "a", Epoch: w.Epochs["a"], State: tt.while})
			if r.Lease.State != lease.Held || (ev == nil) != (tt.event == 0) || ev != nil && ev.Type != tt.event {
				t.Fatalf("patched: %+v, event %+v", r.Lease, ev)
			}
			_, ev = w.ApplyOne(&RenewNamed{NS: "ns", ID: "a", Epoch: w.Epochs["a"], Seq: 1})
			if ev == nil || ev.Type != history.EventReleased || ev.Lease.State != tt.want || state(w, "a") != tt.want {
				t.Fatalf("released: %+v", ev)
			}
			w.Check()
		})
	}
}

func TestOnlyAHigherSeqReleases(t *testing.T) {
	w := testbed.NewHoldBench(t)
	w.Beat(w.Epochs["a"], 5)
	w.Entry(&Hold{Term: 1, NS: "ns", MaxMS: 60_000, Expirations: []expiry.Expiration{{Epoch: w.Epochs["a"], Seq: 5}}})
	for _, seq := range []uint64{5, 4, 0, 5 + MaxJump + 1} {
		w.Beat(w.Epochs["a"], seq)
	}
	if state(w, "a") != lease.Held {
		t.Error("released by a beat that was not accepted")
	}
}

func TestReleaseEndsAHoldThatRests(t *testing.T) {
	w := testbed.NewHoldBench(t)
	w.HoldLeases("web", "a", "b")
	passTime(w, 10)
	r, ev := w.ApplyOne(&Release{NS: "ns", Service: "web"})
	if r.Affected != 2 || ev != nil || state(w, "a") != lease.Held {
		t.Fatalf("%+v, %+v", r, ev)
	}
	if got := w.R.Leases().Holds(w.ClusterMS()); len(got) != 1 || got[0].EndsMS != 0 {
		t.Errorf("holds: %+v", got)
	}
	if again, _ := w.ApplyOne(&Release{NS: "ns", Service: "web"}); again.Affected != 2 || testbed.HoldsOf(w.R.State)[testbed.ServiceName{NS: "ns", Service: "web"}].Rests != 46_000 {
		t.Errorf("again: %+v, %+v", again, testbed.HoldsOf(w.R.State))
	}
	w.ApplyOne(&Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: w.Epochs["a"]}}})
	renewLease(w, "b")
	if w.HoldLeases("web", "c") != 0 {
		t.Error("held while the scope rests")
	}
	passTime(w, 30)
	if len(testbed.HoldsOf(w.R.State)) != 0 || w.HoldLeases("web", "c") != 1 {
		t.Errorf("not held after the rest: %+v", testbed.HoldsOf(w.R.State))
	}
}

// Renew renews a held lease.
func renewLease(w *testbed.HoldBench, id string) {
	w.T.Helper()
	if r, ev := w.ApplyOne(&RenewNamed{NS: "ns", ID: id, Epoch: w.Epochs[id], Seq: 1}); r.Code != core.OK || ev.Type != history.EventReleased {
		w.T.Fatalf("renewal of %s: %+v", id, r)
	}
}

func TestReleaseOfOneServiceOfAHeldNamespace(t *testing.T) {
	w := testbed.NewHoldBench(t)
	if n := w.HoldLeases("", "a", "d", "e"); n != 3 {
		t.Fatalf("%d held", n)
	}
	if r, _ := w.ApplyOne(&Release{NS: "ns", Service: "web"}); r.Affected != 1 {
		t.Errorf("released %d", r.Affected)
	}
	got := w.R.Leases().Holds(w.ClusterMS())
	if len(got) != 2 || got[0].Held != 2 || got[0].EndsMS == 0 || got[1].Service != "web" || got[1].Held != 1 || got[1].EndsMS != 0 {
		t.Errorf("holds: %+v", got)
	}
	if w.HoldLeases("", "b") != 0 {
		t.Error("web rests, and is held with its namespace")
	}
	renewLease(w, "d")
	renewLease(w, "e")
	renewLease(w, "a")
	if h := testbed.HoldsOf(w.R.State); len(h) != 1 || h[testbed.ServiceName{NS: "ns", Service: "web"}] == nil {
		t.Errorf("holds: %+v", h)
	}
	if r, _ := w.ApplyOne(&Release{NS: "ns", Service: "nothing"}); r.Code != core.OK || r.Affected != 0 || len(testbed.HoldsOf(w.R.State)) != 1 {
		t.Errorf("of a service that is not held: %+v", r)
	}
	w.Check()
}

func TestReleaseOfANamespaceEndsAllItsHolds(t *testing.T) {
	w := testbed.NewHoldBench(t)
	w.HoldLeases("web", "a")
	w.HoldLeases("db", "d")
	if r, _ := w.ApplyOne(&Release{NS: "other", Service: ""}); r.Affected != 0 {
		t.Errorf("of another namespace: %+v", r)
	}
	if r, _ := w.ApplyOne(&Release{NS: "ns", Service: ""}); r.Affected != 2 {
		t.Errorf("released %d", r.Affected)
	}
	for _, h := range w.R.Leases().Holds(w.ClusterMS()) {
		if h.EndsMS != 0 {
			t.Errorf("goes on: %+v", h)
		}
	}
}

func TestHoldIsBounded(t *testing.T) {
	w := testbed.NewHoldBench(t)
	w.ApplyOne(&Hold{
		Term: 1, NS: "ns", Reason: string(make([]byte, 1000)), MaxMS: 1 << 63, RestMS: 1 << 63,
		Expirations: []expiry.Expiration{{Epoch: w.Epochs["a"]}},
	})
	h := testbed.HoldsOf(w.R.State)[testbed.ServiceName{NS: "ns"}]
	if len(h.Reason) != lease.MaxHoldReason || h.Ends-h.Since != lease.MaxHoldMS || h.Rests-h.Ends != lease.MaxHoldMS {
		t.Errorf("%+v", h)
	}
}

// A replayed beat from before the hold does not release a lease of a state DB from after
// it. The state to which a held lease returns survives flushes and loads.
func TestHeldLeaseOutlivesAReload(t *testing.T) {
	d := &testbed.Disk{Records: make(map[string][]byte)}
	r := NewReplica("n1")
	do := func(r *Replica, commands ...Command) Outcome {
		e := Entry{Advance: 1000, Proposer: "n1", Commands: commands}
		at := Position{Index: r.Index() + 1, Term: 1}
		out := r.Apply(at, &e, 0)
		d.Log = append(d.Log, testbed.Logged{At: at, Data: e.Append(nil), Digest: r.Digest(), Services: testbed.Services(r)})
		return out
	}
	do(r, &Grant{NS: "a", ID: "x", TTL: 10_000}, &Patch{NS: "a", ID: "x", Epoch: 1, State: new(lease.Draining)})
	d.Flush(r.State)
	d.Renewals = r.Renewals()
	do(r, &Renew{Beats: Beats{}.Append(1, 1)})
	do(r, &Hold{Term: 1, NS: "a", Reason: "1 of 1", MaxMS: 60_000, Expirations: []expiry.Expiration{{Epoch: 1, Seq: 1}}})
	d.Flush(r.State)
	do(r)
	again, err := d.Load()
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
