package registry

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/presence"
	"github.com/rollcall/rollcall/registry/query"
)

func newPresenceBench(t testing.TB) *bench {
	return newBenchAt(t, &SetRules{Level: core.PresenceRules})
}

func deviceOf(owner, id string) *Grant {
	return &Grant{NS: "ns", ID: id, TTL: 10_000, Spec: lease.Spec{Owner: owner}}
}

func childOf(parent *lease.Lease, id, service string) *Grant {
	return &Grant{NS: "ns", ID: id, Spec: lease.Spec{Service: service, Parent: lease.Parent{ID: parent.ID, Epoch: parent.Epoch}}}
}

func (b *bench) mustGrant(c *Grant) *lease.Lease {
	b.t.Helper()
	r := b.entry(c).Results[0]
	if r.Code != core.OK {
		b.t.Fatalf("grant %s: code %d", c.ID, r.Code)
	}
	return r.Lease
}

// wantEvents applies commands as one entry, and compares its events with a list such as "left a last".
func (b *bench) wantEvents(want string, commands ...Command) []history.Event {
	b.t.Helper()
	var got []string
	events := b.entry(commands...).Events
	for _, ev := range events {
		text := ev.Type.String() + " " + ev.ID
		if ev.OwnerFirst {
			text += " first"
		}
		if ev.OwnerLast {
			text += " last"
		}
		got = append(got, text)
	}
	if strings.Join(got, ", ") != want {
		b.t.Fatalf("events %q, want %q", got, want)
	}
	b.check()
	return events
}

func TestChildrenEndForTheCauseOfTheirParent(t *testing.T) {
	for want, end := range map[string]func(*lease.Lease) Command{
		"left p, left c":       func(p *lease.Lease) Command { return &Leave{NS: "ns", ID: "p", Epoch: p.Epoch} },
		"evicted p, evicted c": func(*lease.Lease) Command { return &Evict{NS: "ns", ID: "p"} },
		"expired p, expired c": func(p *lease.Lease) Command {
			return &Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: p.Epoch}}}
		},
		"replaced p, left c": func(*lease.Lease) Command { return deviceOf("", "p") },
	} {
		b := newPresenceBench(t)
		parent := b.mustGrant(deviceOf("", "p"))
		c := childOf(parent, "c", "room")
		c.Spec.Address, c.Spec.Tags, c.Spec.Meta = "10.0.0.1", []string{"t"}, []lease.Pair{{Key: "k", Value: "v"}}
		granted := b.mustGrant(c)
		b.wantEvents(want, end(parent))
		b.reload()
		ended, _ := b.r.History().EndRecord("ns", "c")
		if spec, _ := ended.Spec(); !ended.WithParent || !reflect.DeepEqual(spec, granted.Spec) {
			t.Errorf("%s: the end record is %+v with %+v", want, ended, spec)
		}
	}
}

func TestCascadeSurvivesALoadAndSparesAChildThatWasRegisteredAgain(t *testing.T) {
	b := newPresenceBench(t)
	old, batch := b.mustGrant(deviceOf("", "gateway")), new(GrantBatch)
	for i := range 2*cascadeStep + 2 {
		batch.Grants = append(batch.Grants, *childOf(old, fmt.Sprint("d", i), "sensors"))
	}
	b.entry(batch)
	fresh := b.mustGrant(deviceOf("", "gateway"))
	if got := b.r.Presence().Count("ns", "sensors").Leases; got != cascadeStep+2 || !b.r.NeedsEntry(0) {
		t.Fatalf("%d children after one step", got)
	}
	b.reload()
	again := b.mustGrant(childOf(fresh, batch.Grants[2*cascadeStep+1].ID, "sensors"))
	b.wantEvents(fmt.Sprint("left d", 2*cascadeStep), &Check{})
	if left := slices.Collect(b.r.Leases().Children(fresh.Epoch)); len(left) != 1 || left[0].Epoch != again.Epoch || b.r.Leases().Len() != 2 || b.r.Cascading() {
		t.Errorf("%d leases, and the children %+v", b.r.Leases().Len(), left)
	}
}

