package history_test

import (
	"cmp"
	"slices"
	"testing"

	"pgregory.net/rapid"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
)

func outlineOf(l *lease.Lease) history.Outline {
	if l == nil {
		return history.Outline{}
	}
	traits := history.Traits{State: l.State, Critical: l.Spec.Check.Critical, Nested: l.Spec.IsNested(), Marks: l.Spec.Marks(l.ID)}
	return history.Outline{Traits: traits, Service: l.Spec.Service, Epoch: l.Epoch, Revision: l.Revision, GrantedAt: l.GrantedAt}
}

// drawRelatedCommand returns a command whose event has the parts that rules level 3 adds.
func drawRelatedCommand(rt *rapid.T, b *testbed.Bench) Command {
	id := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(rt, "id")
	l, _ := b.R.Leases().Get("related", id)
	parent, _ := b.R.Leases().Get("related", "a")
	grant := func(s lease.Spec) Command { return &Grant{NS: "related", ID: id, TTL: 1000, Spec: s} }
	return rapid.SampledFrom([]Command{
		grant(lease.Spec{Service: "web", Port: 80, Tags: []string{"x"}, Meta: []lease.Pair{{Key: "k", Value: "v"}}, OnClose: lease.OnClose{Leaves: true, GraceMS: 300}}),
		grant(lease.Spec{Owner: "ann", Address: "host"}), grant(lease.Spec{Pinged: true}), grant(lease.Spec{Parent: lease.Parent{ID: "a", Epoch: parent.Epoch}}),
		&Patch{NS: "related", ID: id, Epoch: l.Epoch, State: new(lease.Draining), Check: &lease.CheckResult{Critical: true, Output: "refused"}},
		&Leave{NS: "related", ID: id, Epoch: l.Epoch, Failed: true, Reason: "exit code 7"},
	}).Draw(rt, "related")
}

// The readers of a Snapshot skip through records by themselves, so they must follow every change of
// the encoding.
func TestSnapshotAgreesWithTheDecodedRecords(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		b := testbed.NewBenchAt(t, &SetRules{Level: core.LatestRules})
		b.Entry(&Serve{Term: b.At.Term, ClusterID: b.R.ClusterID(), Retention: Retention{History: history.Limits{EventMax: rapid.Uint32Range(1, 20).Draw(rt, "events")}}})
		for range 20 {
			b.Entry(testbed.DrawCommand(rt, b.R.Revision()), drawRelatedCommand(rt, b))
		}
		c := history.NewSnapshot(b.R.History().Mark())
		for done := false; !done; {
			done, _ = c.Step(b.R.History())
		}
		c.Finish()

		live := make(map[uint64]history.Traits)
		for _, l := range c.Leases {
			live[l.Epoch] = l.Traits
		}
		var got history.Change
		for i, kept := range c.Events {
			ev := b.R.History().EventByIndex(i)
			want := history.Change{Revision: ev.Revision, NS: ev.NS, ID: ev.ID, At: ev.At, Before: outlineOf(ev.Before), After: outlineOf(ev.Lease)}
			last := cmp.Or(ev.Before, ev.Lease)
			want.Renewed = last.Seq > 0
			if end := ev.EndRecord; end != nil {
				want.Cause, want.Died, want.SilentMS = end.Cause, end.Died(), end.LastRenewalAgeMS
			}
			_, wall := kept.Time()
			if kept.Read(&got); got != want || wall != ev.At || live[got.Before.Epoch] != got.Before.Traits {
				rt.Fatalf("got %+v\nwant %+v\nafter %+v", got, want, live[got.Before.Epoch])
			}
			if delete(live, got.Before.Epoch); ev.Lease != nil {
				live[got.After.Epoch] = got.After.Traits
			}
		}
		if len(live) != b.R.Leases().Len() {
			rt.Fatalf("%d leases, want %d", len(live), b.R.Leases().Len())
		}
		for _, kept := range slices.Concat(c.Ends[:]...) {
			end, _ := b.R.History().EndRecordOf(kept.Epoch)
			spec, _ := end.Spec()
			_, wall := kept.Time()
			if kept.Read(&got); got.Revision > c.Base || got.Died != end.Died() || wall != end.At || got.Before.Traits != outlineOf(&lease.Lease{State: lease.Alive, Spec: spec}).Traits {
				rt.Fatalf("got %+v for %+v", got, end)
			}
		}
	})
}
