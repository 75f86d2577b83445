package registry

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// auditSharing recounts the references to shared bodies and the mailboxes that are behind.
func auditSharing(s *State) error {
	r := &s.mail
	shares, waiting, copies := make(map[BodyKey]share), make(map[string]int), make(map[uint32]uint32)
	var sources, receipts, behind int
	r.each(func(slot uint32, m *message) {
		h := shares[r.contentKey(slot)]
		switch {
		case m.marks&copied != 0:
			sources++
			copies[m.box]++
		case m.marks&original == 0:
			return
		case m.state != MessagePending:
			receipts++
			return
		default:
			receipts++
			waiting[r.boxes[m.box].NS]++
			h.original = slot + 1
		}
		h.refs++
		shares[r.contentKey(slot)] = h
	})
	if !maps.Equal(shares, r.shares) || !maps.Equal(waiting, r.waiting) || sources != len(r.sources) || receipts != len(r.receipts) {
		return fmt.Errorf("shares %v, waiting %v, %d copies, %d originals; counted %+v", shares, waiting, sources, receipts, r.sharing)
	}
	for _, b := range r.boxes {
		if b == nil {
			continue
		}
		_, alive := s.findID(b.NS, b.ID)
		if b.copies != copies[b.local] || b.copies > 0 && !alive && !b.behind || b.isEmpty() != r.idle.Has(b.local) {
			return fmt.Errorf("mailbox with %d copies and a lease (%v): %+v", copies[b.local], alive, b)
		}
		if b.behind {
			behind++
		}
	}
	if behind != r.behind.Len() {
		return fmt.Errorf("%d mailboxes are behind, %d are queued", behind, r.behind.Len())
	}
	return r.behind.Audit()
}

var someRecipient = rapid.SampledFrom([]string{"ann", "ann", "bob", ""})

func drawDeliver(t *rapid.T) Command {
	return &Deliver{
		NS: rapid.SampledFrom([]string{"a", "a", "a", "b"}).Draw(t, "ns"), Owner: someRecipient.Draw(t, "owner"), Service: someService.Draw(t, "service"),
		Message: drawMessageID(t), TTL: rapid.SampledFrom([]uint64{60_000, 60_000, 3000, 0}).Draw(t, "ttl"),
		Body: Body{From: "f", Data: []byte("xyz")}, Sender: someSender.Draw(t, "sender"),
	}
}

// drawDeviceCommand draws the commands that make, move and end copies.
func drawDeviceCommand(t *rapid.T, s *State) Command {
	id := someID.Draw(t, "id")
	switch rapid.IntRange(0, 9).Draw(t, "command") {
	case 0, 1, 2:
		return &Grant{NS: "a", ID: id, TTL: 1000, Spec: Spec{Owner: someRecipient.Draw(t, "owner"), Service: someService.Draw(t, "service")}}
	case 3, 4, 5:
		return drawDeliver(t)
	case 6:
		return &Evict{NS: "a", ID: id}
	case 7:
		device, _ := s.Lease("a", id)
		return &Grant{NS: "a", ID: id + ".1", Spec: Spec{Service: "web", Parent: Parent{ID: id, Epoch: max(1, device.Epoch)}}}
	}
	return drawMailCommand(t, 0)
}

// Whatever is flushed or left for later entries, a restart reaches the same state, nobody reads
// another owner's mail, and every device comes to know all that waits for its owner.
func TestDevicesGetTheMailOfTheirOwner(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		steps, tight := rapid.SampledFrom([]int{1, copySteps}).Draw(t, "steps"), rapid.Bool().Draw(t, "tight limits")
		d, r := &disk{records: make(map[string][]byte)}, NewReplica("n1")
		r.mail.steps = steps
		serve := &Serve{Term: 1, ClusterID: "c"}
		e := Entry{Commands: []Command{&SetRules{Level: rapid.SampledFrom([]uint32{SenderRules, PresenceRules}).Draw(t, "rules")}, serve}}
		if tight {
			serve.Retention.Mail = drawMailLimits(t)
			e.Commands = append(e.Commands, &LimitOwnerMail{Bytes: 5 * ChargeOverhead})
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
				twin.mail.steps = steps
			}
			e = Entry{Advance: 1000}
		}
	})
}

func checkDevices(t *rapid.T, d *disk, s *State, complete bool) {
	for _, id := range []string{"x", "y", "z", "zz"} {
		l, alive := s.Lease("a", id)
		for _, m := range slices.Concat(s.Messages("a", id, 0, 100, 1<<62).Messages, s.DeadLetters("a", id, 0, 100)) {
			body, err := DecodeBody(d.record(s, KindBody, m.Key))
			if err != nil || body.Owner != "" && body.Owner != l.Spec.Owner || body.Service != "" && !alive {
				t.Fatalf("%s, of owner %q, reads %+v (%v)", id, l.Spec.Owner, body, err)
			}
		}
		if b := s.mail.mailbox("a", id); !complete || b != nil && b.behind {
			continue
		}
		for _, m := range s.Messages("a", ownerMailbox+l.Spec.Owner, 0, 100, 0).Messages {
			if _, known := s.Message("a", id, m.ID); !known {
				t.Fatalf("%s lacks %+v, which waits for %s", id, m, l.Spec.Owner)
			}
		}
	}
}