func TestParentsEndRecordOutlastsItsChildren(t *testing.T) {
	limits := map[string]Retention{"count": {History: history.Limits{EndMax: 1}}, "age": {History: history.Limits{EndMS: 1}}}
	for level, want := range map[uint32]history.EventType{core.OrphanRules - 1: history.EventLeft, core.OrphanRules: history.EventExpired} {
		for name, retention := range limits {
			t.Run(fmt.Sprint(name, " at level ", level), func(t *testing.T) {
				b := newBenchAt(t, &SetRules{Level: level})
				b.entry(&Serve{Term: 1, ClusterID: "c", Retention: retention})
				parent, batch := b.mustGrant(deviceOf("", "gateway")), new(GrantBatch)
				for i := range 3*cascadeStep + 1 {
					batch.Grants = append(batch.Grants, *childOf(parent, fmt.Sprint("d", i), "sensors"))
				}
				b.entry(batch)
				b.entry(&Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: parent.Epoch}}})
				b.r.core.ClusterMS += 10
				b.entry(deviceOf("", "other"), &Evict{NS: "ns", ID: "other"})
				b.entry()
				b.reload()
				b.wantEvents(fmt.Sprint(want, " d", 3*cascadeStep), &Check{})
				if _, kept := b.r.History().EndRecordOf(parent.Epoch); kept {
					t.Error("the parent's end record is kept after its last child has ended")
				}
			})
		}
	}
}

func TestGrantsWithTiesThatAreRefused(t *testing.T) {
	b := newPresenceBench(t)
	parent := b.mustGrant(deviceOf("ann", "p"))
	child := b.mustGrant(childOf(parent, "c", ""))
	limited := func(id string) *Grant { c := childOf(parent, id, ""); c.OwnerLimit = 2; return c }
	foreign := childOf(parent, "x", "")
	foreign.NS = "other"
	for i, c := range []struct {
		grant *Grant
		want  core.Code
	}{
		{childOf(child, "x", ""), core.BadParent},
		{childOf(parent, "p", ""), core.BadParent},
		{childOf(&lease.Lease{ID: "p", Epoch: child.Epoch}, "x", ""), core.NoParent},
		{foreign, core.NoParent},
		{limited("x"), core.OverOwnerLimit},
		{limited("c"), core.OK},
	} {
		if r := b.entry(c.grant).Results[0]; r.Code != c.want {
			t.Errorf("grant %d: code %d, want %d", i, r.Code, c.want)
		}
	}
	b.entry(&SetQuotas{policy.Quotas{Leases: 2}})
	if r := b.entry(childOf(parent, "x", "")).Results[0]; r.Code != core.OverQuota {
		t.Errorf("beyond the quota: code %d", r.Code)
	}
	old := newBenchAt(t, &SetRules{Level: core.PresenceRules - 1})
	for _, c := range []Command{deviceOf("ann", "a"), &Txn{Then: []Command{deviceOf("ann", "a")}}, &Patch{Merge: &lease.MetaMerge{}}} {
		if r := old.entry(c).Results[0]; r.Code != core.RulesTooOld {
			t.Errorf("%T below the rules level: code %d", c, r.Code)
		}
	}
}

func TestAnOwnerHasAtMostMaxDevices(t *testing.T) {
	b, batch := newPresenceBench(t), new(GrantBatch)
	for i := range mail.MaxDevices + 1 {
		batch.Grants = append(batch.Grants, *deviceOf("ann", fmt.Sprint("d", i)))
	}
	if beats := b.entry(batch).Results[0].Beats; beats[mail.MaxDevices-1].Code != core.OK || beats[mail.MaxDevices].Code != core.OverOwnerLimit {
		t.Errorf("the last outcomes are %+v", beats[mail.MaxDevices-1:])
	}
	b.mustGrant(deviceOf("ann", "d0"))
}

