package raftstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/internal/boltpages"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/raftstore/damage"
	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
	"github.com/rollcall/rollcall/raftstore/internal/snapshots"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
	"github.com/rollcall/rollcall/raftstore/internal/storetest"
	"github.com/rollcall/rollcall/registry"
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
	d, err := OpenDir(path, "n1")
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
			_, err = OpenDir(path, "n1")
			refused(t, err, name)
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
	_, err = OpenDir(path, "n1")
	refused(t, err, logName)
}

// copyOf copies files of a directory, so that older versions can be put back later.
func copyOf(t *testing.T, path string, names ...string) (putBack func()) {
	t.Helper()
	kept := make(map[string][]byte)
	for _, name := range names {
		b, err := os.ReadFile(filepath.Join(path, name))
		must(t, err)
		kept[name] = b
	}
	return func() {
		for name, b := range kept {
			must(t, os.WriteFile(filepath.Join(path, name), b, 0o600))
		}
	}
}

func TestOlderLogIsRefused(t *testing.T) { synctest.Test(t, olderLogIsRefused) }

func olderLogIsRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	s := openSingle(t, path)
	fill(t, s, 3)
	must(t, s.Close())
	putBack := copyOf(t, path, logName)
	s = openSingle(t, path)
	fill(t, s, 6)
	must(t, s.Close())
	putBack()
	_, err := OpenDir(path, "n1")
	refused(t, err, logName)
}

func TestMissingSnapshotIsRefused(t *testing.T) { synctest.Test(t, missingSnapshotIsRefused) }

func missingSnapshotIsRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	s := openSingle(t, path)
	fill(t, s, 10)
	trail(t, s, 2)
	must(t, s.Snapshot())
	must(t, s.Close())
	must(t, os.RemoveAll(filepath.Join(path, snapshots.DirName)))
	must(t, os.Mkdir(filepath.Join(path, snapshots.DirName), 0o700))
	_, err := OpenDir(path, "n1")
	refused(t, err, snapshots.DirName)
}

// trail sets how many entries a snapshot leaves in the log.
func trail(t *testing.T, s *Store, n uint64) {
	t.Helper()
	must(t, s.reloadConfig(func(c *raft.ReloadableConfig) { c.TrailingLogs = n }))
}

// TestOlderStateDBIsReplaced puts back a state.db from before the newest snapshot. A crash
// during the installation of that snapshot leaves the same files. Nothing is lost,
// because the snapshot has the whole state.
func TestOlderStateDBIsReplaced(t *testing.T) { synctest.Test(t, olderStateDBIsReplaced) }

func olderStateDBIsReplaced(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	s := openSingle(t, path)
	fill(t, s, 3)
	must(t, s.Close())
	putBack := copyOf(t, path, statedb.FileName)
	s = openSingle(t, path)
	epochs := fill(t, s, 6)
	trail(t, s, 2)
	must(t, s.Snapshot())
	propose(t, s, renew(epochs[5], 100))
	want, index := digest(s)
	must(t, s.Close())
	putBack()
	s = openSingle(t, path)
	if got, at := digest(s); got != want || at != index {
		t.Fatalf("digest %x at %d, want %x at %d", got, at, want, index)
	}
}

func TestBrokenSnapshotIsRefused(t *testing.T) { synctest.Test(t, brokenSnapshotIsRefused) }

func brokenSnapshotIsRefused(t *testing.T) {
	for _, file := range []string{"meta.json", "state.bin"} {
		path := filepath.Join(t.TempDir(), "data")
		s := openSingle(t, path)
		fill(t, s, 3)
		must(t, s.Snapshot())
		must(t, s.Close())
		found, err := filepath.Glob(filepath.Join(path, snapshots.DirName, "*", file))
		if err != nil || len(found) != 1 {
			t.Fatalf("found %v, %v", found, err)
		}
		must(t, os.Truncate(found[0], 0))
		if _, err = OpenDir(path, "n1"); err == nil {
			t.Fatalf("opened with an empty %s", file)
		}
	}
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

// each calls try with damaged copies: one for every byte, one for every shorter length,
// and one that is longer.
func each(sound []byte, try func(what string, harmed []byte)) (cases int) {
	for at := range sound {
		harmed := bytes.Clone(sound)
		harmed[at] ^= 1 << (at % 8)
		try(fmt.Sprint("a bit of byte ", at), harmed)
		try(fmt.Sprint(at, " bytes left"), sound[:at])
	}
	try("a byte more", append(bytes.Clone(sound), '\n'))
	return 2*len(sound) + 1
}

// refusedWith checks that err names a file or directory and a remedy.
func refusedWith(t *testing.T, what, named string, err error) {
	t.Helper()
	if err == nil {
		t.Errorf("%s: opened", what)
	} else if text := err.Error(); !strings.Contains(text, named) || !strings.Contains(text, "move the whole data directory away") {
		t.Errorf("%s: refused without a remedy: %v", what, err)
	}
}

// TestEveryByteOfNodeFile: a damaged node.json is refused, and the identity in it is
// not guessed.
func TestEveryByteOfNodeFile(t *testing.T) {
	oneAtATime(t)
	path := made(t)
	file := filepath.Join(path, nodeName)
	sound, err := os.ReadFile(file)
	must(t, err)
	cases := each(sound, func(what string, harmed []byte) {
		must(t, os.WriteFile(file, harmed, 0o600))
		_, err := OpenDir(path, "n1")
		refusedWith(t, what, nodeName, err)
	})
	must(t, os.WriteFile(file, sound, 0o600))
	must(t, openDir(t, path).Close())
	t.Logf("%s: %d refused", nodeName, cases)
}

// withSnapshot creates the directory of a node in that cluster which has taken a
// snapshot and cut its log. It also returns the directory of the snapshot.
func withSnapshot(t *testing.T, cluster string) (path, snapshot string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "data")
	synctest.Test(t, func(t *testing.T) {
		s := openSingle(t, path)
		must(t, s.cfg.Dir.SetCluster(cluster))
		propose(t, s, &registry.Serve{Term: s.Term(), ClusterID: cluster})
		fill(t, s, 20)
		trail(t, s, 2)
		must(t, s.Snapshot())
		must(t, s.Close())
	})
	found, err := filepath.Glob(filepath.Join(path, snapshots.DirName, "*"))
	if err != nil || len(found) != 1 {
		t.Fatalf("found %v, %v", found, err)
	}
	return path, found[0]
}

