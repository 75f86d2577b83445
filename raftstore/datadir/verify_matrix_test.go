package datadir

import (
	"bytes"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"
	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/internal/boltpages"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/raftstore/internal/boltfile"
	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
	"github.com/rollcall/rollcall/raftstore/internal/storetest"
)

// matrix damages one file of a valid directory in one place after the other, and counts
// the results.
type matrix struct {
	t     *testing.T
	path  string // path of the directory
	name  string // name of the file
	sound []byte
	want  map[string]string

	refused, harmless map[string]int // by kind of place
}

func newMatrix(t *testing.T, path, name string) *matrix {
	t.Helper()
	storetest.SkipWithRaceDetector(t)
	d := openDir(t, path)
	want, err := content(d)
	must(t, err)
	must(t, d.Close())
	file := filepath.Join(path, name)
	sound, err := os.ReadFile(file)
	must(t, err)
	if strings.HasSuffix(name, ".db") {
		sound = sound[:lengthInUse(t, sound)] // bbolt has only reserved the rest
	}
	must(t, os.WriteFile(file, sound, 0o600))
	return &matrix{t: t, path: path, name: name, sound: sound, want: want, refused: make(map[string]int), harmless: make(map[string]int)}
}

// try replaces the valid file with a damaged one. Either the directory is refused with
// the name of the file and a remedy, or it has the same content as before. try returns
// whether it was refused. If the damage is found before bbolt opens the file, the
// damaged file is not even written to disk.
func (m *matrix) try(place, what string, harmed []byte) bool {
	m.t.Helper()
	if m.verify(harmed) == nil && m.opens(place+": "+what, harmed) {
		m.harmless[place]++
		return false
	}
	m.refused[place]++
	return true
}

// verify runs the first checks of Open.
func (m *matrix) verify(file []byte) error {
	own := format.FileOwner{Node: "n1", Incarnation: m.incarnation()}
	r := bytes.NewReader(file)
	if m.name == statedb.FileName {
		c := statedb.NewCheck(own)
		return errors.Join(boltpages.Verify(r, r.Size(), c.Visit), c.Finish())
	}
	c := raftlog.NewCheck(own, 0)
	return errors.Join(boltpages.Verify(r, r.Size(), c.Visit), c.Finish())
}

func (m *matrix) incarnation() string {
	f, err := readNodeFile(m.path)
	must(m.t, err)
	return f.Incarnation
}

// opens writes the file to disk, opens the directory and compares its content.
func (m *matrix) opens(what string, harmed []byte) bool {
	m.t.Helper()
	file := filepath.Join(m.path, m.name)
	must(m.t, os.WriteFile(file, harmed, 0o600))
	defer func() { must(m.t, os.WriteFile(file, m.sound, 0o600)) }()
	d, err := Open(m.path, "n1")
	if err != nil {
		m.remedied(what, err)
		return false
	}
	defer d.Close()
	if got, err := content(d); err != nil || !maps.Equal(got, m.want) {
		m.t.Errorf("%s, %s: opened, and what it says is different (%v)", m.name, what, err)
	}
	return true
}

// remedied checks that an error names the file and a remedy.
func (m *matrix) remedied(what string, err error) {
	m.t.Helper()
	if text := err.Error(); !strings.Contains(text, m.name) || !strings.Contains(text, "move the whole data directory away") {
		m.t.Errorf("%s, %s: refused without a remedy: %v", m.name, what, err)
	}
}

// flip flips one bit of a byte. If the byte is in use, the file must be refused, even
// if the damage has no effect.
func (m *matrix) flip(r region, at int) {
	m.t.Helper()
	harmed := bytes.Clone(m.sound)
	harmed[at] ^= 1 << (at % 8)
	if !m.try(r.place, fmt.Sprint("a bit of byte ", at), harmed) && r.place != "unused" && !m.toTwin(r, harmed) {
		m.t.Errorf("%s: nobody notices byte %d, %s", m.name, at, r.place)
	}
}

