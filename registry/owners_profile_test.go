package registry

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

func stamped(c *Grant, profile string, issued, rooms uint64) *Grant {
	c.Spec.Person = lease.Person{Profile: profile, Stamp: lease.ProfileStamp{Issued: issued, Rooms: rooms}}
	return c
}

// The example at the top of owners_profile.go.
func TestProfileStaysInTheRoomsOfItsTicket(t *testing.T) {
	b := newBenchAt(t, &SetRules{Level: core.ProfileRules})
	first := b.mustGrant(stamped(deviceOf("ann", "1"), "Ann", 1, 12))
	b.mustGrant(stamped(childOf(first, "1a", "a"), "Ann", 1, 12))
	b.mustGrant(stamped(deviceOf("ann", "2"), "Anne", 2, 12))
	third := b.mustGrant(stamped(deviceOf("ann", "3"), "Anna", 3, 1))
	b.mustGrant(stamped(childOf(third, "3a", "a"), "Anna", 3, 1))
	b.mustGrant(stamped(childOf(first, "1b", "b"), "Ann", 1, 12))
	b.mustGrant(childOf(first, "plain", "a"))
	b.mustGrant(stamped(deviceOf("bob", "bob"), "Bob", 1, 12))

	for id, want := range map[string]string{"1": "Anne", "1a": "Anna", "1b": "Anne", "2": "Anne", "3": "Anna", "3a": "Anna", "plain": "", "bob": "Bob"} {
		if l, _ := b.r.Leases().Get("ns", id); l.Spec.Person.Profile != want {
			t.Errorf("%s shows %q, want %q", id, l.Spec.Person.Profile, want)
		}
	}
}

// Whatever the tabs of a person do, no event brings back an older profile, and all leases end up with the newest.
func TestProfileNeverGoesBack(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		b, newest := newBenchAt(t, &SetRules{Level: core.ProfileRules}), uint64(0)
		saved := &disk{records: make(map[string][]byte)}
		for range 20 {
			id, room := rapid.SampledFrom([]string{"x", "y", "z"}).Draw(rt, "tab"), rapid.SampledFrom([]string{"a", "b"}).Draw(rt, "room")
			issued := rapid.Uint64Range(1, 9).Draw(rt, "ticket")
			profile := fmt.Sprint(issued)
			device, alive := b.r.Leases().Get("ns", id)
			if len(b.r.Presence().Devices("ns", "ann")) == 0 {
				newest = 0
			}

			var c Command
			switch action := rapid.SampledFrom([]string{"register", "join", "refresh", "close"}).Draw(rt, "action"); {
			case !alive || action == "register":
				c = stamped(deviceOf("ann", id), profile, issued, 1)
			case action == "join":
				c = stamped(childOf(&device, id+room, room), profile, issued, 1)
			case action == "refresh":
				c = &Patch{NS: "ns", ID: id, Epoch: device.Epoch, Person: &PersonPatch{Profile: &profile, Stamp: lease.ProfileStamp{Issued: issued, Rooms: 1}}}
			default:
				c, issued = &Leave{NS: "ns", ID: id, Epoch: device.Epoch}, 0
			}
			newest = max(newest, issued)

			shown := b.entry(c).Events
			for _, l := range b.r.Query().List(query.Query{NS: "ns", Owner: "ann", Limit: 100}).Leases {
				shown = append(shown, history.Event{Lease: &l})
			}
			for _, ev := range shown {
				if ev.Lease != nil && ev.Lease.Spec.Person.Profile != fmt.Sprint(newest) {
					rt.Fatalf("after %+v, %s shows profile %s, want %d", c, ev.Lease.ID, ev.Lease.Spec.Person.Profile, newest)
				}
			}
			b.check()

			saved.flush(b.r.State)
			saved.renewals = b.r.Renewals()
			loaded, err := saved.loaded()
			if err != nil || loaded.Digest() != b.r.Digest() {
				rt.Fatalf("the loaded replica differs: %v", err)
			}
			b.r = loaded
		}
	})
}
