package registry_test

import (
	"bytes"
	"errors"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// named is a record of a state DB.
type named struct {
	kind       record.Kind
	key, value []byte
}

// mailRecords returns the records of a state DB with messages in every state.
func mailRecords(t testing.TB) []named {
	b := testbed.NewBench(t)
	b.Limits(mail.Limits{MaxAttempts: 2})
	b.SendMany(4)
	b.Nack(1, 2)
	b.Nack(2)
	b.Ack(3)
	var records []named
	b.R.Flush(func(kind record.Kind, key, value []byte) { records = append(records, named{kind, key, value}) })
	return records
}

func loadAll(records []named) error {
	r := NewReplica("n1")
	for _, rec := range records {
		if err := r.Load(rec.kind, rec.key, rec.value); err != nil {
			return err
		}
	}
	return r.Loaded()
}

// A state DB in which a record of a mailbox or a message is missing or there twice is
// refused.
func TestIncompleteMailIsRefused(t *testing.T) {
	records := mailRecords(t)
	if err := loadAll(records); err != nil {
		t.Fatal(err)
	}
	tried := make(map[record.Kind]bool)
	for i, rec := range records {
		without := append(append([]named(nil), records[:i]...), records[i+1:]...)
		ended := rec.kind == record.KindMessage && rec.value[1+16] > byte(mail.MessageDead) // an ended message leaves no trace elsewhere
		if err := loadAll(without); !errors.Is(err, record.ErrInconsistent) && rec.kind >= record.KindMailbox && !ended {
			t.Errorf("without a record of kind %d: %v", rec.kind, err)
		}
		if rec.kind == record.KindMessage {
			twice := rec
			twice.key = bytes.Clone(rec.key)
			twice.key[15] += 100
			if err := loadAll(append(records[:len(records):len(records)], twice)); !errors.Is(err, record.ErrInconsistent) {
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

// FuzzLoadMail adds arbitrary records of mailboxes and messages to a valid state DB. Either
// the load fails, or the state can be used.
func FuzzLoadMail(f *testing.F) {
	records := mailRecords(f)
	sorted := make(map[record.Kind]named)
	for _, rec := range records {
		sorted[rec.kind] = rec
	}
	box, m, floor := sorted[record.KindMailbox], sorted[record.KindMessage], []byte{record.Version, 3}
	f.Add(box.key, box.value, m.key, m.value, m.key, m.value, sorted[record.KindBody].key, floor)
	f.Fuzz(func(t *testing.T, name, box, key, first, other, second, body, floor []byte) {
		r := NewReplica("n1")
		for _, rec := range []named{
			{record.KindMeta, []byte(MetaKey), BareMeta(core.State{Index: 50, Term: 1, Revision: 50, ClusterMS: 5000})},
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
		if err := testbed.Audit(r); err != nil {
			t.Fatal(err)
		}
		CoreOf(r.State).ClusterMS += 1 << 40
		r.Apply(Position{r.Index() + 1, 1}, &Entry{Commands: []Command{testbed.NewSend(1), &Ack{NS: "ns", ID: "m", UpTo: 1}}}, 0)
		if err := testbed.Audit(r); err != nil {
			t.Fatal(err)
		}
	})
}