// toTwin says whether a damaged page id leads to older copies of the same pages, with
// the same content. The file is then as valid as before.
func (m *matrix) toTwin(r region, harmed []byte) bool {
	id := r.from
	switch {
	case strings.HasSuffix(r.place, "branch element"):
		id += 8
	case r.place != "bucket root":
		return false
	}
	was, is := native.Uint64(m.sound[id:]), native.Uint64(harmed[id:])
	return was != is && slices.Equal(m.records(was), m.records(is))
}

// records returns the content of all leaf pages below a page.
func (m *matrix) records(page uint64) (all []string) {
	_, size := usedPages(m.t, m.sound, 1)
	at := int(page) * size
	for _, r := range pageRegions(m.sound, at) {
		switch r.place {
		case "leaf key", "leaf value", "overflowing leaf key", "overflowing leaf value":
			all = append(all, string(m.sound[r.from:r.to]))
		case "branch element", "overflowing branch element":
			all = append(all, m.records(native.Uint64(m.sound[r.from+8:]))...)
		}
	}
	return all
}

// done checks that at least so many files were refused, and logs the counts.
func (m *matrix) done(least int) {
	m.t.Helper()
	sum := 0
	for _, n := range m.refused {
		sum += n
	}
	if sum < least {
		m.t.Errorf("%s: only %d cases were refused", m.name, sum)
	}
	m.t.Logf("%s: %d refused %v, without effect %v", m.name, sum, m.refused, m.harmless)
}

// region is a range of bytes in a file, and their purpose.
type region struct {
	place    string
	from, to int
}

// regions returns the purpose of every byte in the used pages, by the format alone. It
// includes buckets that are stored in the page of their parent.
func regions(t *testing.T, file []byte) []region {
	t.Helper()
	used, size := usedPages(t, file, len(file))
	var all []region
	for meta := range 2 {
		at := meta * size
		all = append(all, region{"meta id", at, at + 8}, region{"meta kind", at + 8, at + 10},
			region{"meta", at + pageHeaderSize, at + pageHeaderSize + metaSize})
	}
	for _, page := range used {
		at := int(page) * size
		if native.Uint16(file[at+8:]) != 0 && native.Uint64(file[at:]) == page {
			all = append(all, pageRegions(file, at)...)
		}
	}
	return all
}

// pageRegions returns the regions of one page, or of a bucket within a page.
func pageRegions(file []byte, at int) []region {
	kind := map[uint16]string{flagLeaf: "leaf", flagBranch: "branch"}[native.Uint16(file[at+8:])]
	if native.Uint32(file[at+12:]) > 0 {
		kind = "overflowing " + kind
	}
	n := int(native.Uint16(file[at+10:]))
	all := []region{{kind + " header", at + 8, at + 12}}
	for i := range n {
		e := at + pageHeaderSize + i*elementSize
		all = append(all, region{kind + " element", e, e + elementSize})
		if strings.HasSuffix(kind, "branch") {
			key := e + int(native.Uint32(file[e:]))
			all = append(all, region{kind + " key", key, key + int(native.Uint32(file[e+4:]))})
			continue
		}
		key := e + int(native.Uint32(file[e+4:]))
		value := key + int(native.Uint32(file[e+8:]))
		end := value + int(native.Uint32(file[e+12:]))
		all = append(all, region{kind + " key", key, value})
		switch {
		case native.Uint32(file[e:])&bucketElement == 0:
			all = append(all, region{kind + " value", value, end})
		case native.Uint64(file[value:]) == 0:
			all = append(all, region{"bucket root", value, value + 8})
			all = append(all, pageRegions(file, value+bucketHeader)...)
		default:
			all = append(all, region{"bucket root", value, value + 8})
		}
	}
	return all
}

