package registry

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/internal/protocol/ticketid"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/presence"
	"github.com/rollcall/rollcall/registry/query"
)

func newPeopleBench(t testing.TB) *bench { return newBenchAt(t, &SetRules{Level: core.PeopleRules}) }

func choosing(l *lease.Lease, c presence.Choice) *Patch {
	return &Patch{NS: "ns", ID: l.ID, Epoch: l.Epoch, Person: &PersonPatch{Choice: &c}}
}

func banOf(owner, room string, until int64) *PutBan {
	return &PutBan{Ban: policy.Ban{BanKey: policy.BanKey{NS: "ns", Owner: owner, Room: room}, IssuedBefore: 1, Until: until}}
}

func drawPeopleCommand(t *rapid.T, s *State) Command {
	var choice *presence.Choice
	if rapid.IntRange(0, 2).Draw(t, "chooses") == 0 {
		choice = &presence.Choice{Status: lease.Status(rapid.IntRange(0, 3).Draw(t, "status")), AgeMS: rapid.Uint32Range(0, 3).Draw(t, "age"), Seq: rapid.Uint64Range(0, 3).Draw(t, "seq")}
	}
	idle, profile := rapid.Bool().Draw(t, "idle"), rapid.SampledFrom([]string{"", `{"a":1}`}).Draw(t, "profile")
	command := drawPresenceCommand(t, s)
	switch c := command.(type) {
	case *GrantBatch:
		if g := &c.Grants[0]; g.Spec.Owner != "" {
			g.Choice, g.Spec.Person = choice, lease.Person{Idle: idle, Profile: profile}
		}
		if rapid.IntRange(0, 3).Draw(t, "joins") == 0 {
			room := Grant{NS: "ns", ID: "e", IfAbsent: true, Spec: lease.Spec{Service: someService.Draw(t, "room")}}
			return &Join{c.Grants[0], GrantBatch{[]Grant{room}}}
		}
	case *Patch:
		c.Person = &PersonPatch{Choice: choice, Idle: &idle, Profile: &profile}
	case *Renew:
		return &PutBan{Ban: banOf("ann", profile, 0).Ban, Lift: idle}
	}
	return command
}

// A follower of the event log knows what Presence says, every lease has its owner's merged status, and
// a replica that is loaded after every entry stays the same as one that never is.
func TestStatusFollowsFromChoicesAndDevices(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		steady, loaded, followed := newPeopleBench(t), newPeopleBench(t), map[string]presence.Presence{}
		saved := &disk{records: make(map[string][]byte)}
		for range 25 {
			s := steady.r.State
			commands, before := []Command{drawPeopleCommand(rt, s), drawPeopleCommand(rt, s)}, s.Revision()
			steady.entry(commands...)
			steady.check()
			loaded.entry(commands...)
			saved.flush(loaded.r.State)
			saved.renewals = loaded.r.Renewals()
			var err error
			if loaded.r, err = saved.loaded(); err != nil || s.Digest() != loaded.r.Digest() {
				rt.Fatalf("the replicas differ: %v", err)
			}
			logged, _ := loaded.r.History().EventsAfter(before, 100)
			kept, _ := s.History().AppendKeptEvents(make([]history.KeptEvent, 0, 100), before)
			for i, ev := range logged {
				var short history.Change
				if kept[i].Read(&short); ev.Before != nil && short.Before.Epoch != ev.Before.Epoch || len(kept[i].record.appendKeys(nil, lease.ByService)) == 0 {
					rt.Fatalf("%+v is outlined as %+v", ev, short)
				}
				came, went, changed := ev.Followed()
				if went && !followed[ev.Before.Spec.Owner].Online || came && followed[ev.Lease.Spec.Owner].Online {
					rt.Fatalf("%+v tells followers nothing new", ev)
				}
				if went {
					followed[ev.Before.Spec.Owner] = presence.Presence{LastSeen: ev.LastSeen}
				}
				if came || changed {
					followed[ev.Lease.Spec.Owner] = presence.Presence{Online: true, Status: ev.Lease.Spec.Person.Status}
				}
			}
			for _, owner := range []string{"ann", "bob"} {
				if got := s.Presence().Of("ns", owner); got != followed[owner] {
					rt.Fatalf("%s is %+v, and for followers %+v", owner, got, followed[owner])
				}
				allIdle := true
				for _, device := range s.Presence().Devices("ns", owner) {
					allIdle = allIdle && device.Spec.Person.Idle
				}
				for _, l := range s.Query().List(query.Query{NS: "ns", Owner: owner, Limit: 100}).Leases {
					if want := presence.mergeStatus(lease.Status(s.presence.Find("ns", owner).Chosen()), allIdle); l.Spec.Person.Status != want {
						rt.Fatalf("%+v, want %v", l, want)
					}
				}
			}
		}
	})
}

