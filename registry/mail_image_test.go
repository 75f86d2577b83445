package registry

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"testing"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// record finds a record like raftstore: first among those that are not flushed yet, then
// in the image.
func (d *disk) record(s *State, kind record.Kind, key mail.BodyKey) []byte {
	if v, known := s.Mail().Unflushed(kind, key[:]); known {
		return v
	}
	return d.records[string(append([]byte{byte(kind)}, key[:]...))]
}

// bodies checks that every message has the body that was sent. A load checks that no
// other bodies are there.
func (d *disk) bodies(s *State) error {
	return mail.AuditRecords(s.mail, func(m mail.Message, hasReason bool) error {
		b, err := mail.DecodeBody(d.record(s, record.KindBody, m.Key))
		if err != nil || b.From != "f" || len(b.Data) != int(m.Size) {
			return fmt.Errorf("body of %+v: %+v, %w", m, b, err)
		}
		if reason := d.record(s, record.KindReason, m.ReasonKey()); (reason != nil) != hasReason {
			return fmt.Errorf("reason of %+v: %q", m, reason)
		}
		return nil
	})
}

// flushed returns the records of a Flush by kind, with nil for deleted ones.
func (b *bench) flushed() map[record.Kind][][]byte {
	all := make(map[record.Kind][][]byte)
	b.r.Flush(func(kind record.Kind, _, value []byte) { all[kind] = append(all[kind], value) })
	return all
}

func TestBodiesAreFlushedOnce(t *testing.T) {
	b := newBench(t)
	c := newSend(1)
	c.Body.Binary = true
	m := b.send(c)
	sent := b.wall
	rec, known := b.r.Mail().Unflushed(record.KindBody, m.Key[:])
	body, err := mail.DecodeBody(rec)
	if want := (mail.Body{From: "x", Binary: true, Data: []byte("0123456789"), Wall: sent}); err != nil || !known || !reflect.DeepEqual(body, want) {
		t.Errorf("before the flush: %+v, %v", body, err)
	}
	if size := b.r.FlushSize(); size < len(rec) {
		t.Errorf("only %d bytes to flush", size)
	}
	if got := b.flushed()[record.KindBody]; len(got) != 1 || !bytes.Equal(got[0], rec) {
		t.Errorf("flushed: %q", got)
	}
	if _, known := b.r.Mail().Unflushed(record.KindBody, m.Key[:]); known || b.r.FlushSize() != 0 {
		t.Error("kept after the flush")
	}
	b.nack(1)
	if got := b.flushed(); len(got[record.KindBody]) != 0 || len(got[record.KindReason]) != 1 {
		t.Errorf("after a nack: %q", got)
	}
	b.ack(1)
	got := b.flushed()
	if !reflect.DeepEqual(got[record.KindBody], [][]byte{nil}) || !reflect.DeepEqual(got[record.KindReason], [][]byte{nil}) || len(got[record.KindMessage]) != 1 {
		t.Errorf("after the ack: %q", got)
	}
}

// Of a message that ends before the next Flush only the tombstone is written to the disk.
func TestBodyOfShortLifeIsNotWritten(t *testing.T) {
	b := newBench(t)
	m := b.send(newSend(1))
	b.nack(1)
	if r, _ := b.r.Mail().Unflushed(record.KindReason, m.Key[:]); string(r[1:]) != "busy" {
		t.Errorf("reason record %q", r)
	}
	b.ack(1)
	got := b.flushed()
	if len(got[record.KindBody]) != 0 || len(got[record.KindReason]) != 0 || len(got[record.KindMessage]) != 1 {
		t.Errorf("flushed %q", got)
	}
}

func TestReasonIsThatOfTheLastNack(t *testing.T) {
	b := newBench(t)
	m := b.send(newSend(1))
	nack := func(reason string) {
		b.applyOne(&Nack{NS: "ns", ID: "m", Messages: messageIDs(1), Reason: reason})
	}
	nack("first")
	nack("second")
	rec, _ := b.r.Mail().Unflushed(record.KindReason, m.Key[:])
	if reason, err := mail.DecodeReason(rec); err != nil || reason != "second" {
		t.Errorf("reason %q, %v", reason, err)
	}
	b.flushed()
	nack("")
	if record, known := b.r.Mail().Unflushed(record.KindReason, m.Key[:]); record != nil || !known {
		t.Errorf("after a nack without a reason: %q, %v", record, known)
	}
}

