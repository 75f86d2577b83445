package datadir

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/internal/boltpages"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/raftstore/damage"
	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
	"github.com/rollcall/rollcall/raftstore/internal/storetest"
	"github.com/rollcall/rollcall/registry/record"
)

// busy creates a directory with a log that has branch pages and overflow pages, and a
// state DB with records of two kinds and packed renewals.
func busy(t testing.TB) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "data")
	d := openDir(t, path)
	var logs []*raft.Log
	for i := uint64(1); i <= 600; i++ {
		l := storetest.Command(i, 1+i/10)
		if i%100 == 0 {
			l.Data = bytes.Repeat([]byte("long "), 2000)
		}
		logs = append(logs, l)
	}
	must(t, d.log.SetUint64([]byte(raftfix.KeyCurrentTerm), 61))
	for batch := range slices.Chunk(logs, 50) {
		must(t, d.log.StoreLogs(batch))
	}
	for round := range uint64(4) {
		d.stateDB.Enqueue(someCapture(100*round, round))
		must(t, d.stateDB.Flush())
	}
	must(t, d.Close())
	return path
}

func someCapture(index, round uint64) *statedb.Capture {
	c := &statedb.Capture{Index: index, Renewals: bytes.Repeat([]byte{byte(round)}, 3000)}
	for i := range uint64(300) {
		kind := record.Kind(1 + i%2)
		c.Add(kind, format.IndexKey(i*(round+1)), fmt.Appendf(nil, "value %d of round %d", i, round))
	}
	c.Add(record.KindMeta, format.IndexKey(4), nil)
	return c
}

// content returns the whole content of a directory, read in the way that a node reads
// it. It closes the state DB.
func content(d *Dir) (map[string]string, error) {
	all := make(map[string]string)
	err := boltfile.CatchPanic(func() error {
		first, last := d.log.Bounds()
		for i := first; i <= last && i > 0; i++ {
			var l raft.Log
			if err := d.log.GetLog(i, &l); err != nil {
				return err
			}
			all[fmt.Sprint("log ", i)] = fmt.Sprint(l.Type, l.Term, l.AppendedAt.UnixNano(), string(l.Data))
		}
		all["stable"] = fmt.Sprint(d.log.Head().Stable)

		if err := d.stateDB.Close(); err != nil {
			return err
		}
		file, _, err := boltfile.OpenGrowable(filepath.Join(d.path, statedb.FileName))
		if err != nil {
			return err
		}
		defer file.Close()
		return file.View(func(tx *bolt.Tx) error { return dump(tx, all) })
	})
	return all, err
}

func dump(tx *bolt.Tx, all map[string]string) error {
	return tx.ForEach(func(name []byte, b *bolt.Bucket) error {
		return b.ForEach(func(k, _ []byte) error {
			all[fmt.Sprintf("%s %x", name, k)] = string(b.Get(k)) // by a search for the key, not only by the cursor
			return nil
		})
	})
}

// TestDamageIsNeverSilent damages one file in one place at a time. The directory must
// then be refused, or still have the same content.
func TestDamageIsNeverSilent(t *testing.T) {
	path, step := busy(t), testenv.Length(5, 1)
	d := openDir(t, path)
	want, err := content(d)
	must(t, err)
	must(t, d.Close())
	for _, name := range []string{logName, statedb.FileName} {
		sound, err := os.ReadFile(filepath.Join(path, name))
		must(t, err)
		var refusals, harmless int
		f, err := os.OpenFile(filepath.Join(path, name), os.O_RDWR, 0)
		must(t, err)
		defer f.Close()
		for i, h := range harms(t, sound) {
			if i%step != 0 {
				continue
			}
			must(t, h.do(f, sound))
			if check(t, path, name, h.name, want) {
				refusals++
			} else {
				harmless++
			}
			must(t, h.undo(f, sound))
		}
		t.Logf("%s: %d refused, %d without effect", name, refusals, harmless)
		if refusals < 100/step {
			t.Errorf("%s: only %d of the harms were refused: they do not hit", name, refusals)
		}
	}
}

