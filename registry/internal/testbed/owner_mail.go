package testbed

import (
	"reflect"
	"slices"
	"testing"

	"github.com/rollcall/rollcall/internal/protocol/ticketid"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
)

// OwnerMail is a bench at PresenceRules, with the steps of tests of Deliver.
type OwnerMail struct{ *Bench }

func NewOwnerMail(t testing.TB) OwnerMail {
	b := OwnerMail{NewBench(t)}
	b.Entry(&registry.SetRules{Level: core.PresenceRules})
	return b
}

func DeviceGrant(id, owner string) *registry.Grant {
	return &registry.Grant{NS: "ns", ID: id, TTL: 10_000, Spec: lease.Spec{Owner: owner}}
}

func ToOwner(owner string, n int) *registry.Deliver {
	return &registry.Deliver{NS: "ns", Owner: owner, Message: MessageID(n), TTL: 3_600_000, Body: mail.Body{Data: []byte("0123456789")}}
}

func ToRoom(n int) *registry.Deliver {
	c := ToOwner("", n)
	c.Service = "room"
	return c
}

// Expect applies a command, and checks its code and the invariants of the state.
func (b OwnerMail) Expect(want core.Code, c registry.Command) registry.Result {
	b.T.Helper()
	r := b.Entry(c).Results[0]
	if r.Code != want {
		b.T.Fatalf("%+v: code %d, want %d", c, r.Code, want)
	}
	b.Check()
	if got, err := registry.DecodeResults(registry.AppendResults(nil, []registry.Result{r})); err != nil || !reflect.DeepEqual(got[0].Fanout, r.Fanout) {
		b.T.Fatalf("forwarded as %+v, %v", got, err)
	}
	return r
}

func (b OwnerMail) Deliver(c *registry.Deliver, recipients, skipped int) registry.Result {
	b.T.Helper()
	r := b.Expect(core.OK, c)
	if want := (mail.Fanout{Recipients: recipients, Skipped: skipped}); *r.Fanout != want {
		b.T.Fatalf("%+v, want %+v", *r.Fanout, want)
	}
	return r
}

func (b OwnerMail) Join(id string, device registry.Result) {
	b.T.Helper()
	b.Expect(core.OK, &registry.Grant{NS: "ns", ID: id, Spec: lease.Spec{Service: "room", Parent: lease.Parent{ID: device.Lease.ID, Epoch: device.Lease.Epoch}}})
}

// Shows checks which messages the reader of a mailbox gets.
func (b OwnerMail) Shows(id string, want ...int) {
	b.T.Helper()
	var got []mail.MessageID
	for _, m := range b.R.Mail().Messages("ns", id, 0, 100, b.ClusterMS()).Messages {
		got = append(got, m.ID)
	}
	if !slices.Equal(got, MessageIDs(want...)) {
		b.T.Fatalf("%s reads %v, want %v", id, got, want)
	}
}

func (b OwnerMail) Waits(owner string, want int) {
	b.T.Helper()
	if got := b.R.Mail().Waiting("ns", owner); got != want {
		b.T.Fatalf("%d messages wait for %s, want %d", got, owner, want)
	}
}

// MessageCharge is the charge for a message or copy of ToOwner and ToRoom.
const MessageCharge = 10 + mail.ChargeOverhead

func SentBy(sender string, c *registry.Deliver) *registry.Deliver {
	c.Sender = sender
	return c
}

// Enter registers devices of an owner in the room.
func (b OwnerMail) Enter(owner string, ids ...string) {
	b.T.Helper()
	for _, id := range ids {
		b.Expect(core.OK, &registry.Grant{NS: "ns", ID: id, TTL: 10_000, Spec: lease.Spec{Owner: owner, Service: "room"}})
	}
}

var AnnsTab = ticketid.Prefix("ann") + "d"

// NewSharedName returns a bench whose name "room" has a ticket's membership and a bot.
func NewSharedName(t *testing.T, rules uint32) OwnerMail {
	b := OwnerMail{NewBenchAt(t, &registry.SetRules{Level: rules})}
	b.Join(AnnsTab+".room", b.Expect(core.OK, DeviceGrant(AnnsTab, "ann")))
	b.Expect(core.OK, GrantInRoom("bot", lease.Spec{Owner: "robot"}))
	return b
}

func GrantInRoom(id string, spec lease.Spec) *registry.Grant {
	spec.Service = "room"
	return &registry.Grant{NS: "ns", ID: id, TTL: 10_000, Spec: spec}
}
