package boltpages

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/bbolt"
	"pgregory.net/rapid"
)

// content holds values by bucket and key.
type content map[string]map[string][]byte

func (c content) pack(t rapid.TB, pageSize int) []byte {
	var buckets []Bucket
	for _, name := range slices.Sorted(maps.Keys(c)) {
		buckets = append(buckets, Bucket{name, func(add func(key, value []byte) error) error {
			for _, key := range slices.Sorted(maps.Keys(c[name])) {
				if err := add([]byte(key), c[name][key]); err != nil {
					return err
				}
			}
			return nil
		}})
	}
	packed, err := Pack(pageSize, buckets)
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	if n, err := packed.WriteTo(&file); err != nil || n != packed.Size() || n != int64(file.Len()) {
		t.Fatalf("wrote %d of %d bytes, and reported %d: %v", file.Len(), packed.Size(), n, err)
	}
	return file.Bytes()
}

// check requires that the file is valid and has exactly this content.
func (c content) check(t rapid.TB, file []byte) {
	missing := 0
	for _, pairs := range c {
		missing += len(pairs)
	}
	err := Verify(bytes.NewReader(file), int64(len(file)), func(bucket string, key, value []byte) error {
		if want, ok := c[bucket][string(key)]; !ok || !bytes.Equal(value, want) {
			return fmt.Errorf("wrong value of %s in %s", key, bucket)
		}
		missing--
		return nil
	})
	if err != nil || missing != 0 {
		t.Fatalf("%d pairs are missing: %v", missing, err)
	}
}

// TestBboltWorksOnAPackedFile deletes and adds keys, so that bbolt merges and splits the pages.
func TestBboltWorksOnAPackedFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	rapid.Check(t, func(t *rapid.T) {
		c := make(content)
		for b := range rapid.IntRange(1, 12).Draw(t, "buckets") {
			pairs, keySize := make(map[string][]byte), rapid.SampledFrom([]int{4, 60, 700}).Draw(t, "key size")
			sizes := rapid.SliceOfN(rapid.SampledFrom([]int{0, 9, 300, 520, 1100, 9000}), 1, 3).Draw(t, "value sizes")
			for i := range rapid.IntRange(0, 150).Draw(t, "pairs") {
				pairs[fmt.Sprintf("%0*d", keySize, i)] = bytes.Repeat([]byte{byte(i)}, sizes[i%len(sizes)])
			}
			c[fmt.Sprint("bucket", b)] = pairs
		}
		file := c.pack(t, rapid.SampledFrom([]int{1024, 4096, 16384}).Draw(t, "page size"))
		c.check(t, file)
		if err := os.WriteFile(path, file, 0o600); err != nil {
			t.Fatal(err)
		}
		db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoFreelistSync: true, NoSync: true, NoGrowSync: true})
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		if free := db.Stats().FreePageN; free != 0 {
			t.Fatalf("%d pages are free", free)
		}
		for range 2 {
			keep := rapid.IntRange(2, 200).Draw(t, "keep")
			if err := db.Update(func(tx *bbolt.Tx) error { return c.thin(tx, keep) }); err != nil {
				t.Fatal(err)
			}
			if file, err = os.ReadFile(path); err != nil {
				t.Fatal(err)
			}
			c.check(t, file)
		}
	})
}

// thin deletes all pairs but every nth, and adds one behind each of those.
func (c content) thin(tx *bbolt.Tx, n int) error {
	for name, pairs := range c {
		b := tx.Bucket([]byte(name))
		for i, key := range slices.Sorted(maps.Keys(pairs)) {
			var err error
			if i%n == n-1 {
				pairs[key+"+"] = []byte("new")
				err = b.Put([]byte(key+"+"), []byte("new"))
			} else {
				delete(pairs, key)
				err = b.Delete([]byte(key))
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func TestAPackedFileIsHardlyLargerThanItsPairs(t *testing.T) {
	for _, size := range []int{50, 1400, 2100, 4100, 8200, 50_000} {
		pairs := make(map[string][]byte)
		for i := range 2_000_000 / size {
			pairs[fmt.Sprintf("%08d", i)] = make([]byte, size)
		}
		data := len(pairs) * (elementSize + 8 + size)
		if got := len(content{"a": pairs}.pack(t, 4096)); got > data*7/6 {
			t.Errorf("values of %d bytes: %d bytes for %d of pairs", size, got, data)
		}
	}
}