// small creates a directory with few pages, but with every kind in both files: branch
// pages, leaf pages, leaf pages with overflow, and buckets within leaf pages.
func small(t testing.TB) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "data")
	d := openDir(t, path)
	var logs []*raft.Log
	for i := uint64(1); i <= 5; i++ {
		l := storetest.Command(i, 1)
		l.Data = bytes.Repeat([]byte{byte(i)}, 2500)
		logs = append(logs, l)
	}
	must(t, d.log.SetUint64([]byte(raftfix.KeyCurrentTerm), 61))
	must(t, d.log.StoreLogs(logs))
	must(t, putBig(d.log))

	c := &statedb.Capture{Index: 1, Renewals: bytes.Repeat([]byte{7}, 5000)}
	for i := uint64(1); i <= 5; i++ {
		c.Add(1, format.IndexKey(i), bytes.Repeat([]byte{byte(i)}, 1800))
	}
	c.Add(2, format.IndexKey(1), []byte("short"))
	d.stateDB.Enqueue(c)
	must(t, d.stateDB.Flush())
	must(t, d.Close())
	return path
}

// putBig appends an entry of several pieces.
func putBig(s *raftlog.Store) error {
	l := storetest.Command(6, 1)
	l.Data = bytes.Repeat([]byte("big"), 3000)
	return s.StoreLog(l)
}

// TestEveryByteInUse flips one bit in every byte of every used page in a small raft.db
// and state.db, and some bits in the unused parts. A short run samples the long values.
func TestEveryByteInUse(t *testing.T) {
	path, step := small(t), testenv.Length(11, 1)
	for _, name := range []string{logName, statedb.FileName} {
		m := newMatrix(t, path, name)
		inUse := make([]bool, len(m.sound))
		for _, r := range regions(t, m.sound) {
			for at := r.from; at < r.to; at++ {
				if r.to-r.from <= metaSize || at%step == 0 {
					m.flip(r, at)
				}
				inUse[at] = true
			}
		}
		for at := 5; at < len(m.sound); at += 97 * step {
			if !inUse[at] {
				m.flip(region{place: "unused"}, at)
			}
		}
		for _, kind := range []string{"meta", "branch header", "branch element", "branch key", "leaf header", "leaf element", "leaf key", "leaf value", "overflowing leaf value", "bucket root"} {
			if m.refused[kind]+m.harmless[kind] == 0 {
				t.Errorf("%s: no %s", name, kind)
			}
		}
		m.done(10_000 / step)
	}
}

// TestEveryPageInUse flips a bit in several places in every region of every page of
// larger files. It also replaces whole pages, as failing disks do: with zeros, with
// ones, with another page, and with an older version of the same page. (The meta page
// from two transactions ago is left out. It takes the file back to the state before the
// last transaction, and nothing in the file shows that.)
func TestEveryPageInUse(t *testing.T) {
	path, step := busy(t), testenv.Length(7, 1)
	for _, name := range []string{logName, statedb.FileName} {
		older := newMatrix(t, path, name).sound
		rewrite(t, path)
		m := newMatrix(t, path, name)
		for i, r := range regions(t, m.sound) {
			if r.from == r.to || i%step != 0 {
				continue
			}
			if i%5 == 0 || strings.HasPrefix(r.place, "branch") || strings.HasPrefix(r.place, "meta") {
				m.flip(r, r.from)
				m.flip(r, (r.from+r.to)/2)
				m.flip(r, r.to-1)
			}
		}
		m.pages(older, step)
		m.done(1_000 / step)
	}
}

// rewrite changes a large part of both files.
func rewrite(t *testing.T, path string) {
	t.Helper()
	d := openDir(t, path)
	_, last := d.log.Bounds()
	must(t, d.log.DeleteRange(last-200, last))
	must(t, d.log.StoreLogs(storetest.Commands(last-200, last+50)))
	for round := range uint64(4) {
		d.stateDB.Enqueue(someCapture(500+round, round+2))
		must(t, d.stateDB.Flush())
	}
	must(t, d.Close())
}

