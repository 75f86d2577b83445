package journal

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t testing.TB) *Writer {
	t.Helper()
	path := filepath.Join(t.TempDir(), "journal")
	must(t, os.WriteFile(path, Empty("n1"), 0o600))
	w, err := Open(path, "n1")
	must(t, err)
	t.Cleanup(func() { w.Close() })
	return w
}

// write appends records, and returns the content of the file.
func write(t testing.TB, w *Writer, records ...[]byte) []byte {
	t.Helper()
	for _, record := range records {
		must(t, errors.Join(w.Append(record), w.Sync()))
	}
	content, err := os.ReadFile(w.file.Name())
	must(t, err)
	return content
}

func record(length int) []byte { return bytes.Repeat([]byte{byte(length), 1, 2}, length)[:length] }

func expect(t *testing.T, content []byte, generation uint64, want ...[]byte) {
	t.Helper()
	got, err := Read(content, "n1", generation)
	if err != nil || !slices.EqualFunc(got, want, bytes.Equal) {
		t.Fatalf("read %d records, want %d: %v", len(got), len(want), err)
	}
}

func TestRecordsOfOneGenerationAreRead(t *testing.T) {
	w := open(t)
	if w.Fits(1) {
		t.Fatal("there is room before Restart")
	}
	w.Restart(1)
	const block = blockSectors * partSize
	records := [][]byte{record(0), record(1), record(partSize), record(block), record(block + 1), record(maxSectors * partSize)}
	expect(t, write(t, w, records...), 1, records...)
	expect(t, write(t, w), 2)

	w.Restart(2)
	content := write(t, w, record(7))
	expect(t, content, 2, record(7))
	if _, err := Read(content, "n1", 1); !errors.Is(err, ErrNewer) {
		t.Fatalf("an earlier generation: %v", err)
	}
}

func TestTheFileNeverGrows(t *testing.T) {
	w := open(t)
	w.Restart(1)
	if w.Fits(maxSectors*partSize + 1) {
		t.Fatal("a record above the limit fits")
	}
	var records [][]byte
	for w.Fits(20_000) {
		records = append(records, record(20_000))
		must(t, w.Append(record(20_000)))
	}
	for w.Fits(1) {
		records = append(records, record(1))
		must(t, w.Append(record(1)))
	}
	expect(t, write(t, w), 1, records...)
}

func TestThereIsNoRoomAfterAFailedWrite(t *testing.T) {
	w := open(t)
	w.Restart(1)
	must(t, w.Close())
	if w.Append(record(1)) == nil || w.Sync() == nil || w.Fits(1) {
		t.Fatal("a closed file takes records")
	}
}

func sector(content []byte, number int) []byte { return content[number*sectorSize:][:sectorSize] }

func TestATornWriteLosesOnlyItself(t *testing.T) {
	w := open(t)
	w.Restart(1)
	write(t, w, record(10_000))
	w.Restart(2)
	torn := write(t, w, record(100))
	before, after := bytes.Clone(torn), write(t, w, record(3000))
	for written := range 1<<blockSectors - 1 {
		for i := range blockSectors {
			copy(sector(torn, blockSectors+i), sector([][]byte{before, after}[written>>i&1], blockSectors+i))
		}
		expect(t, torn, 2, record(100))
	}
}

func TestDamageIsRefused(t *testing.T) {
	w := open(t)
	w.Restart(1)
	unused := write(t, w)
	sound := write(t, w, record(100), record(5000), record(100))
	const last = 3 * blockSectors
	for name, damage := range map[string]func([]byte) []byte{
		"a bit of the last record":   func(b []byte) []byte { sector(b, last)[headerSize] ^= 1; return b },
		"a bit of its generation":    func(b []byte) []byte { sector(b, last)[7] ^= 1; return b },
		"a bit of an unused sector":  func(b []byte) []byte { b[Size-1] ^= 1; return b },
		"zeros":                      func(b []byte) []byte { clear(sector(b, last)); return b },
		"a misplaced sector":         func(b []byte) []byte { copy(sector(b, last), sector(b, last+1)); return b },
		"a lost sector":              func(b []byte) []byte { copy(sector(b, last-1), sector(unused, last-1)); return b },
		"a lost record":              func(b []byte) []byte { copy(b, unused[:blockSectors*sectorSize]); return b },
		"a shorter file":             func(b []byte) []byte { return b[:Size-sectorSize] },
		"the journal of another one": func([]byte) []byte { return Empty("n2") },
	} {
		if records, err := Read(damage(bytes.Clone(sound)), "n1", 1); err == nil {
			t.Errorf("%s: read %d records", name, len(records))
		}
	}
}

// FuzzRead gives valid checksums to arbitrary headers.
func FuzzRead(f *testing.F) {
	f.Add([]byte{1, 0, 1, 1, 0, 1, 1, 0, 1, 1, 0, 1, 1, 0, 1, 1, 0, 1, 1, 0, 1, 1, 0, 200})
	empty := Empty("n1")
	f.Fuzz(func(t *testing.T, headers []byte) {
		content := bytes.Clone(empty)
		for i := range min(len(headers)/3, fileSectors) {
			h, s := headers[3*i:], sector(content, i)
			s[7], s[11], s[14] = h[0], h[1], h[2]
			sum := checksum(ownerSum("n1"), i, s)
			copy(s[checksumAt:], []byte{byte(sum >> 24), byte(sum >> 16), byte(sum >> 8), byte(sum)})
		}
		if records, _ := Read(content, "n1", 1); len(records) > len(headers)/3/blockSectors {
			t.Fatalf("%d records in %d sectors", len(records), len(headers)/3)
		}
	})
}

// After a failed sync, only another write gets the cached pages onto the disk.
func TestReopenWritesTheContentAgain(t *testing.T) {
	w := open(t)
	w.Restart(1)
	write(t, w, record(10))
	path, old := w.file.Name(), time.Unix(1e9, 0)
	must(t, os.Chtimes(path, old, old))
	again, err := Reopen(path, "n1")
	must(t, err)
	defer again.Close()
	info, err := os.Stat(path)
	must(t, err)
	if info.ModTime().Equal(old) {
		t.Error("nothing was written")
	}
	expect(t, write(t, again), 1, record(10))
}
