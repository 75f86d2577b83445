package registry

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

var someRecipient = rapid.SampledFrom([]string{"ann", "ann", "bob", ""})

func drawDeliver(t *rapid.T) Command {
	return &Deliver{
		Strict: drawStrict(t),
		After:  rapid.SampledFrom([]mail.MessageID{{}, {}, {}, messageID(1)}).Draw(t, "after"),
		NS:     rapid.SampledFrom([]string{"a", "a", "a", "b"}).Draw(t, "ns"), Owner: someRecipient.Draw(t, "owner"), Service: someService.Draw(t, "service"),
		Message: drawMessageID(t), TTL: rapid.SampledFrom([]uint64{60_000, 60_000, 3000, 0}).Draw(t, "ttl"),
		Body: mail.Body{From: "f", Data: []byte("xyz")}, Sender: someSender.Draw(t, "sender"),
	}
}

// drawDeviceCommand draws the commands that make, move and end copies.
func drawDeviceCommand(t *rapid.T, s *State) Command {
	id := someID.Draw(t, "id")
	switch rapid.IntRange(0, 9).Draw(t, "command") {
	case 0, 1, 2:
		return &Grant{NS: "a", ID: id, TTL: 1000, Spec: lease.Spec{Owner: someRecipient.Draw(t, "owner"), Service: someService.Draw(t, "service")}}
	case 3, 4, 5:
		return drawDeliver(t)
	case 6:
		return &Evict{NS: "a", ID: id}
	case 7:
		device, _ := s.Leases().Get("a", id)
		return &Grant{NS: "a", ID: id + ".1", Spec: lease.Spec{Service: "web", Parent: lease.Parent{ID: id, Epoch: max(1, device.Epoch)}}}
	}
	return drawMailCommand(t, 0)
}

// Whatever is flushed or left for later entries, a restart reaches the same state, nobody reads
// another owner's mail, and every device comes to know all that waits for its owner.
func TestDevicesGetTheMailOfTheirOwner(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		steps, tight := rapid.SampledFrom([]int{1, copySteps}).Draw(t, "steps"), rapid.Bool().Draw(t, "tight limits")
		d, r := &disk{records: make(map[string][]byte)}, NewReplica("n1")
		r.mail.LimitCatchUp(steps)
		serve := &Serve{Term: 1, ClusterID: "c"}
		e := Entry{Commands: []Command{&SetRules{Level: rapid.SampledFrom([]uint32{core.SenderRules, core.PresenceRules}).Draw(t, "rules")}, serve}}
		if tight {
			serve.Retention.Mail = drawMailLimits(t)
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
			if err := audit(r.State); err != nil {
				t.Fatal(err)
			}
			checkDevices(t, d, r.State, !tight)
			if rapid.Bool().Draw(t, "restart") {
				d.flush(r.State)
				var err error
				if twin, err = d.load(); err != nil {
					t.Fatal(err)
				}
				twin.mail.LimitCatchUp(steps)
			}
			e = Entry{Advance: 1000}
		}
	})
}

func checkDevices(t *rapid.T, d *disk, s *State, complete bool) {
	for _, id := range []string{"x", "y", "z", "zz"} {
		l, alive := s.Leases().Get("a", id)
		for _, m := range slices.Concat(s.Mail().Messages("a", id, 0, 100, 1<<62).Messages, s.Mail().DeadLetters("a", id, 0, 100)) {
			body, err := mail.DecodeBody(d.record(s, record.KindBody, m.Key))
			if err != nil || body.Owner != "" && body.Owner != l.Spec.Owner || body.Service != "" && !alive {
				t.Fatalf("%s, of owner %q, reads %+v (%v)", id, l.Spec.Owner, body, err)
			}
		}
		if !complete || mail.IsBehind(s.mail, "a", id) {
			continue
		}
		for _, m := range s.Mail().Messages("a", ownerMailbox+l.Spec.Owner, 0, 100, 0).Messages {
			if _, known := s.Mail().Message("a", id, m.ID); !known {
				t.Fatalf("%s lacks %+v, which waits for %s", id, m, l.Spec.Owner)
			}
		}
	}
}