// pages damages both meta pages, and one in step of the other pages.
func (m *matrix) pages(older []byte, step int) {
	m.t.Helper()
	used, size := usedPages(m.t, m.sound, len(m.sound))
	used = append([]uint64{0, 1}, used...)
	for i, page := range used {
		if page > 1 && i%step != 0 {
			continue
		}
		at := int(page) * size
		other := int(used[(i+1)%len(used)]) * size
		for what, with := range map[string][]byte{
			"zeroes":       make([]byte, size),
			"ones":         bytes.Repeat([]byte{0xff}, size),
			"another page": m.sound[other : other+size],
			"half of it":   append(bytes.Clone(m.sound[at:at+size/2]), make([]byte, size/2)...),
			"an older one": older[min(at, len(older)-size):][:size],
		} {
			harmed := bytes.Clone(m.sound)
			copy(harmed[at:], with)
			if !bytes.Equal(harmed, m.sound) {
				m.try(what, fmt.Sprintf("%s in the place of page %d", what, page), harmed)
			}
		}
	}
}

// TestLengths: a file that is shorter is refused, and so is an empty one. A longer one
// is valid, because bbolt itself extends its files.
func TestLengths(t *testing.T) {
	path := small(t)
	for _, name := range []string{logName, statedb.FileName} {
		m := newMatrix(t, path, name)
		used, size := usedPages(t, m.sound, len(m.sound))
		end := (int(slices.Max(used)) + 1) * size
		for n := 0; n < end; n += 61 {
			if !m.try("shorter", fmt.Sprint(n, " bytes"), m.sound[:n]) {
				t.Errorf("%s of %d bytes was opened", name, n)
			}
		}
		m.try("longer", "a page more", append(bytes.Clone(m.sound), make([]byte, size)...))
		m.done(300)
		must(t, os.WriteFile(filepath.Join(path, name), nil, 0o600))
		_, err := Open(path, "n1")
		m.remedied("empty", err)
		if !strings.Contains(err.Error(), "is empty") {
			t.Errorf("empty: %v", err)
		}
		must(t, os.WriteFile(filepath.Join(path, name), m.sound, 0o600))
	}
}

// TestMetaOfSoundChecksum writes meta pages that bbolt would accept: with a free list,
// which rollcall never stores, and with an impossible root or page count.
func TestMetaOfSoundChecksum(t *testing.T) {
	path := small(t)
	m := newMatrix(t, path, logName)
	newest := 0
	if size := os.Getpagesize(); native.Uint64(m.sound[size+pageHeaderSize+48:]) > native.Uint64(m.sound[pageHeaderSize+48:]) {
		newest = size
	}
	for what, field := range map[string]struct {
		at    int
		value uint64
	}{
		"a free list": {32, 2}, "no root": {16, 0}, "a root beyond the end": {16, 1 << 40}, "the meta as root": {16, 1},
		"a limit beyond the end": {40, 1 << 40}, "a limit of 3": {40, 3},
	} {
		harmed := bytes.Clone(m.sound)
		meta := harmed[newest+pageHeaderSize:][:metaSize]
		native.PutUint64(meta[field.at:], field.value)
		h := fnv.New64a()
		h.Write(meta[:metaSize-8])
		native.PutUint64(meta[metaSize-8:], h.Sum64())
		if !m.try("meta", what, harmed) {
			t.Errorf("%s was opened", what)
		}
	}
}

