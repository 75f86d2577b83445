package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/raftstore/internal/statedb"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

func messageID(n int) (id mail.MessageID) {
	copy(id[:], fmt.Sprintf("%016d", n))
	return id
}

// send returns message n for the mailbox "m". Its body contains n.
func send(n int) *registry.Send {
	return &registry.Send{
		NS: "default", ID: "m", Message: messageID(n), TTL: 3_600_000,
		Body: mail.Body{Data: fmt.Appendf(nil, "body of %d", n)},
	}
}

func ack(n int) *registry.Ack {
	return &registry.Ack{NS: "default", ID: "m", Messages: []mail.MessageID{messageID(n)}}
}

// bodyOf reads the body of message n, "" if there is none.
func bodyOf(m *machine, n int) (string, error) {
	var message mail.Message
	m.view(func(r *registry.Replica, _ time.Duration) {
		message, _ = r.Mail().Message("default", "m", messageID(n))
	})
	record, err := m.readRecord(record.KindBody, message.Key)
	if err != nil || record == nil {
		return "", err
	}
	b, err := mail.DecodeBody(record)
	return string(b.Data), err
}

func (m *machine) hasBody(t *testing.T, n int, want bool) {
	t.Helper()
	body, err := bodyOf(m, n)
	must(t, err)
	if body != "" != want || want && body != fmt.Sprintf("body of %d", n) {
		t.Fatalf("the body of message %d is %q", n, body)
	}
}

// TestRecordIsFoundOnItsWay: a record is found while it is in the replica, in the
// queue, being written, and in the file. After its deletion it is found in none of
// them.
func TestRecordIsFoundOnItsWay(t *testing.T) {
	d := openDir(t, t.TempDir())
	m := newMachineIn(d)
	m.apply(t, 1, send(1))
	m.hasBody(t, 1, true)
	m.captureChanges()
	m.hasBody(t, 1, true)
	seen := false
	d.Inject(func(op string) error {
		if op == "image write" {
			m.hasBody(t, 1, true)
			seen = true
		}
		return nil
	})
	must(t, m.stateDB.Flush())
	d.Inject(nil)
	if !seen || m.stateDB.UnwrittenBytes() != 0 {
		t.Fatalf("seen while it was written: %v; %d bytes are left", seen, m.stateDB.UnwrittenBytes())
	}
	m.hasBody(t, 1, true)

	m.apply(t, 2, &registry.Nack{NS: "default", ID: "m", Messages: []mail.MessageID{messageID(1)}, Reason: "busy"})
	must(t, m.flush())
	m.apply(t, 3, ack(1))
	m.captureChanges()
	m.hasBody(t, 1, false)
	must(t, m.stateDB.Flush())
	m.hasBody(t, 1, false)
}

// TestFailedFlushIsMadeUpFor: records that could not be written for lack of disk space
// are written by the next flush, and can be read until then.
func TestFailedFlushIsMadeUpFor(t *testing.T) {
	d := openDir(t, t.TempDir())
	m := newMachineIn(d)
	m.apply(t, 1, send(1), grant("a"))
	full := &seam{op: "image write", err: &fs.PathError{Op: "write", Path: statedb.FileName, Err: syscall.ENOSPC}}
	d.Inject(full.inject)
	if err := m.flush(); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("got %v", err)
	}
	m.hasBody(t, 1, true)
	if m.stateDB.QueuedBytes() == 0 {
		t.Fatal("nothing waits to be written")
	}
	d.Inject(nil)
	m.apply(t, 2, send(2))
	must(t, m.flush())
	r := registry.NewReplica("n1")
	must(t, m.stateDB.Load(r))
	if r.Digest() != m.replica.Digest() || m.stateDB.QueuedBytes() != 0 {
		t.Fatalf("the state DB is another state; %d bytes wait", m.stateDB.QueuedBytes())
	}
}