func TestChildLivesByItsParentsHeartbeatsOrItsOwnTTL(t *testing.T) {
	f := newFleet(t, 1)
	f.apply(&SetRules{Level: core.PresenceRules})
	parent := &lease.Lease{ID: "w0000", Epoch: f.epochs[0]}
	flag := childOf(parent, "flag", "room")
	flag.TTL = 600
	f.apply(childOf(parent, "member", "room"), flag)
	f.runFor(5 * time.Second)
	member, alive := f.r.Leases().Get("ns", "member")
	own, _ := f.r.Leases().Get("ns", "w0000")
	if !alive || member.TTL != own.TTL || member.RenewedAt != own.RenewedAt || f.r.Expiry().Remaining(member.Slot, f.mono) != f.r.Expiry().Remaining(own.Slot, f.mono) {
		t.Errorf("the child is %+v beside %+v", member, own)
	}
	if ended, _ := f.r.History().EndRecord("ns", "flag"); ended.Cause != lease.CauseExpired || ended.WithParent {
		t.Errorf("the flag ended as %+v", ended)
	}
}

func TestChildrenShareTheHoldOfTheirParentAndDoNotCountTowardsIt(t *testing.T) {
	rule := third
	rule.Service = ""
	f := newFleet(t, 20, rule)
	f.apply(&SetRules{Level: core.PresenceRules})
	for i := range 200 {
		c := childOf(&lease.Lease{ID: "w0000", Epoch: f.epochs[0]}, fmt.Sprint("c", i), "sensors")
		c.TTL = uint32(i%2) * 1000
		f.apply(c)
	}
	f.setSilent(0, 20, true)
	f.runFor(2 * time.Second)
	child, _ := f.r.Leases().Get("ns", "c1")
	if f.countEvents(history.EventHeld) != 220 || f.r.Leases().Len() != 220 || f.r.Leases().CountHeld() != 20 || !strings.HasPrefix(child.HeldReason, "20 of 20 ") {
		t.Fatalf("%d held of %d: %+v", f.countEvents(history.EventHeld), f.r.Leases().Len(), child)
	}
	if out := f.apply(&Renew{Beats: Beats{}.Append(child.Epoch, 1)}); len(out.Events) > 0 {
		t.Errorf("a child has released itself: %+v", out.Events)
	}
	f.setSilent(0, 20, false)
	f.runFor(time.Second)
	if f.countEvents(history.EventReleased) != 220 || f.r.Leases().Len() != 220 {
		t.Errorf("%d released, %d live", f.countEvents(history.EventReleased), f.r.Leases().Len())
	}
}

func TestOwnerIsOnlineWhileItHasADevice(t *testing.T) {
	b := newPresenceBench(t)
	phone := b.wantEvents("registered phone first", deviceOf("ann", "phone"))[0].Lease
	tab := b.wantEvents("registered tab", deviceOf("ann", "tab"))[0].Lease
	b.wantEvents("registered m1, registered m2", childOf(phone, "m1", "lobby"), childOf(tab, "m2", "lobby"))
	if got := b.r.Presence().Count("ns", "lobby"); got != (presence.Count{Leases: 2, Owners: 1}) || len(b.r.Presence().Devices("ns", "ann")) != 2 {
		t.Errorf("the room has %+v", got)
	}
	b.wantEvents("left tab, left m2", &Leave{NS: "ns", ID: "tab", Epoch: tab.Epoch})
	left := b.wall
	events := b.wantEvents("expired phone last, expired m1", &Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: phone.Epoch}}})
	b.reload()
	if got := b.r.Presence().Of("ns", "ann"); got != (presence.Presence{LastSeen: left}) || events[0].LastSeen != left {
		t.Errorf("%+v, want the time when the tab left, %d, since the phone was silent before", got, left)
	}
	b.wantEvents("registered pc first, replaced pc", deviceOf("ann", "pc"), deviceOf("ann", "pc"))
	b.wantEvents("replaced pc first last", deviceOf("bob", "pc"))
}

