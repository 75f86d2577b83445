package testbed

import (
	"strings"
	"testing"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/tables"
)

// NewEndsBench returns a bench at a rules level that keeps so many end records in each list.
func NewEndsBench(t testing.TB, level, most uint32) *Bench {
	b := NewBench(t)
	b.Entry(&registry.SetRules{Level: level}, &registry.Serve{Term: 1, ClusterID: "c", Retention: registry.Retention{History: history.Limits{EndMax: most}}})
	return b
}

// Come grants a lease and ends it, as failed or cleanly.
func (b *Bench) Come(ns, id string, spec lease.Spec, failed bool) {
	b.T.Helper()
	l := b.MustGrant(&registry.Grant{NS: ns, ID: id, TTL: 1000, Spec: spec})
	b.Entry(&registry.Leave{NS: ns, ID: id, Epoch: l.Epoch, Failed: failed})
}

func Declaring(id, value string) tables.Record {
	return tables.Record{Key: tables.Key{Table: tables.Expectations, NS: "ns", Name: "instance/" + id}, Value: value}
}

var ConsulMarker = lease.ConsulMarker

// HoldBench grants leases and holds some of them.
type HoldBench struct {
	*Bench
	Epochs map[string]uint64
}

// NewHoldBench grants a, b and c of service web, d of db and e of none, TTL 10 s.
func NewHoldBench(t *testing.T) *HoldBench {
	t.Helper()
	w := &HoldBench{NewBench(t), make(map[string]uint64)}
	for id, service := range map[string]string{"a": "web", "b": "web", "c": "web", "d": "db", "e": ""} {
		r, _ := w.ApplyOne(&registry.Grant{NS: "ns", ID: id, TTL: 10_000, Spec: lease.Spec{Service: service}})
		w.Epochs[id] = r.Lease.Epoch
	}
	return w
}

// HoldLeases applies a Hold for ids that were not renewed yet, with at most a minute and half a
// minute of rest. It returns how many of them are held.
func (w *HoldBench) HoldLeases(service string, ids ...string) int {
	w.T.Helper()
	c := &registry.Hold{Term: w.At.Term, NS: "ns", Service: service, Reason: "3 of 4", MaxMS: 60_000, RestMS: 30_000}
	for _, id := range ids {
		c.Expirations = append(c.Expirations, expiry.Expiration{Epoch: w.Epochs[id], AgeMS: 10_100, OverdueMS: 100})
	}
	out := w.Entry(c)
	if len(out.Events) != out.Results[0].Affected {
		w.T.Fatalf("%d events of %d held", len(out.Events), out.Results[0].Affected)
	}
	w.Check()
	return out.Results[0].Affected
}

func IDs(leases []lease.Lease) (list []string) {
	for _, l := range leases {
		list = append(list, l.ID)
	}
	return list
}

func NewPeopleBench(t testing.TB) *Bench {
	return NewBenchAt(t, &registry.SetRules{Level: core.PeopleRules})
}

func BanOf(owner, room string, until int64) *registry.PutBan {
	return &registry.PutBan{Ban: policy.Ban{BanKey: policy.BanKey{NS: "ns", Owner: owner, Room: room}, IssuedBefore: 1, Until: until}}
}

func NewPresenceBench(t testing.TB) *Bench {
	return NewBenchAt(t, &registry.SetRules{Level: core.PresenceRules})
}

func DeviceOf(owner, id string) *registry.Grant {
	return &registry.Grant{NS: "ns", ID: id, TTL: 10_000, Spec: lease.Spec{Owner: owner}}
}

func ChildOf(parent *lease.Lease, id, service string) *registry.Grant {
	return &registry.Grant{NS: "ns", ID: id, Spec: lease.Spec{Service: service, Parent: lease.Parent{ID: parent.ID, Epoch: parent.Epoch}}}
}

func (b *Bench) MustGrant(c *registry.Grant) *lease.Lease {
	b.T.Helper()
	r := b.Entry(c).Results[0]
	if r.Code != core.OK {
		b.T.Fatalf("grant %s: code %d", c.ID, r.Code)
	}
	return r.Lease
}

// WantEvents applies commands as one entry, and compares its events with a list such as "left a last".
func (b *Bench) WantEvents(want string, commands ...registry.Command) []history.Event {
	b.T.Helper()
	var got []string
	events := b.Entry(commands...).Events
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
		b.T.Fatalf("events %q, want %q", got, want)
	}
	b.Check()
	return events
}
