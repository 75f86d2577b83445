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
	"github.com/rollcall/rollcall/registry/query"
)

func stamped(c *Grant, profile string, issued, rooms uint64) *Grant {
	c.Spec.Person = lease.Person{Profile: profile, Stamp: lease.ProfileStamp{Issued: issued, Rooms: rooms}}
	return c
}

// The example at the top of owners_profile.go.
func TestProfileStaysInTheRoomsOfItsTicket(t *testing.T) {
	b := testbed.NewBenchAt(t, &SetRules{Level: core.ProfileRules})
	first := b.MustGrant(stamped(testbed.DeviceOf("ann", "1"), "Ann", 1, 12))
	b.MustGrant(stamped(testbed.ChildOf(first, "1a", "a"), "Ann", 1, 12))
	b.MustGrant(stamped(testbed.DeviceOf("ann", "2"), "Anne", 2, 12))
	third := b.MustGrant(stamped(testbed.DeviceOf("ann", "3"), "Anna", 3, 1))
	b.MustGrant(stamped(testbed.ChildOf(third, "3a", "a"), "Anna", 3, 1))
	b.MustGrant(stamped(testbed.ChildOf(first, "1b", "b"), "Ann", 1, 12))
	b.MustGrant(testbed.ChildOf(first, "plain", "a"))
	b.MustGrant(stamped(testbed.DeviceOf("bob", "bob"), "Bob", 1, 12))

	for id, want := range map[string]string{"1": "Anne", "1a": "Anna", "1b": "Anne", "2": "Anne", "3": "Anna", "3a": "Anna", "plain": "", "bob": "Bob"} {
		if l, _ := b.R.Leases().Get("ns", id); l.Spec.Person.Profile != want {
			t.Errorf("%s shows %q, want %q", id, l.Spec.Person.Profile, want)
		}
	}
}

// Whatever the tabs of a person do, no event brings back an older profile, and all leases end up with the newest.
func TestProfileNeverGoesBack(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		b, newest := testbed.NewBenchAt(t, &SetRules{Level: core.ProfileRules}), uint64(0)
		saved := &testbed.Disk{Records: make(map[string][]byte)}
		for range 20 {
			id, room := rapid.SampledFrom([]string{"x", "y", "z"}).Draw(rt, "tab"), rapid.SampledFrom([]string{"a", "b"}).Draw(rt, "room")
			issued := rapid.Uint64Range(1, 9).Draw(rt, "ticket")
			profile := fmt.Sprint(issued)
			device, alive := b.R.Leases().Get("ns", id)
			if len(b.R.Presence().Devices("ns", "ann")) == 0 {
				newest = 0
			}

			var c Command
			switch action := rapid.SampledFrom([]string{"register", "join", "refresh", "close"}).Draw(rt, "action"); {
			case !alive || action == "register":
				c = stamped(testbed.DeviceOf("ann", id), profile, issued, 1)
			case action == "join":
				c = stamped(testbed.ChildOf(&device, id+room, room), profile, issued, 1)
			case action == "refresh":
				c = &Patch{NS: "ns", ID: id, Epoch: device.Epoch, Person: &PersonPatch{Profile: &profile, Stamp: lease.ProfileStamp{Issued: issued, Rooms: 1}}}
			default:
				c, issued = &Leave{NS: "ns", ID: id, Epoch: device.Epoch}, 0
			}
			newest = max(newest, issued)

			shown := b.Entry(c).Events
			for _, l := range b.R.Query().List(query.Query{NS: "ns", Owner: "ann", Limit: 100}).Leases {
				shown = append(shown, history.Event{Lease: &l})
			}
			for _, ev := range shown {
				if ev.Lease != nil && ev.Lease.Spec.Person.Profile != fmt.Sprint(newest) {
					rt.Fatalf("after %+v, %s shows profile %s, want %d", c, ev.Lease.ID, ev.Lease.Spec.Person.Profile, newest)
				}
			}
			b.Check()

			saved.Flush(b.R.State)
			saved.Renewals = b.R.Renewals()
			loaded, err := saved.Loaded()
			if err != nil || loaded.Digest() != b.R.Digest() {
				rt.Fatalf("the loaded replica differs: %v", err)
			}
			b.R = loaded
		}
	})
}
