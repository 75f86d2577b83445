package raftstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	bolt "go.etcd.io/bbolt"
	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/record"
)

// TestImageWriterAgainstAMap: after any sequence of writes and deletions, the file has
// the same records as a map, and its head has the right count.
func TestImageWriterAgainstAMap(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		d := openDir(t, t.TempDir())
		defer d.Close()
		want := make(map[string]string)
		for index := range rapid.IntRange(1, 8).Draw(rt, "commits") {
			c := &capture{index: uint64(index + 1)}
			for range rapid.IntRange(0, 60).Draw(rt, "changes") {
				kind := rapid.SampledFrom([]record.Kind{record.KindLease, record.KindEvent, record.KindMailbox}).Draw(rt, "kind")
				key := revision(rapid.Uint64Range(1, 40).Draw(rt, "key"))
				name := format.KindBucket(kind) + string(key)
				if rapid.Bool().Draw(rt, "gone") {
					c.addChange(kind, key, nil)
					delete(want, name)
					continue
				}
				value := bytes.Repeat([]byte{byte(index + 1)}, rapid.SampledFrom([]int{0, 20, 1500}).Draw(rt, "size"))
				c.addChange(kind, key, value)
				want[name] = string(value)
			}
			if err := d.image.writeBatch([]*capture{c}); err != nil {
				rt.Fatal(err)
			}
			if got := d.image.content(rt); !maps.Equal(got, want) {
				rt.Fatalf("after commit %d: %d records, want %d", index+1, len(got), len(want))
			}
		}
		check := &imageCheck{owner: d.node.owner()}
		if err := boltfile.Verify(filepath.Join(d.path, imageName), check.visit, check.finish); err != nil {
			rt.Fatal(err)
		}
	})
}