func TestRecordsOfMailThatDoNotDecode(t *testing.T) {
	for _, rec := range [][]byte{nil, {}, {9}, {record.Version, 2, 0, 0}, {record.Version, 0, 5, 'x'}} {
		if _, err := mail.DecodeBody(rec); !errors.Is(err, record.ErrMalformed) {
			t.Errorf("body %q: %v", rec, err)
		}
	}
	if _, err := mail.DecodeReason(nil); !errors.Is(err, record.ErrMalformed) {
		t.Errorf("reason: %v", err)
	}
}

// named is a record of an image.
type named struct {
	kind       record.Kind
	key, value []byte
}

// mailImage returns an image with messages in every state.
func imageOfMail(t testing.TB) []named {
	b := newBench(t)
	b.limits(mail.Limits{MaxAttempts: 2})
	b.sendMany(4)
	b.nack(1, 2)
	b.nack(2)
	b.ack(3)
	var image []named
	b.r.Flush(func(kind record.Kind, key, value []byte) { image = append(image, named{kind, key, value}) })
	return image
}

func loadAll(image []named) error {
	r := NewReplica("n1")
	for _, rec := range image {
		if err := r.Load(rec.kind, rec.key, rec.value); err != nil {
			return err
		}
	}
	return r.Loaded()
}

// An image in which a record of a mailbox or a message is missing or there twice is
// refused.
func TestIncompleteMailIsRefused(t *testing.T) {
	image := imageOfMail(t)
	if err := loadAll(image); err != nil {
		t.Fatal(err)
	}
	tried := make(map[record.Kind]bool)
	for i, rec := range image {
		without := append(append([]named(nil), image[:i]...), image[i+1:]...)
		ended := rec.kind == record.KindMessage && rec.value[1+16] > byte(mail.MessageDead) // an ended message leaves no trace elsewhere
		if err := loadAll(without); !errors.Is(err, record.ErrInconsistent) && rec.kind >= record.KindMailbox && !ended {
			t.Errorf("without a record of kind %d: %v", rec.kind, err)
		}
		if rec.kind == record.KindMessage {
			twice := rec
			twice.key = bytes.Clone(rec.key)
			twice.key[15] += 100
			if err := loadAll(append(image[:len(image):len(image)], twice)); !errors.Is(err, record.ErrInconsistent) {
				t.Errorf("with a message twice: %v", err)
			}
		}
		tried[rec.kind] = true
	}
	for _, kind := range []record.Kind{record.KindMailbox, record.KindMessage, record.KindBody, record.KindReason} {
		if !tried[kind] {
			t.Errorf("no record of kind %d", kind)
		}
	}
}

// FuzzLoadMail adds arbitrary records of mailboxes and messages to a valid image. Either
// the load fails, or the state can be used.
func FuzzLoadMail(f *testing.F) {
	image := imageOfMail(f)
	sorted := make(map[record.Kind]named)
	for _, rec := range image {
		sorted[rec.kind] = rec
	}
	box, m, floor := sorted[record.KindMailbox], sorted[record.KindMessage], []byte{record.Version, 3}
	f.Add(box.key, box.value, m.key, m.value, m.key, m.value, sorted[record.KindBody].key, floor)
	f.Fuzz(func(t *testing.T, name, box, key, first, other, second, body, floor []byte) {
		r := NewReplica("n1")
		for _, rec := range []named{
			{record.KindMeta, []byte(metaKey), (&State{core: core.State{Index: 50, Term: 1, Revision: 50, ClusterMS: 5000}}).appendMeta(nil)},
			{record.KindMailbox, name, box},
			{record.KindMessage, key, first},
			{record.KindMessage, other, second},
			{record.KindBody, body, floor},
			{record.KindMeta, []byte("floor"), floor},
		} {
			if r.Load(rec.kind, rec.key, rec.value) != nil {
				return
			}
		}
		if r.Loaded() != nil {
			return
		}
		if err := audit(r.State); err != nil {
			t.Fatal(err)
		}
		r.core.ClusterMS += 1 << 40
		r.Apply(Position{r.Index() + 1, 1}, &Entry{Commands: []Command{newSend(1), &Ack{NS: "ns", ID: "m", UpTo: 1}}}, 0)
		if err := audit(r.State); err != nil {
			t.Fatal(err)
		}
	})
}