// TestRecordsAreReadWhileEverythingMoves runs readers, flushes, deletions and restores
// at the same time. A waiting message always has its body.
func TestRecordsAreReadWhileEverythingMoves(t *testing.T) {
	m, source := newMachine(t), newMachine(t)
	const n = 300
	for i := range n {
		source.apply(t, uint64(i)+1, send(i))
	}
	snapshot, err := source.Snapshot()
	must(t, err)
	defer snapshot.Release()
	var stream sink
	must(t, snapshot.Persist(&stream))

	done := make(chan struct{})
	resets := 0 // how often the replica was emptied; guarded by the machine's lock
	var others sync.WaitGroup
	for range 2 {
		others.Go(func() { readAll(t, m, &resets, done) })
	}
	others.Go(func() {
		for running(done) {
			if err := m.flush(); err != nil {
				t.Error(err)
			}
		}
	})
	for i := range n {
		m.apply(t, uint64(i)+1, send(i), ack(i-5))
		if i%100 == 99 {
			must(t, m.Restore(io.NopCloser(bytes.NewReader(stream.Bytes()))))
			r := registry.NewReplica("n1")
			must(t, m.stateDB.Load(r))
			if r.Digest() != source.replica.Digest() {
				t.Fatal("the state DB is not that of the snapshot")
			}
			m.setReplica(registry.NewReplica("n1"), 0, 0, func(uint64) { resets++ })
		}
	}
	close(done)
	others.Wait()
}

// TestRecordsAmidARestore: until the new replica is visible, a message that waits in
// the old one has its body, even if the message had ended before the snapshot.
func TestRecordsAmidARestore(t *testing.T) {
	d := openDir(t, t.TempDir())
	m, source := newMachineIn(d), newMachine(t)
	source.apply(t, 1, send(1))
	source.apply(t, 2, ack(1))
	snapshot, err := source.Snapshot()
	must(t, err)
	defer snapshot.Release()
	var stream sink
	must(t, snapshot.Persist(&stream))

	m.apply(t, 1, send(1))
	must(t, m.flush())
	looked := false
	d.Disk().Observe = func(op string, _ time.Duration) {
		if op != "install snapshot" {
			return
		}
		looked = true
		m.view(func(r *registry.Replica, _ time.Duration) {
			page := r.Mail().Messages("default", "m", 0, 1, 0)
			if len(page.Messages) > 0 {
				t.Errorf("it waits still, and its body is no more")
			}
		})
	}
	must(t, m.Restore(io.NopCloser(&stream)))
	if !looked {
		t.Error("nothing was installed")
	}
}

func running(done <-chan struct{}) bool {
	select {
	case <-done:
		return false
	default:
		return true
	}
}

// readAll reads the waiting messages until done is closed. If a message has no body, it
// must have ended in the meantime, by an ack or a reset. That it waits afterwards does not
// prove otherwise, because each restore brings the same messages back.
func readAll(t *testing.T, m *machine, resets *int, done <-chan struct{}) {
	for running(done) {
		var (
			page         mail.Page
			listedBy     *registry.Replica
			resetsBefore int
		)
		m.view(func(r *registry.Replica, _ time.Duration) {
			page, listedBy, resetsBefore = r.Mail().Messages("default", "m", 0, 100, 0), r, *resets
		})
		for _, message := range page.Messages {
			record, err := m.readRecord(record.KindBody, message.Key)
			if err != nil {
				t.Error(err)
			}
			if record != nil {
				continue
			}
			m.view(func(r *registry.Replica, _ time.Duration) {
				if *resets == resetsBefore && waitsIn(listedBy, message) && waitsIn(r, message) {
					t.Errorf("the body of %+v is not there", message)
				}
			})
		}
	}
}

func waitsIn(r *registry.Replica, message mail.Message) bool {
	now, ok := r.Mail().Message("default", "m", message.ID)
	return ok && now == message
}

func TestRecordOfAStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := t.TempDir()
		s := openSingle(t, path)
		key := propose(t, s, send(1)).Results[0].Mail.Message.Key
		must(t, s.Close())
		s = openSingle(t, path)
		rec, ok, err := s.Record(record.KindBody, key[:])
		if b, _ := mail.DecodeBody(rec); !ok || err != nil || string(b.Data) != "body of 1" {
			t.Errorf("after a restart: %q, %v, %v", rec, ok, err)
		}
		for _, none := range [][]byte{nil, make([]byte, 16)} {
			if record, ok, err := s.Record(record.KindReason, none); record != nil || ok || err != nil {
				t.Errorf("of nothing: %q, %v, %v", record, ok, err)
			}
		}
		must(t, s.Close())
		if _, _, err := s.Record(record.KindBody, key[:]); !errors.Is(err, ErrClosed) {
			t.Errorf("of a closed store: %v", err)
		}
	})
}