// check opens a damaged directory, and says whether it was refused.
func check(t *testing.T, path, name, harm string, want map[string]string) (refusal bool) {
	t.Helper()
	d, err := Open(path, "n1")
	if err != nil {
		if e, ok := errors.AsType[*damage.Error](err); !ok || filepath.Base(e.Path) != name {
			t.Errorf("%s, %s: refused with %v", name, harm, err)
		}
		return true
	}
	defer d.Close()
	got, err := content(d)
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("%s, %s: opened, and what it says is different (%v)", name, harm, err)
	}
	return false
}

// harm damages a file, and can undo that.
type harm struct {
	name     string
	do, undo func(f *os.File, sound []byte) error
}

// harms returns truncations and flipped bits: in both meta pages, in every header and
// element of the used pages, and in random places in them.
func harms(t *testing.T, file []byte) []harm {
	var list []harm
	for i := range 8 {
		list = append(list, truncation(len(file)*i/8))
	}
	used, size := usedPages(t, file, 24)
	for i := 1; i < 8; i++ {
		list = append(list, truncation(int(used[len(used)-1])*size+size*i/8))
	}
	rng := rand.New(rand.NewPCG(1, 2))
	flip := func(at int) { list = append(list, flipped(at, byte(1)<<rng.IntN(8))) }
	for at := range 2 {
		for i := range (pageHeaderSize + metaSize) / 2 {
			flip(at*size + 2*i + rng.IntN(2))
		}
	}
	for _, page := range used {
		at := int(page) * size
		for range 3 {
			flip(at + rng.IntN(pageHeaderSize))
			flip(at + pageHeaderSize + rng.IntN(elementSize*8))
			flip(at + rng.IntN(size))
		}
	}
	return list
}

func truncation(to int) harm {
	return harm{
		name: fmt.Sprint("truncated to ", to),
		do:   func(f *os.File, _ []byte) error { return f.Truncate(int64(to)) },
		undo: func(f *os.File, sound []byte) error {
			_, err := f.WriteAt(sound[to:], int64(to))
			return err
		},
	}
}

func flipped(at int, bit byte) harm {
	write := func(f *os.File, b byte) error {
		_, err := f.WriteAt([]byte{b}, int64(at))
		return err
	}
	return harm{
		name: fmt.Sprintf("bit %08b of byte %d flipped", bit, at),
		do:   func(f *os.File, sound []byte) error { return write(f, sound[at]^bit) },
		undo: func(f *os.File, sound []byte) error { return write(f, sound[at]) },
	}
}

// TestShortenedPagesAreRefused removes the last element from each used leaf page, one
// page at a time. The page is still valid, but a record is missing.
func TestShortenedPagesAreRefused(t *testing.T) {
	path := busy(t)
	for _, name := range []string{logName, statedb.FileName} {
		sound, err := os.ReadFile(filepath.Join(path, name))
		must(t, err)
		f, err := os.OpenFile(filepath.Join(path, name), os.O_RDWR, 0)
		must(t, err)
		defer f.Close()
		used, size := usedPages(t, sound, 24)
		for _, page := range used {
			at := int(page) * size
			if native.Uint16(sound[at+8:]) != flagLeaf || native.Uint64(sound[at:]) != page {
				continue
			}
			shorter := native.AppendUint16(nil, native.Uint16(sound[at+10:])-1)
			_, err := f.WriteAt(shorter, int64(at+10))
			must(t, err)
			_, err = Open(path, "n1")
			storetest.Refused(t, err, name)
			_, err = f.WriteAt(sound[at+10:at+12], int64(at+10))
			must(t, err)
		}
	}
}

