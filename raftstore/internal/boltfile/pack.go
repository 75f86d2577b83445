package boltfile

import (
	"io"

	"github.com/rollcall/rollcall/internal/boltpages"
	bolt "go.etcd.io/bbolt"
)

// Packed is a copy of a database that has only its records. Snapshots, backups and
// compactions write such copies. The file itself also has deleted records, in its free pages.
type Packed struct {
	file    *boltpages.Packed
	writing bool // values are read, not only measured
}

// MinUnmapStep is how many bytes a copy reads before it releases their pages, which count as memory
// of the process. Each release walks the whole mapping, so a large file takes larger steps.
const MinUnmapStep = 8 << 20

// Pack lays out a copy of the database as of tx, which must stay open until the copy is written.
// Both steps end early when interrupted returns an error.
func Pack(tx *bolt.Tx, interrupted func() error) (*Packed, error) {
	c, pageSize := new(Packed), tx.DB().Info().PageSize
	unmapStep, mapped := max(MinUnmapStep, tx.Size()/64), int64(0)
	records := func(b *bolt.Bucket) func(func(key, value []byte) error) error {
		return func(add func(key, value []byte) error) error {
			return b.ForEach(func(key, value []byte) error {
				if err := interrupted(); err != nil {
					return err
				}
				if mapped += int64(len(key) + len(value)); mapped > unmapStep {
					mapped = 0
					_ = Unmap(tx) // a failure only costs memory
				}
				if c.writing && len(value) > 2*pageSize {
					prefetch(value)
				}
				return add(key, value)
			})
		}
	}
	return c, CatchPanic(func() error {
		var buckets []boltpages.Bucket
		err := tx.ForEach(func(name []byte, b *bolt.Bucket) error {
			buckets = append(buckets, boltpages.Bucket{Name: string(name), ForEach: records(b)})
			return nil
		})
		if err == nil {
			c.file, err = boltpages.Pack(pageSize, buckets)
		}
		return err
	})
}

// Size returns the size of the copy in bytes.
func (c *Packed) Size() uint64 { return uint64(c.file.Size()) }

// WriteTo writes the copy.
func (c *Packed) WriteTo(w io.Writer) (n int64, err error) {
	c.writing = true
	err = CatchPanic(func() error {
		n, err = c.file.WriteTo(w)
		return err
	})
	return n, err
}