func TestDeviceBehindAGatewayWasLastSeenWithIt(t *testing.T) {
	b := newPresenceBench(t)
	gateway := b.mustGrant(deviceOf("", "gateway"))
	c := childOf(gateway, "phone", "")
	c.Spec.Owner = "ann"
	b.wantEvents("registered phone first", c)
	b.beat(gateway.Epoch, 1)
	heard := b.wall
	b.wantEvents("expired gateway, expired phone last", &Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: gateway.Epoch, Seq: 1}}})
	if got := b.r.Presence().Of("ns", "ann").LastSeen; got != heard {
		t.Errorf("last seen at %d, want %d", got, heard)
	}
}

func TestLastSeenAndEndRecordsHaveLimitsOfTheirOwn(t *testing.T) {
	b := newPresenceBench(t)
	b.entry(&Serve{Term: 1, ClusterID: "c", Retention: Retention{History: history.Limits{EndMax: 3}}})
	b.r.presence.LimitLastSeen(2, 4)
	visit := func(ns, owner string) {
		b.entry(&Grant{NS: ns, ID: owner, TTL: 1000, Spec: lease.Spec{Owner: owner}}, &Evict{NS: ns, ID: owner})
	}
	seen := func(ns, owner string) bool { return b.r.Presence().Of(ns, owner).LastSeen != 0 }
	visit("quiet", "ann")
	for _, owner := range []string{"a", "b", "c"} {
		visit("busy", owner)
	}
	parent := b.mustGrant(deviceOf("typist", "p"))
	for range 10 {
		b.entry(childOf(parent, "flag", "room"), &Leave{NS: "ns", ID: "flag", Epoch: b.r.core.Revision + 1})
	}
	if _, kept := b.r.History().EndRecord("busy", "a"); !kept || b.r.history.CountEnds() != 6 || b.r.History().Flapping("ns", "flag", b.r.core.ClusterMS) {
		t.Errorf("flags have pushed out an end record, are not limited, or flap")
	}
	if !seen("quiet", "ann") || seen("busy", "a") || !seen("busy", "b") {
		t.Errorf("the limit of a namespace: %d owners", b.r.presence.Len())
	}
	visit("third", "a")
	if visit("fourth", "a"); seen("quiet", "ann") {
		t.Error("the limit of all namespaces does not hold")
	}
	b.r.core.ClusterMS += presence.LastSeenMS - 1000
	if b.entry(); !seen("fourth", "a") || seen("third", "a") || b.r.presence.Len() != 2 {
		t.Errorf("after 30 days: %d owners", b.r.presence.Len())
	}
	b.reload()
}

func TestLargeEndRecordsGiveWay(t *testing.T) {
	b := newPresenceBench(t)
	b.r.certificates.lists[0].detailBytes = history.maxDetailBytes - 250
	for _, id := range []string{"a", "b", "c"} {
		b.entry(&Grant{NS: "ns", ID: id, TTL: 1000, Spec: lease.Spec{Address: strings.Repeat("x", 100)}}, &Evict{NS: "ns", ID: id})
	}
	if _, kept := b.r.History().EndRecord("ns", "a"); kept || b.r.history.CountEnds() != 2 {
		t.Errorf("%d end records are kept", b.r.history.CountEnds())
	}
}

func TestLeaveIdleSparesARenewedLease(t *testing.T) {
	b := newPresenceBench(t)
	c := deviceOf("", "tab")
	c.Spec.OnClose = lease.OnClose{Leaves: true, GraceMS: 3000}
	tab, plain := b.mustGrant(c), b.grant("plain")
	b.beat(tab.Epoch, 2)
	b.wantEvents("", &LeaveIdle{Leave: Leave{NS: "ns", ID: "tab", Epoch: tab.Epoch}, Seq: 1}, &LeaveIdle{Leave: Leave{NS: "ns", ID: "tab", Epoch: plain}, Seq: 2}, &LeaveIdle{Leave: Leave{NS: "ns", ID: "plain", Epoch: plain}, Seq: 0})
	b.wantEvents("left tab", &LeaveIdle{Leave: Leave{NS: "ns", ID: "tab", Epoch: tab.Epoch}, Seq: 2})
}