// content returns every record of the file, by bucket and key.
func (m *image) content(t *rapid.T) map[string]string {
	t.Helper()
	all := make(map[string]string)
	err := m.db.View(func(tx *bolt.Tx) error {
		return tx.ForEach(func(name []byte, b *bolt.Bucket) error {
			kind, ok := format.ParseKind(string(name))
			if !ok {
				return nil
			}
			return b.ForEach(func(key, stored []byte) error {
				value, err := format.DecodeRecord(kind, key, stored)
				all[string(name)+string(key)] = string(value)
				return err
			})
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// TestCapturesTogetherAreCapturesInOrder: writing several captures in one transaction
// results in the same file as writing them one by one, the head included.
func TestCapturesTogetherAreCapturesInOrder(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	var batch []*capture
	for index := range uint64(20) {
		c := &capture{index: index + 1}
		for range rnd.IntN(30) {
			key, value := []byte(fmt.Sprintf("key-%02d", rnd.IntN(20))), []byte(nil)
			if rnd.IntN(3) > 0 {
				value = []byte(fmt.Sprint("value-", rnd.IntN(1000)))
			}
			c.addChange([]record.Kind{record.KindLease, record.KindEvent}[rnd.IntN(2)], key, value)
		}
		batch = append(batch, c)
	}
	one, together := newMachine(t).image, newMachine(t).image
	for _, c := range batch {
		must(t, one.writeBatch([]*capture{c}))
	}
	must(t, together.writeBatch(batch))
	one.head.FileOwner = together.head.FileOwner // each file has its own owner
	if one.head != together.head || one.head.Count == 0 {
		t.Errorf("heads %+v and %+v", one.head, together.head)
	}
	if a, b := recordsOf(t, one), recordsOf(t, together); a != b {
		t.Errorf("one by one:\n%stogether:\n%s", a, b)
	}
}

func recordsOf(t *testing.T, m *image) (text string) {
	t.Helper()
	tx, err := m.beginRead()
	must(t, err)
	defer tx.Rollback()
	for _, kind := range []record.Kind{record.KindLease, record.KindEvent} {
		must(t, tx.Bucket([]byte(format.KindBucket(kind))).ForEach(func(k, v []byte) error {
			text += fmt.Sprintf("%d %s %x\n", kind, k, v)
			return nil
		}))
	}
	return text
}

// TestMessagesFillTheirPages: messages that arrive in turn at many mailboxes take little more
// of state.db than their own size.
func TestMessagesFillTheirPages(t *testing.T) {
	const mailboxes, flushes, each, size = 20, 4, 50, 260
	m := newMachine(t).image
	for flush := range uint64(flushes) {
		c := &capture{index: flush + 1}
		for i := range uint64(each * mailboxes) {
			key := append(revision(i%mailboxes), revision(flush*each+i/mailboxes)...)
			c.addChange(record.KindBody, key, make([]byte, size))
		}
		must(t, m.writeBatch([]*capture{c}))
	}
	if got := m.size.Load() / (mailboxes * flushes * each); got > size*7/4 {
		t.Errorf("a body of %d bytes takes %d", size, got)
	}
}

// BenchmarkFlushBurials flushes a thousand burials: each deletes a lease, and adds an
// event and a certificate. The leases were also granted a thousand per flush.
func BenchmarkFlushBurials(b *testing.B) {
	const each, leases = 1000, 100_000
	d := openDir(b, b.TempDir())
	index, born, gone := uint64(0), uint64(0), uint64(0)
	commit := func(c *capture) {
		index++
		c.index = index
		if err := d.image.writeBatch([]*capture{c}); err != nil {
			b.Fatal(err)
		}
	}
	grow := func() {
		for target := born + leases; born < target; {
			c := new(capture)
			for range each {
				born++
				c.addChange(record.KindLease, revision(born), make([]byte, 150))
				c.addChange(record.KindEvent, revision(born), make([]byte, 130))
			}
			commit(c)
		}
	}
	grow()
	size := d.image.size.Load()
	b.ReportAllocs()
	for b.Loop() {
		if gone+each > born {
			b.StopTimer()
			grow()
			b.StartTimer()
		}
		c := new(capture)
		for range each {
			gone++
			c.addChange(record.KindLease, revision(gone), nil)
			c.addChange(record.KindEvent, revision(1<<40+gone), make([]byte, 130))
			c.addChange(record.KindEndRecord, revision(1<<40+gone), make([]byte, 120))
		}
		commit(c)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/each, "ns/burial")
	b.ReportMetric(float64(size)/leases, "B/lease")
}

func revision(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func messageID(n int) (id registry.MessageID) {
	copy(id[:], fmt.Sprintf("%016d", n))
	return id
}

// send returns message n for the mailbox "m". Its body contains n.
func send(n int) *registry.Send {
	return &registry.Send{
		NS: "default", ID: "m", Message: messageID(n), TTL: 3_600_000,
		Body: registry.Body{Data: fmt.Appendf(nil, "body of %d", n)},
	}
}

func ack(n int) *registry.Ack {
	return &registry.Ack{NS: "default", ID: "m", Messages: []registry.MessageID{messageID(n)}}
}

// bodyOf reads the body of message n, "" if there is none.
func bodyOf(m *machine, n int) (string, error) {
	var message registry.Message
	m.view(func(r *registry.Replica, _ time.Duration) { message, _ = r.Message("default", "m", messageID(n)) })
	record, err := m.readRecord(record.KindBody, message.Key)
	if err != nil || record == nil {
		return "", err
	}
	b, err := registry.DecodeBody(record)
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
	m := newMachine(t)
	m.apply(t, 1, send(1))
	m.hasBody(t, 1, true)
	m.captureChanges(nil)
	m.hasBody(t, 1, true)
	seen := false
	m.image.disk.Inject(func(op string) error {
		if op == "image write" {
			m.hasBody(t, 1, true)
			seen = true
		}
		return nil
	})
	must(t, m.image.writeQueue())
	m.image.disk.Inject(nil)
	if !seen || len(m.image.queue.list) != 0 {
		t.Fatalf("seen while it was written: %v; %d captures are left", seen, len(m.image.queue.list))
	}
	m.hasBody(t, 1, true)

	m.apply(t, 2, &registry.Nack{NS: "default", ID: "m", Messages: []registry.MessageID{messageID(1)}, Reason: "busy"})
	must(t, m.flush())
	m.apply(t, 3, ack(1))
	m.captureChanges(nil)
	m.hasBody(t, 1, false)
	must(t, m.image.writeQueue())
	m.hasBody(t, 1, false)
}

// TestFailedFlushIsMadeUpFor: records that could not be written for lack of disk space
// are written by the next flush, and can be read until then.
func TestFailedFlushIsMadeUpFor(t *testing.T) {
	m := newMachine(t)
	m.apply(t, 1, send(1), grant("a"))
	full := &seam{op: "image write", err: &fs.PathError{Op: "write", Path: imageName, Err: syscall.ENOSPC}}
	m.image.disk.Inject(full.inject)
	if err := m.flush(); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("got %v", err)
	}
	m.hasBody(t, 1, true)
	if m.image.queue.size() == 0 {
		t.Fatal("nothing waits to be written")
	}
	m.image.disk.Inject(nil)
	m.apply(t, 2, send(2))
	must(t, m.flush())
	r := registry.NewReplica("n1")
	must(t, loadImage(m.image.db, r))
	if r.Digest() != m.replica.Digest() || m.image.queue.size() != 0 {
		t.Fatalf("the image is another state; %d bytes wait", m.image.queue.size())
	}
}

func TestDamagedRecordIsFatal(t *testing.T) {
	m := newMachine(t)
	m.apply(t, 1, send(1))
	must(t, m.flush())
	must(t, m.image.db.Update(func(tx *bolt.Tx) error {
		b := tx.Bucket([]byte(format.KindBucket(record.KindBody)))
		key, stored := b.Cursor().First()
		stored = bytes.Clone(stored)
		stored[0] ^= 1
		return b.Put(key, stored)
	}))
	var fatal error
	m.image.disk.OnFatal = func(err error) { fatal = err }
	if _, err := bodyOf(m, 1); !errors.Is(err, format.ErrCorrupt) || !errors.Is(fatal, ErrDisk) {
		t.Fatalf("got %v, fatal %v", err, fatal)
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
			must(t, loadImage(m.image.db, r))
			if r.Digest() != source.replica.Digest() {
				t.Fatal("the image is not that of the snapshot")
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
	m, source := newMachine(t), newMachine(t)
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
	m.image.disk.Observe = func(op string, _ time.Duration) {
		if op != "install snapshot" {
			return
		}
		looked = true
		m.view(func(r *registry.Replica, _ time.Duration) {
			page := r.Messages("default", "m", 0, 1, 0)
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
			page         registry.MessagePage
			listedBy     *registry.Replica
			resetsBefore int
		)
		m.view(func(r *registry.Replica, _ time.Duration) {
			page, listedBy, resetsBefore = r.Messages("default", "m", 0, 100, 0), r, *resets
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

func waitsIn(r *registry.Replica, message registry.Message) bool {
	now, ok := r.Message("default", "m", message.ID)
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
		if b, _ := registry.DecodeBody(rec); !ok || err != nil || string(b.Data) != "body of 1" {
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
