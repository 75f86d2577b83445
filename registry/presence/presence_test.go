package presence_test

import (
	"fmt"
	"maps"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/presence"
	"github.com/rollcall/rollcall/registry/query"
)

// BenchmarkOwnersPage lists 100 offline owners that are spread over a fleet.
func BenchmarkOwnersPage(t *testing.B) {
	for _, n := range []int{1000, 100_000} {
		t.Run(fmt.Sprint(n), func(t *testing.B) {
			b := testbed.NewEndsBench(t, core.FleetRules, 100)
			for i := range n {
				if id := fmt.Sprint("valve-", i); i%(n/100) == 0 {
					b.Come("ns", id, lease.Spec{Owner: id}, true)
				} else {
					b.Entry(&Grant{NS: "ns", ID: id, TTL: 1000, Spec: lease.Spec{Owner: id}})
				}
			}
			for t.Loop() {
				b.R.Presence().Owners(presence.OwnerQuery{NS: "ns", Offline: true, Limit: 100})
			}
		})
	}
}

func TestAnOwnerHasAtMostMaxDevices(t *testing.T) {
	b, batch := testbed.NewPresenceBench(t), new(GrantBatch)
	for i := range mail.MaxDevices + 1 {
		batch.Grants = append(batch.Grants, *testbed.DeviceOf("ann", fmt.Sprint("d", i)))
	}
	if beats := b.Entry(batch).Results[0].Beats; beats[mail.MaxDevices-1].Code != core.OK || beats[mail.MaxDevices].Code != core.OverOwnerLimit {
		t.Errorf("the last outcomes are %+v", beats[mail.MaxDevices-1:])
	}
	b.MustGrant(testbed.DeviceOf("ann", "d0"))
}

func TestOwnerIsOnlineWhileItHasADevice(t *testing.T) {
	b := testbed.NewPresenceBench(t)
	phone := b.WantEvents("registered phone first", testbed.DeviceOf("ann", "phone"))[0].Lease
	tab := b.WantEvents("registered tab", testbed.DeviceOf("ann", "tab"))[0].Lease
	b.WantEvents("registered m1, registered m2", testbed.ChildOf(phone, "m1", "lobby"), testbed.ChildOf(tab, "m2", "lobby"))
	if got := b.R.Presence().Count("ns", "lobby"); got != (presence.Count{Leases: 2, Owners: 1}) || len(b.R.Presence().Devices("ns", "ann")) != 2 {
		t.Errorf("the room has %+v", got)
	}
	b.WantEvents("left tab, left m2", &Leave{NS: "ns", ID: "tab", Epoch: tab.Epoch})
	left := b.Wall
	events := b.WantEvents("expired phone last, expired m1", &Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: phone.Epoch}}})
	b.Reload()
	if got := b.R.Presence().Of("ns", "ann"); got != (presence.Presence{LastSeen: left}) || events[0].LastSeen != left {
		t.Errorf("%+v, want the time when the tab left, %d, since the phone was silent before", got, left)
	}
	b.WantEvents("registered pc first, replaced pc", testbed.DeviceOf("ann", "pc"), testbed.DeviceOf("ann", "pc"))
	b.WantEvents("replaced pc first last", testbed.DeviceOf("bob", "pc"))
}

func TestDeviceBehindAGatewayWasLastSeenWithIt(t *testing.T) {
	b := testbed.NewPresenceBench(t)
	gateway := b.MustGrant(testbed.DeviceOf("", "gateway"))
	c := testbed.ChildOf(gateway, "phone", "")
	c.Spec.Owner = "ann"
	b.WantEvents("registered phone first", c)
	b.Beat(gateway.Epoch, 1)
	heard := b.Wall
	b.WantEvents("expired gateway, expired phone last", &Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: gateway.Epoch, Seq: 1}}})
	if got := b.R.Presence().Of("ns", "ann").LastSeen; got != heard {
		t.Errorf("last seen at %d, want %d", got, heard)
	}
}

func TestLastSeenAndEndRecordsHaveLimitsOfTheirOwn(t *testing.T) {
	b := testbed.NewPresenceBench(t)
	b.Entry(&Serve{Term: 1, ClusterID: "c", Retention: Retention{History: history.Limits{EndMax: 3}}})
	b.R.Presence().LimitLastSeen(2, 4)
	visit := func(ns, owner string) {
		b.Entry(&Grant{NS: ns, ID: owner, TTL: 1000, Spec: lease.Spec{Owner: owner}}, &Evict{NS: ns, ID: owner})
	}
	seen := func(ns, owner string) bool { return b.R.Presence().Of(ns, owner).LastSeen != 0 }
	visit("quiet", "ann")
	for _, owner := range []string{"a", "b", "c"} {
		visit("busy", owner)
	}
	parent := b.MustGrant(testbed.DeviceOf("typist", "p"))
	for range 10 {
		b.Entry(testbed.ChildOf(parent, "flag", "room"), &Leave{NS: "ns", ID: "flag", Epoch: b.R.Revision() + 1})
	}
	if _, kept := b.R.History().EndRecord("busy", "a"); !kept || b.R.History().CountEnds() != 6 || b.R.History().Flapping("ns", "flag", b.ClusterMS()) {
		t.Errorf("flags have pushed out an end record, are not limited, or flap")
	}
	if !seen("quiet", "ann") || seen("busy", "a") || !seen("busy", "b") {
		t.Errorf("the limit of a namespace: %d owners", b.R.Presence().Len())
	}
	visit("third", "a")
	if visit("fourth", "a"); seen("quiet", "ann") {
		t.Error("the limit of all namespaces does not hold")
	}
	CoreOf(b.R.State).ClusterMS += presence.LastSeenMS - 1000
	if b.Entry(); !seen("fourth", "a") || seen("third", "a") || b.R.Presence().Len() != 2 {
		t.Errorf("after 30 days: %d owners", b.R.Presence().Len())
	}
	b.Reload()
}

