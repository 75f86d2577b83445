package registry

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/presence"
	"github.com/rollcall/rollcall/registry/tables"
)

// auditOwnerLists checks that the lists of owners agree with their presence.
func auditOwnerLists(s *State) error {
	for _, ns := range []string{"ns", "a", "b"} {
		for _, online := range []bool{true, false} {
			listed := s.Presence().Owners(presence.OwnerQuery{NS: ns, Online: online, Offline: !online, Limit: 1 << 20})
			for _, name := range append([]string{"ann", "bob"}, listed...) {
				_, found := slices.BinarySearch(listed, name)
				if p := s.Presence().Of(ns, name); found != (p.Online == online && p != presence.Presence{}) {
					return fmt.Errorf("%s has the presence %+v, and the list with online=%v is %v", name, p, online, listed)
				}
			}
		}
	}
	return nil
}

func declaring(id, value string) tables.Record {
	return tables.Record{Key: tables.Key{Table: tables.Expectations, NS: "ns", Name: "instance/" + id}, Value: value}
}

func TestDeclarationKeepsNoEndBelowItsLevel(t *testing.T) {
	b := newEndsBench(t, core.FleetRules-1, 3)
	b.entry(&WriteIncidents{Records: []tables.Record{declaring("x", "{}")}})
	b.come("ns", "x", lease.Spec{}, true)
	if b.passTime(25 * time.Hour); b.keeps("ns", "x") {
		t.Error("the end record is kept")
	}
}

// One replica restarts from its incrementally flushed records, and must stay equal to one that does not.
func TestDeclaredIDsKeepTheirNewestEnd(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		steady, b, d := newEndsBench(t, core.FleetRules, 2), newEndsBench(t, core.FleetRules, 2), &disk{records: map[string][]byte{}}
		both := func(step func(*bench)) { step(steady); step(b) }
		declared, owed := map[string]bool{}, map[string]uint64{}
		r.Repeat(map[string]func(*rapid.T){
			"end": func(r *rapid.T) {
				id, spec := someID.Draw(r, "id"), rapid.SampledFrom([]lease.Spec{{Owner: "ann"}, {Service: "web"}, {Pinged: true}}).Draw(r, "spec")
				if both(func(b *bench) { b.come("ns", id, spec, true) }); declared[id] {
					owed[id] = b.r.Revision()
				}
			},
			"declare": func(r *rapid.T) {
				id := someID.Draw(r, "id")
				both(func(b *bench) {
					b.entry(&WriteIncidents{Records: []tables.Record{declaring(id, ""), declaring(id, "{}")}})
				})
				declared[id] = true
			},
			"withdraw": func(r *rapid.T) {
				id := someID.Draw(r, "id")
				both(func(b *bench) { b.entry(&WriteIncidents{Records: []tables.Record{declaring(id, "")}}) })
				delete(declared, id)
				delete(owed, id)
			},
			"wait": func(r *rapid.T) {
				both(func(b *bench) { b.passTime(41 * 24 * time.Hour) })
				for _, c := range b.r.certificates.byEpoch {
					if !declared[c.ID] || b.r.history.NewestEnd("ns", c.ID) != c {
						r.Fatalf("an end of %s is still kept", c.ID)
					}
				}
			},
			"restart": func(r *rapid.T) {
				d.flush(b.r.State)
				var err error
				if b.r, err = d.loaded(); err != nil {
					r.Fatal(err)
				}
			},
			"": func(r *rapid.T) {
				if err := audit(b.r.State); err != nil || b.r.Digest() != steady.r.Digest() {
					r.Fatalf("the replicas differ, or the audit fails: %v", err)
				}
				for id, revision := range owed {
					if c, _ := b.r.History().EndRecord("ns", id); c.Revision != revision {
						r.Fatalf("%s has the end %d, want %d", id, c.Revision, revision)
					}
				}
			},
		})
	})
}

// An estimate from its renewals would turn most of a child's life into an outage.
func TestEndRecordKnowsWhenItsLeaseBegan(t *testing.T) {
	b := newEndsBench(t, core.FleetRules, 3)
	parent := b.grant("agent")
	l := b.mustGrant(&Grant{NS: "ns", ID: "web", Spec: lease.Spec{Parent: lease.Parent{ID: "agent", Epoch: parent}}})
	b.beat(parent, 1)
	b.entry(&Leave{NS: "ns", ID: "web", Epoch: l.Epoch})
	b.reload()
	var ch history.Change
	if (history.KeptEnd{record: b.r.history.End(l.Epoch)}).Read(&ch); ch.Before.GrantedAt != l.GrantedAt {
		t.Errorf("granted at %d, want %d", ch.Before.GrantedAt, l.GrantedAt)
	}
}

func TestCancelEndsOnlyOneMessageAndItsCopies(t *testing.T) {
	b := newSenderMail(t, 100)
	cancel := func(n int) Command { return &DeleteMail{NS: "ns", Owner: "bob", Message: new(messageID(n))} }
	b.expect(core.RulesTooOld, cancel(1))
	b.entry(&SetRules{Level: core.FleetRules})
	b.expect(core.NoMessage, cancel(1))
	b.limits(mail.Limits{MaxAttempts: 1})
	b.enter("bob", "phone")
	b.enter("bob", "laptop")
	b.deliver(toRoom(3), 2, 0)
	for n := 1; n <= 4; n++ {
		b.deliver(toOwner("bob", n), 2, 0)
	}
	b.expect(core.OK, &Nack{NS: "ns", ID: "phone", Messages: messageIDs(1)})
	b.expect(core.OK, &Ack{NS: "ns", ID: "phone", Messages: messageIDs(2)})
	for _, want := range []struct {
		message, ended int
		state          mail.MessageState
	}{{1, 3, mail.MessageExpired}, {1, 0, mail.MessageExpired}, {2, 1, mail.MessageAcked}, {3, 1, mail.MessageExpired}} {
		if done := b.expect(core.OK, cancel(want.message)).Mail; done.Acked != want.ended || done.Message.State != want.state {
			t.Errorf("got %+v, want %+v", done, want)
		}
	}
	b.reload()
	b.enter("bob", "tablet")
	for id, want := range map[string]int{"phone": 2, "laptop": 2, "tablet": 1} {
		if box := b.r.Mail().Mailbox("ns", id, 0); box.Pending != want || box.Dead != 0 {
			t.Errorf("%s: %+v, want %d pending", id, box, want)
		}
	}
}

// BenchmarkOwnersPage lists 100 offline owners that are spread over a fleet.
func BenchmarkOwnersPage(t *testing.B) {
	for _, n := range []int{1000, 100_000} {
		t.Run(fmt.Sprint(n), func(t *testing.B) {
			b := newEndsBench(t, core.FleetRules, 100)
			for i := range n {
				if id := fmt.Sprint("valve-", i); i%(n/100) == 0 {
					b.come("ns", id, lease.Spec{Owner: id}, true)
				} else {
					b.entry(&Grant{NS: "ns", ID: id, TTL: 1000, Spec: lease.Spec{Owner: id}})
				}
			}
			for t.Loop() {
				b.r.Presence().Owners(presence.OwnerQuery{NS: "ns", Offline: true, Limit: 100})
			}
		})
	}
}
