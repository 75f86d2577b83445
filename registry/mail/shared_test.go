package mail_test

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// Constants of package mail. They are part of the rules, so the tests pin their values.
const (
	copySteps    = 5000
	ownerMailbox = "/owner/"
)

// drawDeviceCommand draws the commands that make, move and end copies.
func drawDeviceCommand(t *rapid.T, s *State) Command {
	id := testbed.SomeID.Draw(t, "id")
	switch rapid.IntRange(0, 9).Draw(t, "command") {
	case 0, 1, 2:
		return &Grant{NS: "a", ID: id, TTL: 1000, Spec: lease.Spec{Owner: testbed.SomeRecipient.Draw(t, "owner"), Service: testbed.SomeService.Draw(t, "service")}}
	case 3, 4, 5:
		return testbed.DrawDeliver(t)
	case 6:
		return &Evict{NS: "a", ID: id}
	case 7:
		device, _ := s.Leases().Get("a", id)
		return &Grant{NS: "a", ID: id + ".1", Spec: lease.Spec{Service: "web", Parent: lease.Parent{ID: id, Epoch: max(1, device.Epoch)}}}
	}
	return testbed.DrawMailCommand(t, 0)
}

// Whatever is flushed or left for later entries, a restart reaches the same state, nobody reads
// another owner's mail, and every device comes to know all that waits for its owner.
func TestDevicesGetTheMailOfTheirOwner(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		steps, tight := rapid.SampledFrom([]int{1, copySteps}).Draw(t, "steps"), rapid.Bool().Draw(t, "tight limits")
		d, r := &testbed.Disk{Records: make(map[string][]byte)}, NewReplica("n1")
		r.Mail().SetCatchUpSteps(steps)
		serve := &Serve{Term: 1, ClusterID: "c"}
		e := Entry{Commands: []Command{&SetRules{Level: rapid.SampledFrom([]uint32{core.SenderRules, core.PresenceRules}).Draw(t, "rules")}, serve}}
		if tight {
			serve.Retention.Mail = testbed.DrawMailLimits(t)
			e.Commands = append(e.Commands, &LimitOwnerMail{Bytes: 5 * mail.ChargeOverhead})
		}
		var twin *Replica // loaded at the last restart
		for i := range rapid.Uint64Range(5, 40).Draw(t, "entries") {
			for range rapid.IntRange(1, 4).Draw(t, "commands") {
				e.Commands = append(e.Commands, drawDeviceCommand(t, r.State))
			}
			r.Apply(Position{Index: i + 1, Term: 1}, &e, 0)
			if twin != nil {
				if twin.Apply(Position{Index: i + 1, Term: 1}, &e, 0); twin.Digest() != r.Digest() {
					t.Fatal("the restarted replica differs")
				}
			}
			if err := testbed.Audit(r); err != nil {
				t.Fatal(err)
			}
			checkDevices(t, d, r.State, !tight)
			if rapid.Bool().Draw(t, "restart") {
				d.Flush(r.State)
				var err error
				if twin, err = d.Load(); err != nil {
					t.Fatal(err)
				}
				twin.Mail().SetCatchUpSteps(steps)
			}
			e = Entry{Advance: 1000}
		}
	})
}

func checkDevices(t *rapid.T, d *testbed.Disk, s *State, complete bool) {
	for _, id := range []string{"x", "y", "z", "zz"} {
		l, alive := s.Leases().Get("a", id)
		for _, m := range slices.Concat(s.Mail().Messages("a", id, 0, 100, 1<<62).Messages, s.Mail().DeadLetters("a", id, 0, 100)) {
			body, err := mail.DecodeBody(d.Record(s, record.KindBody, m.Key))
			if err != nil || body.Owner != "" && body.Owner != l.Spec.Owner || body.Service != "" && !alive {
				t.Fatalf("%s, of owner %q, reads %+v (%v)", id, l.Spec.Owner, body, err)
			}
		}
		if !complete || s.Mail().IsBehind("a", id) {
			continue
		}
		for _, m := range s.Mail().Messages("a", ownerMailbox+l.Spec.Owner, 0, 100, 0).Messages {
			if _, known := s.Mail().Message("a", id, m.ID); !known {
				t.Fatalf("%s lacks %+v, which waits for %s", id, m, l.Spec.Owner)
			}
		}
	}
}