func drawPresenceCommand(t *rapid.T, s *State) Command {
	id := rapid.SampledFrom([]string{"a", "b", "c", "d", "e"})
	l, _ := s.Leases().Get("ns", id.Draw(t, "lease"))
	expiration := []expiry.Expiration{{Epoch: l.Epoch, Seq: l.Seq}}
	switch rapid.IntRange(0, 11).Draw(t, "command") {
	case 0:
		return &LeaveIdle{Leave: Leave{NS: "ns", ID: l.ID, Epoch: l.Epoch}, Seq: l.Seq}
	case 1:
		return &Expire{Term: 1, Expirations: expiration}
	case 2:
		return &Hold{Term: 1, NS: "ns", Reason: "why", MaxMS: 1 << 20, Expirations: expiration}
	case 3:
		return &Renew{Beats: Beats{}.Append(l.Epoch, l.Seq+1)}
	case 4:
		return &Patch{NS: "ns", ID: l.ID, Epoch: l.Epoch, Merge: &lease.MetaMerge{Set: testbed.DrawMeta(t), Remove: []string{"k"}}}
	}
	c := testbed.DeviceOf(rapid.SampledFrom([]string{"", "ann", "bob"}).Draw(t, "owner"), id.Draw(t, "id"))
	c.Spec.Service, c.Spec.OnClose.Leaves = testbed.SomeService.Draw(t, "service"), true
	if l.Epoch != 0 && rapid.Bool().Draw(t, "child") {
		c.Spec.Parent, c.TTL = lease.Parent{ID: l.ID, Epoch: l.Epoch}, uint32(rapid.IntRange(0, 1).Draw(t, "seconds"))*1000
	}
	return &GrantBatch{Grants: []Grant{*c}}
}

// Events alone tell who is online, the counts match the leases, and a replica that is loaded after
// every entry, in the middle of cascades too, stays the same as one that never is.
func TestPresenceFollowsFromTheLeases(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		steady, loaded, online := testbed.NewPresenceBench(t), testbed.NewPresenceBench(t), map[string]bool{}
		saved := &testbed.Disk{Records: make(map[string][]byte)}
		for range 40 {
			steady.R.LimitCascade(1)
			loaded.R.LimitCascade(1)
			c := drawPresenceCommand(rt, steady.R.State)
			loaded.Entry(c)
			saved.Flush(loaded.R.State)
			saved.Renewals = loaded.R.Renewals()
			var err error
			if loaded.R, err = saved.Loaded(); err != nil {
				rt.Fatal(err)
			}
			before := steady.R.Revision()
			events := steady.Entry(c).Events
			logged, _ := steady.R.History().EventsAfter(before, 100)
			for i, ev := range events {
				if ev.OwnerLast {
					delete(online, ev.Before.Spec.Owner)
				}
				if ev.OwnerFirst {
					online[ev.Lease.Spec.Owner] = true
				}
				if kept := logged[i]; kept.OwnerFirst != ev.OwnerFirst || kept.LastSeen != ev.LastSeen || !reflect.DeepEqual(kept.EndRecord, ev.EndRecord) {
					rt.Fatalf("%+v is kept as %+v", ev, kept)
				}
			}
			if steady.R.Digest() != loaded.R.Digest() {
				rt.Fatal("the replicas differ")
			}
			steady.Check()
			checkPresence(rt, loaded.R, online)
		}
	})
}

func checkPresence(rt *rapid.T, s *Replica, online map[string]bool) {
	all := s.Query().List(query.Query{NS: "ns", Limit: 100}).Leases
	devices, inWeb, anns := map[string]bool{}, map[string]bool{}, 0
	for _, l := range all {
		if l.Spec.IsDevice() {
			devices[l.Spec.Owner] = true
		}
		if l.Spec.Service == "web" && l.Spec.Owner != "" {
			inWeb[l.Spec.Owner] = true
		}
		if l.Spec.Owner == "ann" {
			anns++
		}
		parent, _ := s.Leases().Get("ns", l.Spec.Parent.ID)
		if l.Spec.IsChild() && !s.Cascading() && (parent.Epoch != l.Spec.Parent.Epoch || (parent.State == lease.Held) != (l.State == lease.Held)) {
			rt.Fatalf("%+v does not follow %+v", l, parent)
		}
	}
	if !maps.Equal(devices, online) || s.Presence().Count("ns", "") != (presence.Count{Leases: len(all), Owners: len(online)}) || s.Presence().Count("ns", "web").Owners != len(inWeb) ||
		len(s.Query().List(query.Query{NS: "ns", Owner: "ann", Limit: 100}).Leases) != anns {
		rt.Fatalf("online by events %v, counted %+v, among %+v", online, s.Presence().Count("ns", ""), all)
	}
}