func TestLateChoiceLosesToALaterOne(t *testing.T) {
	b := newPeopleBench(t)
	phone, laptop := b.mustGrant(deviceOf("ann", "mobile-ann")), b.mustGrant(deviceOf("ann", "laptop-ann"))
	for i, step := range []struct {
		patch *Patch
		want  lease.Status
	}{
		{choosing(laptop, presence.Choice{Status: lease.StatusBusy, AgeMS: 60_000, Seq: 5}), lease.StatusBusy},
		{choosing(phone, presence.Choice{Status: lease.StatusOnline, AgeMS: 120_000, Seq: 9}), lease.StatusBusy},
		{choosing(laptop, presence.Choice{Status: lease.StatusOnline, AgeMS: 0, Seq: 4}), lease.StatusBusy},
		{choosing(laptop, presence.Choice{Status: lease.StatusAway, AgeMS: 90_000, Seq: 6}), lease.StatusAway},
		{choosing(phone, presence.Choice{Status: lease.StatusOnline, AgeMS: 30_000, Seq: 1}), lease.StatusOnline},
		{choosing(laptop, presence.Choice{Status: lease.StatusAway, AgeMS: 0, Seq: 6}), lease.StatusOnline},
	} {
		if got := b.entry(step.patch).Results[0].Lease.Spec.Person.Status; got != step.want {
			t.Errorf("step %d: %v, want %v", i, got, step.want)
		}
	}
}

func TestStatusKeepsTheOrderOfRevisions(t *testing.T) {
	b := newPeopleBench(t)
	phone, laptop := b.mustGrant(deviceOf("ann", "phone")), b.mustGrant(deviceOf("ann", "laptop"))
	b.mustGrant(childOf(laptop, "older", "room"))
	b.mustGrant(childOf(phone, "newer", "room"))
	b.wantEvents("updated phone, updated laptop, updated older, updated newer", choosing(phone, presence.Choice{Status: lease.StatusBusy}))
}

func TestChoiceIsForgottenWithLastSeen(t *testing.T) {
	b := newPeopleBench(t)
	b.r.presence.LimitLastSeen(1000, 1)
	b.entry(choosing(b.mustGrant(deviceOf("ann", "a")), presence.Choice{Status: lease.StatusBusy}), &Evict{NS: "ns", ID: "a"})
	b.entry(deviceOf("bob", "b"), &Evict{NS: "ns", ID: "b"})
	b.check()
	b.reload()
	if b.r.presence.Len() != 1 {
		t.Errorf("kept %d owners", b.r.presence.Len())
	}
}

func TestBanEvictsOnlyTheLeasesOfTicketsThatItCovers(t *testing.T) {
	b, p := newPeopleBench(t), ticketid.Prefix("ann")
	tab := b.mustGrant(deviceOf("ann", p+"tab"))
	b.entry(childOf(tab, p+"a", "a"), childOf(tab, p+"b", "b"), deviceOf("ann", "behind-a-gateway"))
	b.wantEvents("evicted "+p+"a", banOf("ann", "a", 0))
	b.wantEvents("evicted "+p+"tab, evicted "+p+"b", banOf("ann", "", 0))
	b.mustGrant(deviceOf("ann", p+"tab"))
	b.wantEvents("", banOf("ann", "", 0)) // a retry
}

func TestBansAreLimitedAndForgotten(t *testing.T) {
	b := newPeopleBench(t)
	for i := range policy.MaxOwnerBans {
		b.entry(banOf("ann", fmt.Sprint(i), 0))
	}
	got := b.entry(banOf("ann", "more", 0), banOf("ann", "0", 0), banOf("ann", "", b.r.core.Wall+10*policy.KeepKickMS)).Results
	if got[0].Code != core.OverQuota || got[1].Code != core.OK || got[2].Code != core.OK {
		t.Errorf("at the limit: %+v", got)
	}
	b.r.core.ClusterMS += policy.KeepKickMS
	for b.r.policy.BanRecords().Overdue(b.r.core.ClusterMS) {
		b.entry()
	}
	b.check()
	b.reload()
	if left := b.r.Policy().BansOf("ns", "ann"); len(left) != 1 || left[0].Room != "" {
		t.Errorf("after an hour: %v", left)
	}
}

func TestRestoreLiftsNoBan(t *testing.T) {
	backup, cluster := newPeopleBench(t), newPeopleBench(t)
	backup.entry(banOf("ann", "", 1), banOf("bob", "", 2))
	cluster.entry(banOf("bob", "", 3), banOf("eve", "", 4))
	backup.r.Restart(Restoration{At: backup.at, Policy: cluster.r.Policy().Snapshot()})
	backup.check()
	var got []int64
	for b := range backup.r.Policy().BansFrom(policy.BanKey{}) {
		got = append(got, b.Until)
	}
	if fmt.Sprint(got) != "[1 3 4]" {
		t.Errorf("the bans last until %v", got)
	}
}

func TestEntryWritesABoundedNumberOfStatuses(t *testing.T) {
	b := newPeopleBench(t)
	tab := b.mustGrant(deviceOf("ann", "tab"))
	var changes []Command
	for i := range 99 {
		b.mustGrant(childOf(tab, fmt.Sprint(i), "room"))
		changes = append(changes, choosing(tab, presence.Choice{Status: lease.StatusAway + lease.Status(i%2)}))
	}
	if out := b.entry(changes...); len(out.Events) > presence.ownerSteps+100 || out.Results[98].Code != core.Busy || b.entry(changes[98]).Results[0].Code != core.OK {
		t.Errorf("%d events, and the last change has the code %d", len(out.Events), out.Results[98].Code)
	}
}
