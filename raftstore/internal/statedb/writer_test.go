package statedb

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	bolt "go.etcd.io/bbolt"
	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/registry/record"
)

// TestWriterAgainstAMap: after any sequence of writes and deletions, the file has
// the same records as a map, and its head has the right count.
func TestWriterAgainstAMap(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		db := newDB(t)
		defer db.Close()
		want := make(map[string]string)
		for index := range rapid.IntRange(1, 8).Draw(rt, "commits") {
			c := &Capture{Index: uint64(index + 1)}
			for range rapid.IntRange(0, 60).Draw(rt, "changes") {
				kind := rapid.SampledFrom([]record.Kind{record.KindLease, record.KindEvent, record.KindMailbox}).Draw(rt, "kind")
				key := revision(rapid.Uint64Range(1, 40).Draw(rt, "key"))
				name := format.KindBucket(kind) + string(key)
				if rapid.Bool().Draw(rt, "gone") {
					c.Add(kind, key, nil)
					delete(want, name)
					continue
				}
				value := bytes.Repeat([]byte{byte(index + 1)}, rapid.SampledFrom([]int{0, 20, 1500}).Draw(rt, "size"))
				c.Add(kind, key, value)
				want[name] = string(value)
			}
			if err := db.writeBatch([]*Capture{c}); err != nil {
				rt.Fatal(err)
			}
			if got := db.content(rt); !maps.Equal(got, want) {
				rt.Fatalf("after commit %d: %d records, want %d", index+1, len(got), len(want))
			}
		}
		check := NewCheck(db.owner)
		if err := boltfile.Verify(db.path, check.Visit, check.Finish); err != nil {
			rt.Fatal(err)
		}
	})
}

// content returns every record of the file, by bucket and key.
func (db *DB) content(t *rapid.T) map[string]string {
	t.Helper()
	all := make(map[string]string)
	err := db.file.View(func(tx *bolt.Tx) error {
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
	var batch []*Capture
	for index := range uint64(20) {
		c := &Capture{Index: index + 1}
		for range rnd.IntN(30) {
			key, value := []byte(fmt.Sprintf("key-%02d", rnd.IntN(20))), []byte(nil)
			if rnd.IntN(3) > 0 {
				value = []byte(fmt.Sprint("value-", rnd.IntN(1000)))
			}
			c.Add([]record.Kind{record.KindLease, record.KindEvent}[rnd.IntN(2)], key, value)
		}
		batch = append(batch, c)
	}
	one, together := newDB(t), newDB(t)
	for _, c := range batch {
		must(t, one.writeBatch([]*Capture{c}))
	}
	must(t, together.writeBatch(batch))
	if one.head != together.head || one.head.Count == 0 {
		t.Errorf("heads %+v and %+v", one.head, together.head)
	}
	if a, b := recordsOf(t, one), recordsOf(t, together); a != b {
		t.Errorf("one by one:\n%stogether:\n%s", a, b)
	}
}

func recordsOf(t *testing.T, db *DB) (text string) {
	t.Helper()
	tx, err := db.beginRead()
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
	db := newDB(t)
	for flush := range uint64(flushes) {
		c := &Capture{Index: flush + 1}
		for i := range uint64(each * mailboxes) {
			key := append(revision(i%mailboxes), revision(flush*each+i/mailboxes)...)
			c.Add(record.KindBody, key, make([]byte, size))
		}
		must(t, db.writeBatch([]*Capture{c}))
	}
	if got := db.size.Load() / (mailboxes * flushes * each); got > size*7/4 {
		t.Errorf("a body of %d bytes takes %d", size, got)
	}
}

// BenchmarkFlushExpirations flushes a thousand expirations: each deletes a lease, and adds an
// event and an end record. The leases were also granted a thousand per flush.
func BenchmarkFlushExpirations(b *testing.B) {
	const each, leases = 1000, 100_000
	db := newDB(b)
	index, born, gone := uint64(0), uint64(0), uint64(0)
	commit := func(c *Capture) {
		index++
		c.Index = index
		if err := db.writeBatch([]*Capture{c}); err != nil {
			b.Fatal(err)
		}
	}
	grow := func() {
		for target := born + leases; born < target; {
			c := new(Capture)
			for range each {
				born++
				c.Add(record.KindLease, revision(born), make([]byte, 150))
				c.Add(record.KindEvent, revision(born), make([]byte, 130))
			}
			commit(c)
		}
	}
	grow()
	size := db.size.Load()
	b.ReportAllocs()
	for b.Loop() {
		if gone+each > born {
			b.StopTimer()
			grow()
			b.StartTimer()
		}
		c := new(Capture)
		for range each {
			gone++
			c.Add(record.KindLease, revision(gone), nil)
			c.Add(record.KindEvent, revision(1<<40+gone), make([]byte, 130))
			c.Add(record.KindEndRecord, revision(1<<40+gone), make([]byte, 120))
		}
		commit(c)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/each, "ns/expiration")
	b.ReportMetric(float64(size)/leases, "B/lease")
}

func revision(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }
