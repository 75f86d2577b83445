package mail_test

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// flushed returns the records of a Flush by kind, with nil for deleted ones.
func flushed(b *testbed.Bench) map[record.Kind][][]byte {
	all := make(map[record.Kind][][]byte)
	b.R.Flush(func(kind record.Kind, _, value []byte) { all[kind] = append(all[kind], value) })
	return all
}

func TestBodiesAreFlushedOnce(t *testing.T) {
	b := testbed.NewBench(t)
	c := testbed.NewSend(1)
	c.Body.Binary = true
	m := b.Send(c)
	sent := b.Wall
	rec, known := b.R.Mail().Unflushed(record.KindBody, m.Key[:])
	body, err := mail.DecodeBody(rec)
	if want := (mail.Body{From: "x", Binary: true, Data: []byte("0123456789"), Wall: sent}); err != nil || !known || !reflect.DeepEqual(body, want) {
		t.Errorf("before the flush: %+v, %v", body, err)
	}
	if size := b.R.FlushSize(); size < len(rec) {
		t.Errorf("only %d bytes to flush", size)
	}
	if got := flushed(b)[record.KindBody]; len(got) != 1 || !bytes.Equal(got[0], rec) {
		t.Errorf("flushed: %q", got)
	}
	if _, known := b.R.Mail().Unflushed(record.KindBody, m.Key[:]); known || b.R.FlushSize() != 0 {
		t.Error("kept after the flush")
	}
	b.Nack(1)
	if got := flushed(b); len(got[record.KindBody]) != 0 || len(got[record.KindReason]) != 1 {
		t.Errorf("after a nack: %q", got)
	}
	b.Ack(1)
	got := flushed(b)
	if !reflect.DeepEqual(got[record.KindBody], [][]byte{nil}) || !reflect.DeepEqual(got[record.KindReason], [][]byte{nil}) || len(got[record.KindMessage]) != 1 {
		t.Errorf("after the ack: %q", got)
	}
}

// Of a message that ends before the next Flush only the tombstone is written to the disk.
func TestBodyOfShortLifeIsNotWritten(t *testing.T) {
	b := testbed.NewBench(t)
	m := b.Send(testbed.NewSend(1))
	b.Nack(1)
	if r, _ := b.R.Mail().Unflushed(record.KindReason, m.Key[:]); string(r[1:]) != "busy" {
		t.Errorf("reason record %q", r)
	}
	b.Ack(1)
	got := flushed(b)
	if len(got[record.KindBody]) != 0 || len(got[record.KindReason]) != 0 || len(got[record.KindMessage]) != 1 {
		t.Errorf("flushed %q", got)
	}
}

func TestReasonIsThatOfTheLastNack(t *testing.T) {
	b := testbed.NewBench(t)
	m := b.Send(testbed.NewSend(1))
	nack := func(reason string) {
		b.ApplyOne(&Nack{NS: "ns", ID: "m", Messages: testbed.MessageIDs(1), Reason: reason})
	}
	nack("first")
	nack("second")
	rec, _ := b.R.Mail().Unflushed(record.KindReason, m.Key[:])
	if reason, err := mail.DecodeReason(rec); err != nil || reason != "second" {
		t.Errorf("reason %q, %v", reason, err)
	}
	flushed(b)
	nack("")
	if record, known := b.R.Mail().Unflushed(record.KindReason, m.Key[:]); record != nil || !known {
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
