package presence_test

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/presence"
	"github.com/rollcall/rollcall/registry/query"
)

func choosing(l *lease.Lease, c presence.Choice) *Patch {
	return &Patch{NS: "ns", ID: l.ID, Epoch: l.Epoch, Person: &PersonPatch{Choice: &c}}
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
			room := Grant{NS: "ns", ID: "e", IfAbsent: true, Spec: lease.Spec{Service: testbed.SomeService.Draw(t, "room")}}
			return &Join{Device: c.Grants[0], Rooms: GrantBatch{Grants: []Grant{room}}}
		}
	case *Patch:
		c.Person = &PersonPatch{Choice: choice, Idle: &idle, Profile: &profile}
	case *Renew:
		return &PutBan{Ban: testbed.BanOf("ann", profile, 0).Ban, Lift: idle}
	}
	return command
}

// A follower of the event log knows what Presence says, every lease has its owner's merged status, and
// a replica that is loaded after every entry stays the same as one that never is.
func TestStatusFollowsFromChoicesAndDevices(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		steady, loaded, followed := testbed.NewPeopleBench(t), testbed.NewPeopleBench(t), map[string]presence.Presence{}
		saved := &testbed.Disk{Records: make(map[string][]byte)}
		for range 25 {
			s := steady.R
			commands, before := []Command{drawPeopleCommand(rt, s.State), drawPeopleCommand(rt, s.State)}, s.Revision()
			steady.Entry(commands...)
			steady.Check()
			loaded.Entry(commands...)
			saved.Flush(loaded.R.State)
			saved.Renewals = loaded.R.Renewals()
			var err error
			if loaded.R, err = saved.Loaded(); err != nil || s.Digest() != loaded.R.Digest() {
				rt.Fatalf("the replicas differ: %v", err)
			}
			logged, _ := loaded.R.History().EventsAfter(before, 100)
			kept, _ := s.History().AppendKeptEvents(make([]history.KeptEvent, 0, 100), before)
			for i, ev := range logged {
				var short history.Change
				if kept[i].Read(&short); ev.Before != nil && short.Before.Epoch != ev.Before.Epoch {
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
					if want := presence.MergeStatus(lease.Status(s.Presence().Find("ns", owner).Chosen()), allIdle); l.Spec.Person.Status != want {
						rt.Fatalf("%+v, want %v", l, want)
					}
				}
			}
		}
	})
}

func TestLateChoiceLosesToALaterOne(t *testing.T) {
	b := testbed.NewPeopleBench(t)
	phone, laptop := b.MustGrant(testbed.DeviceOf("ann", "mobile-ann")), b.MustGrant(testbed.DeviceOf("ann", "laptop-ann"))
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
		if got := b.Entry(step.patch).Results[0].Lease.Spec.Person.Status; got != step.want {
			t.Errorf("step %d: %v, want %v", i, got, step.want)
		}
	}
}

func TestStatusKeepsTheOrderOfRevisions(t *testing.T) {
	b := testbed.NewPeopleBench(t)
	phone, laptop := b.MustGrant(testbed.DeviceOf("ann", "phone")), b.MustGrant(testbed.DeviceOf("ann", "laptop"))
	b.MustGrant(testbed.ChildOf(laptop, "older", "room"))
	b.MustGrant(testbed.ChildOf(phone, "newer", "room"))
	b.WantEvents("updated phone, updated laptop, updated older, updated newer", choosing(phone, presence.Choice{Status: lease.StatusBusy}))
}

func TestChoiceIsForgottenWithLastSeen(t *testing.T) {
	b := testbed.NewPeopleBench(t)
	b.R.Presence().LimitLastSeen(1000, 1)
	b.Entry(choosing(b.MustGrant(testbed.DeviceOf("ann", "a")), presence.Choice{Status: lease.StatusBusy}), &Evict{NS: "ns", ID: "a"})
	b.Entry(testbed.DeviceOf("bob", "b"), &Evict{NS: "ns", ID: "b"})
	b.Check()
	b.Reload()
	if b.R.Presence().Len() != 1 {
		t.Errorf("kept %d owners", b.R.Presence().Len())
	}
}

func TestEntryWritesABoundedNumberOfStatuses(t *testing.T) {
	b := testbed.NewPeopleBench(t)
	tab := b.MustGrant(testbed.DeviceOf("ann", "tab"))
	var changes []Command
	for i := range 99 {
		b.MustGrant(testbed.ChildOf(tab, fmt.Sprint(i), "room"))
		changes = append(changes, choosing(tab, presence.Choice{Status: lease.StatusAway + lease.Status(i%2)}))
	}
	if out := b.Entry(changes...); len(out.Events) > presence.OwnerSteps+100 || out.Results[98].Code != core.Busy || b.Entry(changes[98]).Results[0].Code != core.OK {
		t.Errorf("%d events, and the last change has the code %d", len(out.Events), out.Results[98].Code)
	}
}
