package boltpages

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
)

// made creates a file with three buckets: a small one, one with branch pages, and one
// whose values need several pages each.
func made(t testing.TB) (file []byte, want map[string]string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoFreelistSync: true})
	if err != nil {
		t.Fatal(err)
	}
	want = make(map[string]string)
	for bucket, of := range map[string]struct{ pairs, size int }{"small": {2, 5}, "wide": {1000, 30}, "large": {3, 10_000}} {
		err = errors.Join(err, db.Update(func(tx *bbolt.Tx) error {
			b, err := tx.CreateBucket([]byte(bucket))
			for i := range of.pairs {
				key, value := fmt.Sprintf("%04d", i), fmt.Sprintf("%0*d", of.size, i)
				want[bucket+"/"+key] = value
				err = errors.Join(err, b.Put([]byte(key), []byte(value)))
			}
			return err
		}))
	}
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	if file, err = os.ReadFile(path); err != nil {
		t.Fatal(err)
	}
	return file, want
}

// read verifies a file and returns its keys and values.
func read(file []byte) (pairs map[string]string, err error) {
	pairs = make(map[string]string)
	err = Verify(bytes.NewReader(file), int64(len(file)), func(bucket string, key, value []byte) error {
		pairs[bucket+"/"+string(key)] = string(value)
		return nil
	})
	return pairs, err
}

func TestVerifyHandsOutEveryPair(t *testing.T) {
	file, want := made(t)
	got, err := read(file)
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("%d pairs, want %d: %v", len(got), len(want), err)
	}
	failure := errors.New("as the test says")
	if err := Verify(bytes.NewReader(file), int64(len(file)), func(string, []byte, []byte) error { return failure }); !errors.Is(err, failure) {
		t.Errorf("got %v", err)
	}
}

// TestVerifyRefuses: a file is refused if a used page is missing, empty, replaced by
// another one or too long.
func TestVerifyRefuses(t *testing.T) {
	file, _ := made(t)
	m, err := readMetas(bytes.NewReader(file), int64(len(file)))
	if err != nil {
		t.Fatal(err)
	}
	size := int(m.pageSize)
	w := &walker{
		r: bytes.NewReader(file), meta: m, seen: make([]uint64, m.limit/64+1),
		visit: func(string, []byte, []byte) error { return nil },
	}
	if err := w.walkTree(m.root, nil); err != nil {
		t.Fatal(err)
	}
	tried := 0
	for id := range m.limit {
		at := int(id) * size
		if w.seen[id/64]&(1<<(id%64)) == 0 || binary.NativeEndian.Uint64(file[at:]) != id {
			continue // the page is free, or an overflow page
		}
		for what, harm := range map[string]func(page []byte){
			"zeros":    func(page []byte) { clear(page) },
			"its id":   func(page []byte) { page[0]++ },
			"its kind": func(page []byte) { page[8] ^= flagLeaf | flagBranch },
			"emptied":  func(page []byte) { page[10], page[11] = 0, 0 },
			"shorter":  func(page []byte) { page[10]-- },
			"endless":  func(page []byte) { page[15] = 0xff },
		} {
			if id == m.root && what == "emptied" {
				continue // the file has no buckets then, which the caller has to notice
			}
			tried++
			harmed := bytes.Clone(file)
			harm(harmed[at:][:size])
			if _, err := read(harmed); err == nil {
				t.Errorf("page %d with %s is taken", id, what)
			}
		}
	}
	if tried < 60 {
		t.Errorf("%d were tried", tried)
	}
}
