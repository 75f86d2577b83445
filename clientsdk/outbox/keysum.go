package outbox

import (
	"encoding/binary"
	"fmt"

	"go.etcd.io/bbolt"
)

// Every record has a checksum, but bbolt keeps the page numbers of its buckets without one. A
// flipped bit there can lead to the pages of an earlier state, whose records are all sound:
// messages that were sent would be sent again, and the newest would be lost. So the file also
// has a sum of all its keys.
//
// A version of this package that does not know the sum may write to the file, too. The sum
// therefore has the number of its transaction, and counts only if that was the last one.

// keySum is the name of the sum in bucketMeta: two integers, big-endian, the number of the
// transaction that wrote it and the sum.
var keySum = []byte("key_sum")

// addRecord stores a record under a key that is not in use.
func addRecord(tx *bbolt.Tx, bucket []byte, key uint64, value []byte) error {
	if err := changeSum(tx, bucket, key); err != nil {
		return err
	}
	return tx.Bucket(bucket).Put(keyOf(key), value)
}

// deleteRecord deletes a record and returns its size, 0 if there is none.
func deleteRecord(tx *bbolt.Tx, bucket []byte, key uint64) (size int, err error) {
	b := tx.Bucket(bucket)
	value := b.Get(keyOf(key))
	if value == nil {
		return 0, nil
	}
	size = len(value)
	if err := changeSum(tx, bucket, key); err != nil {
		return 0, err
	}
	return size, b.Delete(keyOf(key))
}

// changeSum adds a key to the sum, or removes it: that is the same. The caller changes the
// bucket afterwards.
func changeSum(tx *bbolt.Tx, bucket []byte, key uint64) error {
	at, sum := readSum(tx)
	if now := txNumber(tx); at != now && at != now-1 {
		var err error
		if sum, err = sumKeys(tx); err != nil {
			return err
		}
	}
	value := binary.BigEndian.AppendUint64(nil, txNumber(tx))
	return tx.Bucket(bucketMeta).Put(keySum, binary.BigEndian.AppendUint64(value, sum^mixKey(bucket, key)))
}

// checkSum returns ErrDamaged if the keys of the file are not those of its last transaction.
func checkSum(tx *bbolt.Tx) error {
	at, want := readSum(tx)
	if at != txNumber(tx) {
		return nil // a version that does not know the sum wrote last
	}
	if sum, err := sumKeys(tx); err != nil || sum != want {
		return fmt.Errorf("%w: its records differ from those that were last written", ErrDamaged)
	}
	return nil
}

func readSum(tx *bbolt.Tx) (at, sum uint64) {
	value := tx.Bucket(bucketMeta).Get(keySum)
	if len(value) != 16 {
		return 0, 0
	}
	return binary.BigEndian.Uint64(value), binary.BigEndian.Uint64(value[8:])
}

func txNumber(tx *bbolt.Tx) uint64 { return uint64(tx.ID()) }

func sumKeys(tx *bbolt.Tx) (sum uint64, err error) {
	for _, bucket := range [][]byte{bucketPending, bucketAside} {
		err = tx.Bucket(bucket).ForEach(func(key, _ []byte) error {
			if len(key) != 8 {
				return fmt.Errorf("%w: bucket %s has the key %x", ErrDamaged, bucket, key)
			}
			sum ^= mixKey(bucket, binary.BigEndian.Uint64(key))
			return nil
		})
		if err != nil {
			return 0, err
		}
	}
	return sum, nil
}

// mixKey spreads a key over 64 bits (the finalizer of SplitMix64), so that different sets of
// keys have different sums.
func mixKey(bucket []byte, key uint64) uint64 {
	n := (key<<1 | uint64(len(bucket)&1)) + 0x9e3779b97f4a7c15
	n = (n ^ n>>30) * 0xbf58476d1ce4e5b9
	n = (n ^ n>>27) * 0x94d049bb133111eb
	return n ^ n>>31
}