// TestLostTransactionIsNoticed damages the newest meta page. bbolt itself would open
// the file in its state before the last transaction.
func TestLostTransactionIsNoticed(t *testing.T) {
	path := made(t)
	name := filepath.Join(path, logName)
	b, err := os.ReadFile(name)
	must(t, err)
	b[pageHeaderSize+48] ^= 1 // txid of meta 0
	must(t, os.WriteFile(name, b, 0o600))
	_, err = Open(path, "n1")
	storetest.Refused(t, err, logName)
}

// FuzzVerifyPages: verifying a file with any content neither panics nor runs for ever.
func FuzzVerifyPages(f *testing.F) {
	b, err := os.ReadFile(filepath.Join(busy(f), logName))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(uint32(4096*3+10), uint32(1))
	f.Add(uint32(4096*5+20), uint32(0xffffffff))
	f.Fuzz(func(t *testing.T, at, xor uint32) {
		c := bytes.Clone(b)
		at %= uint32(len(c) - 4)
		binary.LittleEndian.PutUint32(c[at:], binary.LittleEndian.Uint32(c[at:])^xor)
		_ = boltpages.Verify(io.NewSectionReader(bytes.NewReader(c), 0, int64(len(c))), int64(len(c)), // it must not panic
			func(string, []byte, []byte) error { return nil })
	})
}

// TestEveryByteOfNodeFile: a damaged node.json is refused, and the identity in it is
// not guessed.
func TestEveryByteOfNodeFile(t *testing.T) {
	storetest.SkipWithRaceDetector(t)
	path := made(t)
	file := filepath.Join(path, NodeFileName)
	sound, err := os.ReadFile(file)
	must(t, err)
	cases := storetest.EachHarm(sound, func(what string, harmed []byte) {
		must(t, os.WriteFile(file, harmed, 0o600))
		_, err := Open(path, "n1")
		storetest.RefusedWith(t, what, NodeFileName, err)
	})
	must(t, os.WriteFile(file, sound, 0o600))
	must(t, openDir(t, path).Close())
	t.Logf("%s: %d refused", NodeFileName, cases)
}

// The parts of bbolt's format that only the tests need; package boltpages has the others.
const (
	pageHeaderSize = 16
	elementSize    = 16
	metaSize       = 64 // the last 8 bytes are its checksum
	bucketHeader   = 16
	flagBranch     = 0x01
	flagLeaf       = 0x02
	bucketElement  = 0x01
)

var native = binary.NativeEndian

// inside opens a valid file with bbolt and calls f in a transaction.
func inside(t *testing.T, file []byte, f func(tx *bolt.Tx, pageSize int)) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "copy.db")
	must(t, os.WriteFile(path, file, 0o600))
	db, err := bolt.Open(path, 0o600, &bolt.Options{ReadOnly: true, PreLoadFreelist: true})
	must(t, err)
	must(t, db.View(func(tx *bolt.Tx) error {
		f(tx, db.Info().PageSize)
		return nil
	}))
	must(t, db.Close())
	must(t, os.Remove(path))
}

// lengthInUse returns the length of the part of a file that was ever used.
func lengthInUse(t *testing.T, file []byte) (n int64) {
	t.Helper()
	inside(t, file, func(tx *bolt.Tx, _ int) { n = tx.Size() })
	return n
}

// usedPages returns the size of the pages, and the ids of the used ones in ascending
// order. If there are more than most, it returns a sample.
func usedPages(t *testing.T, file []byte, most int) (ids []uint64, size int) {
	t.Helper()
	inside(t, file, func(tx *bolt.Tx, pageSize int) {
		size = pageSize
		for id := 2; int64(id*size) < tx.Size(); id++ {
			page, err := tx.Page(id)
			must(t, err)
			if page.Type != "free" {
				ids = append(ids, uint64(id))
			}
		}
	})
	for len(ids) > most {
		ids = slices.Delete(ids, len(ids)/2, len(ids)/2+1)
	}
	return ids, size
}