// TestHeadOfSoundChecksum writes head records that contradict the rest of the file, as
// if a part of a transaction had been lost.
func TestHeadOfSoundChecksum(t *testing.T) {
	for name, change := range map[string]func(*testing.T, *bolt.Bucket){
		logName + " one entry less": func(t *testing.T, b *bolt.Bucket) {
			h, err := format.DecodeLogHead(b.Get(format.HeadKey))
			must(t, err)
			h.Last--
			must(t, b.Put(format.HeadKey, h.Encode()))
		},
		logName + " one entry more": func(t *testing.T, b *bolt.Bucket) {
			h, err := format.DecodeLogHead(b.Get(format.HeadKey))
			must(t, err)
			h.Last++
			must(t, b.Put(format.HeadKey, h.Encode()))
		},
		logName + " none":      func(t *testing.T, b *bolt.Bucket) { must(t, b.Delete(format.HeadKey)) },
		logName + " two heads": func(t *testing.T, b *bolt.Bucket) { must(t, b.Put([]byte("more"), b.Get(format.HeadKey))) },
		statedb.FileName + " one record less": func(t *testing.T, b *bolt.Bucket) {
			h, err := format.DecodeStateHead(b.Get(format.HeadKey))
			must(t, err)
			h.Count--
			must(t, b.Put(format.HeadKey, h.Encode()))
		},
		statedb.FileName + " another sum": func(t *testing.T, b *bolt.Bucket) {
			h, err := format.DecodeStateHead(b.Get(format.HeadKey))
			must(t, err)
			h.Sum++
			must(t, b.Put(format.HeadKey, h.Encode()))
		},
		statedb.FileName + " another generation": func(t *testing.T, b *bolt.Bucket) {
			h, err := format.DecodeStateHead(b.Get(format.HeadKey))
			must(t, err)
			h.Generation++
			must(t, b.Put(format.HeadKey, h.Encode()))
		},
	} {
		path := small(t)
		file, _, _ := strings.Cut(name, " ")
		db, err := boltfile.Open(filepath.Join(path, file), 0)
		must(t, err)
		must(t, db.Update(func(tx *bolt.Tx) error {
			change(t, tx.Bucket([]byte(format.HeadBucket)))
			return nil
		}))
		must(t, db.Close())
		_, err = Open(path, "n1")
		if err == nil {
			t.Errorf("%s was opened", name)
			continue
		}
		storetest.Refused(t, err, file)
	}
}

// TestSoundPagesAreNotRefused: files that bbolt writes are accepted after any sequence
// of writes and deletions.
func TestSoundPagesAreNotRefused(t *testing.T) {
	storetest.SkipWithRaceDetector(t)
	rapid.Check(t, func(rt *rapid.T) {
		file := filepath.Join(t.TempDir(), "db")
		db, err := boltfile.Open(file, 0)
		must(t, err)
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(rt, "seed"), 0))
		keys, length := 1+rng.Uint64N(400), 1+rng.IntN(900)
		for range rapid.IntRange(1, 25).Draw(rt, "transactions") {
			must(t, db.Update(func(tx *bolt.Tx) error { return churn(tx, rng, keys, length) }))
			f, err := os.ReadFile(file)
			must(t, err)
			if err := boltpages.Verify(bytes.NewReader(f), int64(len(f)), func(string, []byte, []byte) error { return nil }); err != nil {
				rt.Fatal(err)
			}
		}
		must(t, db.Close())
	})
}

// churn writes or deletes some keys in one of three buckets, or deletes the bucket.
func churn(tx *bolt.Tx, rng *rand.Rand, keys uint64, length int) error {
	name := []byte{'a' + byte(rng.IntN(3))}
	if rng.IntN(20) == 0 && tx.Bucket(name) != nil {
		return tx.DeleteBucket(name)
	}
	b, err := tx.CreateBucketIfNotExists(name)
	if err != nil {
		return err
	}
	if rng.IntN(3) == 0 {
		b.FillPercent = 1
	}
	from, deletes := rng.Uint64N(keys), rng.IntN(2) == 0
	for i := range rng.Uint64N(keys) {
		key := format.IndexKey((from + i*(1+rng.Uint64N(3))) % keys)
		if deletes {
			err = b.Delete(key)
		} else {
			err = b.Put(key, make([]byte, rng.IntN(length)))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