// TestEveryByteAroundASnapshot damages Raft's metadata of a snapshot, their checksum,
// and the header and length of the snapshot.
func TestEveryByteAroundASnapshot(t *testing.T) {
	oneAtATime(t)
	path, snapshot := withSnapshot(t, "c")
	cases := 0
	for name, part := range map[string]int{"meta.json": 1 << 20, "meta.crc": 1 << 20, "state.bin": 43} {
		file := filepath.Join(snapshot, name)
		sound, err := os.ReadFile(file)
		must(t, err)
		head, rest := sound[:min(part, len(sound))], sound[min(part, len(sound)):]
		cases += each(head, func(what string, harmed []byte) {
			must(t, os.WriteFile(file, append(bytes.Clone(harmed), rest...), 0o600))
			_, err := OpenDir(path, "n1")
			refusedWith(t, name+": "+what, filepath.Base(snapshot), err)
		})
		must(t, os.WriteFile(file, sound, 0o600))
	}
	must(t, openDir(t, path).Close())
	t.Logf("%d refused", cases)
}

// TestSnapshotInNeedIsChecked: if state.db is older than the snapshot, the whole
// snapshot is verified.
func TestSnapshotInNeedIsChecked(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	synctest.Test(t, func(t *testing.T) {
		s := openSingle(t, path)
		fill(t, s, 3)
		must(t, s.machine.flush())
		putBack := copyOf(t, path, statedb.FileName)
		fill(t, s, 6)
		must(t, s.Snapshot())
		must(t, s.Close())
		putBack()
	})
	found, _ := filepath.Glob(filepath.Join(path, snapshots.DirName, "*", "state.bin"))
	sound, err := os.ReadFile(found[0])
	must(t, err)
	for at := 60; at < len(sound); at += 1 + len(sound)/50 {
		harmed := bytes.Clone(sound)
		harmed[at] ^= 4
		must(t, os.WriteFile(found[0], harmed, 0o600))
		d, err := OpenDir(path, "n1")
		must(t, err)
		_, transport := raft.NewInmemTransport("n1")
		_, err = Open(Config{Dir: d, Transport: transport, Logger: slog.New(slog.DiscardHandler)})
		refusedWith(t, fmt.Sprint("byte ", at), snapshots.DirName, err)
		must(t, d.Close())
	}
	must(t, os.WriteFile(found[0], sound, 0o600))
	synctest.Test(t, func(t *testing.T) { must(t, openSingle(t, path).Close()) })
}

// TestSwappedSnapshots: snapshots from a node of another cluster are refused, and this
// node's log is not cut because of them.
func TestSwappedSnapshots(t *testing.T) {
	path, own := withSnapshot(t, "c")
	_, other := withSnapshot(t, "d")
	log, err := os.ReadFile(filepath.Join(path, logName))
	must(t, err)
	must(t, os.RemoveAll(own))
	foreign := filepath.Join(filepath.Dir(own), "9-999999-1790000000000")
	must(t, os.Rename(other, foreign))
	_, err = OpenDir(path, "n1")
	refusedWith(t, "foreign snapshots", filepath.Base(foreign), err)
	if after, err := os.ReadFile(filepath.Join(path, logName)); err != nil || !bytes.Equal(after, log) {
		t.Errorf("the log was changed (%v)", err)
	}
}

// TestOlderNodeFile puts back a node.json from before the node belonged to a cluster.
func TestOlderNodeFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	synctest.Test(t, func(t *testing.T) {
		s := openSingle(t, path)
		putBack := copyOf(t, path, nodeName)
		must(t, s.cfg.Dir.SetCluster("c"))
		propose(t, s, &registry.Serve{Term: s.Term(), ClusterID: "c"})
		fill(t, s, 1)
		must(t, s.Close())
		putBack()
	})
	d, err := OpenDir(path, "n1")
	must(t, err)
	_, transport := raft.NewInmemTransport("n1")
	_, err = Open(Config{Dir: d, Transport: transport, Logger: slog.New(slog.DiscardHandler)})
	refusedWith(t, "older node.json", nodeName, err)
	must(t, d.Close())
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
