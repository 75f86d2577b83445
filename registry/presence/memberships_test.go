package presence_test

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/presence"
	"github.com/rollcall/rollcall/registry/query"
)

// The script says which write of each key is the latest. MergeMeta must agree, and so must clients that
// let the newest lease win, whether they follow the events or read a snapshot.
func TestLatestWriteOfEachKeyWins(t *testing.T) {
	type write struct {
		tab, key, value string
		at              int64
	}
	rapid.Check(t, func(rt *rapid.T) {
		b, saved := testbed.NewBenchAt(t, &SetRules{Level: core.MetaOrderRules}), &testbed.Disk{Records: make(map[string][]byte)}
		epochs, seqs, metaChanged := map[string]uint64{}, map[string]uint64{}, map[string]uint64{}
		var script []write
		var former map[string]string
		for step := range 40 {
			w := write{
				tab: rapid.SampledFrom([]string{"a", "b", "c"}).Draw(rt, "tab"), key: rapid.SampledFrom([]string{"x", "y"}).Draw(rt, "key"),
				value: rapid.SampledFrom([]string{"1", "2", ""}).Draw(rt, "value"), at: int64(10 + step - rapid.SampledFrom([]int{0, 0, 5}).Draw(rt, "age")),
			}
			when := &presence.Written{Seq: uint64(step + 2), Keys: []presence.WrittenKey{{Key: w.key, MS: w.at}}}
			patch := &Patch{NS: "ns", ID: w.tab, Epoch: epochs[w.tab], Merge: &lease.MetaMerge{Set: []lease.Pair{{Key: w.key, Value: w.value}}}, Person: &PersonPatch{Written: when}}
			overwritten := func(old write) bool { return old.tab == w.tab && old.key == w.key }
			var c Command = patch
			switch action := rapid.SampledFrom([]string{"set", "set", "set", "remove", "late", "profile", "close"}).Draw(rt, "action"); {
			case epochs[w.tab] == 0:
				c = &Grant{NS: "ns", ID: w.tab, TTL: 1000, Spec: lease.Spec{Owner: "ann", Service: "doc", Meta: patch.Merge.Set}, Written: when}
				script, seqs[w.tab] = append(script, w), when.Seq
			case action == "set":
				script, seqs[w.tab] = append(slices.DeleteFunc(script, overwritten), w), when.Seq
			case action == "remove":
				patch.Merge, script = &lease.MetaMerge{Remove: []string{w.key}}, slices.DeleteFunc(script, overwritten)
			case action == "late":
				when.Seq = seqs[w.tab] - 1
			case action == "profile":
				patch.Merge, patch.Person = nil, &PersonPatch{Profile: new(fmt.Sprint(step))}
			default:
				c, script = &Leave{NS: "ns", ID: w.tab, Epoch: epochs[w.tab]}, slices.DeleteFunc(script, func(old write) bool { return old.tab == w.tab })
			}
			events := b.Entry(c).Events
			for _, ev := range events {
				if epochs[ev.ID] = ev.Epoch; ev.Lease == nil {
					delete(epochs, ev.ID)
				} else if ev.Before == nil || !slices.Equal(ev.Before.Spec.Meta, ev.Lease.Spec.Meta) {
					metaChanged[ev.ID] = ev.Revision
				}
			}
			b.Check()
			saved.Flush(b.R.State)
			saved.Renewals = b.R.Renewals()
			loaded, err := saved.Loaded()
			if err != nil || loaded.Digest() != b.R.Digest() {
				rt.Fatalf("the loaded replica differs: %v", err)
			}

			want := map[string]string{}
			slices.SortStableFunc(script, func(a, b write) int { return cmp.Compare(a.at, b.at) })
			for _, w := range script {
				want[w.key] = w.value
			}
			leases := loaded.Query().List(query.Query{NS: "ns", Limit: 10}).Leases
			for reader, got := range map[string]map[string]string{
				"MergeMeta":  presence.MergeMeta(leases),
				"a snapshot": newestWins(leases, func(l lease.Lease) uint64 { return l.Revision }),
				"a watch":    newestWins(leases, func(l lease.Lease) uint64 { return metaChanged[l.ID] }),
			} {
				if !maps.Equal(got, want) {
					rt.Fatalf("%s shows %v, want %v", reader, got, want)
				}
			}
			if len(events) == 0 && !maps.Equal(former, want) {
				rt.Fatalf("%v became %v without an event", former, want)
			}
			former = want
		}
	})
}