func drawPresenceCommand(t *rapid.T, s *State) Command {
	id := rapid.SampledFrom([]string{"a", "b", "c", "d", "e"})
	l, _ := s.Leases().Get("ns", id.Draw(t, "lease"))
	burial := []expiry.Expiration{{Epoch: l.Epoch, Seq: l.Seq}}
	switch rapid.IntRange(0, 11).Draw(t, "command") {
	case 0:
		return &LeaveIdle{Leave: Leave{NS: "ns", ID: l.ID, Epoch: l.Epoch}, Seq: l.Seq}
	case 1:
		return &Expire{Term: 1, Expirations: burial}
	case 2:
		return &Hold{Term: 1, NS: "ns", Reason: "why", MaxMS: 1 << 20, Expirations: burial}
	case 3:
		return &Renew{Beats: Beats{}.Append(l.Epoch, l.Seq+1)}
	case 4:
		return &Patch{NS: "ns", ID: l.ID, Epoch: l.Epoch, Merge: &lease.MetaMerge{Set: drawMeta(t), Remove: []string{"k"}}}
	}
	c := deviceOf(rapid.SampledFrom([]string{"", "ann", "bob"}).Draw(t, "owner"), id.Draw(t, "id"))
	c.Spec.Service, c.Spec.OnClose.Leaves = someService.Draw(t, "service"), true
	if l.Epoch != 0 && rapid.Bool().Draw(t, "child") {
		c.Spec.Parent, c.TTL = lease.Parent{ID: l.ID, Epoch: l.Epoch}, uint32(rapid.IntRange(0, 1).Draw(t, "seconds"))*1000
	}
	return &GrantBatch{Grants: []Grant{*c}}
}

// Events alone tell who is online, the counts match the leases, and a replica that is loaded after
// every entry, in the middle of cascades too, stays the same as one that never is.
func TestPresenceFollowsFromTheLeases(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		steady, loaded, online := newPresenceBench(t), newPresenceBench(t), map[string]bool{}
		saved := &disk{records: make(map[string][]byte)}
		for range 40 {
			steady.r.cascadeStep, loaded.r.cascadeStep = 1, 1
			c := drawPresenceCommand(rt, steady.r.State)
			loaded.entry(c)
			saved.flush(loaded.r.State)
			saved.renewals = loaded.r.Renewals()
			var err error
			if loaded.r, err = saved.loaded(); err != nil {
				rt.Fatal(err)
			}
			before := steady.r.core.Revision
			events := steady.entry(c).Events
			logged, _ := steady.r.History().EventsAfter(before, 100)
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
			if steady.r.Digest() != loaded.r.Digest() {
				rt.Fatal("the replicas differ")
			}
			steady.check()
			checkPresence(rt, loaded.r.State, online)
		}
	})
}

func checkPresence(rt *rapid.T, s *State, online map[string]bool) {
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

func BenchmarkCascade(b *testing.B) {
	const children = 5000
	for b.Loop() {
		b.StopTimer()
		r, batch := newPresenceBench(b), new(GrantBatch)
		parent := r.mustGrant(deviceOf("", "gateway"))
		for i := range children {
			batch.Grants = append(batch.Grants, *childOf(parent, fmt.Sprint("d", i), "sensors"))
		}
		r.entry(batch)
		b.StartTimer()
		for r.entry(&Leave{NS: "ns", ID: "gateway", Epoch: parent.Epoch}); r.r.Leases().Len() > 0; {
			r.entry()
		}
	}
	b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N*children/cascadeStep), "µs/step")
}