func newestWins(leases []lease.Lease, revision func(lease.Lease) uint64) map[string]string {
	meta := map[string]string{}
	for _, l := range slices.SortedFunc(slices.Values(leases), func(a, b lease.Lease) int { return cmp.Compare(revision(a), revision(b)) }) {
		for _, p := range l.Spec.Meta {
			meta[p.Key] = p.Value
		}
	}
	return meta
}

func TestMetaWritesCostAtMostOneEvent(t *testing.T) {
	for _, when := range []*presence.Written{nil, {Seq: 1}} {
		b := testbed.NewPeopleBench(t)
		epochs := map[string]uint64{}
		for _, id := range []string{"a", "b"} {
			r, _ := b.ApplyOne(&Grant{NS: "ns", ID: id, TTL: 1000, Spec: lease.Spec{Owner: "ann", Service: "doc", Meta: []lease.Pair{{Key: "old", Value: id}, {Key: "x", Value: id}}}})
			epochs[id] = r.Lease.Epoch
		}
		b.Entry(&SetRules{Level: core.MetaOrderRules})
		for i, step := range []struct {
			id, value string
			events    int
		}{{"a", "0", 1}, {"a", "0", 0}, {"b", "1", 1}, {"b", "2", 1}, {"a", "3", 1}} {
			out := b.Entry(&Patch{NS: "ns", ID: step.id, Epoch: epochs[step.id], Merge: &lease.MetaMerge{Set: []lease.Pair{{Key: "x", Value: step.value}}}, Person: &PersonPatch{Written: when}})
			got := presence.MergeMeta(b.R.Query().List(query.Query{NS: "ns", Limit: 10}).Leases)
			if len(out.Events) != step.events || !maps.Equal(got, map[string]string{"old": "b", "x": step.value}) {
				t.Errorf("step %d with %v: %d events, and the meta %v", i, when, len(out.Events), got)
			}
		}
		if out := b.Entry(&Patch{NS: "ns", ID: "b", Epoch: epochs["b"], Merge: &lease.MetaMerge{Set: []lease.Pair{{Key: "x", Value: "2"}}}}); (len(out.Events) > 0) != (when != nil) {
			t.Errorf("only a tab can win by repeating its value, but with %v that causes %v", when, out.Events)
		}
	}
}

func TestRoomCountFollowsPorts(t *testing.T) {
	b := testbed.NewSharedName(t, core.RoomRules)
	step := func(c Command, want presence.Count) Result {
		t.Helper()
		r := b.Expect(core.OK, c)
		if got := b.R.Presence().RoomCount("ns", "room"); got != want {
			t.Fatalf("after %+v: got %+v, want %+v", c, got, want)
		}
		return r
	}

	step(testbed.GrantInRoom("plain", lease.Spec{}), presence.Count{Leases: 2, Owners: 2})
	step(testbed.GrantInRoom("bot-2", lease.Spec{Owner: "robot", Port: 80}), presence.Count{Leases: 2, Owners: 2})
	epoch := step(testbed.GrantInRoom("eve", lease.Spec{Owner: "eva", Port: 80}), presence.Count{Leases: 2, Owners: 2}).Lease.Epoch
	step(&Patch{NS: "ns", ID: "eve", Epoch: epoch, Port: new(uint16(0))}, presence.Count{Leases: 3, Owners: 3})
	step(&Patch{NS: "ns", ID: "eve", Epoch: epoch, Port: new(uint16(81))}, presence.Count{Leases: 2, Owners: 2})
	step(&Evict{NS: "ns", ID: "eve"}, presence.Count{Leases: 2, Owners: 2})
	step(&Evict{NS: "ns", ID: "bot"}, presence.Count{Leases: 1, Owners: 1})
	step(testbed.GrantInRoom("bot-2", lease.Spec{Owner: "robot"}), presence.Count{Leases: 2, Owners: 2})
}

func TestAMembershipDoesNotWriteTheMetaOfItsOwnersInstance(t *testing.T) {
	b := testbed.NewSharedName(t, core.RoomRules)
	b.Expect(core.OK, testbed.GrantInRoom("owned", lease.Spec{Owner: "ann", Port: 80, Meta: []lease.Pair{{Key: "version", Value: "1"}}}))
	device := lease.Parent{ID: testbed.AnnsTab, Epoch: b.R.Leases().EpochOf("ns", testbed.AnnsTab)}
	b.Expect(core.OK, testbed.GrantInRoom(testbed.AnnsTab+".tab", lease.Spec{Parent: device, Meta: []lease.Pair{{Key: "version", Value: "2"}}}))

	if l, _ := b.R.Leases().Get("ns", "owned"); l.Spec.Meta[0].Value != "1" {
		t.Errorf("got the meta %v, want version 1", l.Spec.Meta)
	}
}
