package boltfile

import bolt "go.etcd.io/bbolt"

// Usage is the size of a database, and the part of it that is not free pages, in bytes.
type Usage struct{ Size, Live uint64 }

// UsageOf returns the usage of the database of a transaction.
func UsageOf(tx *bolt.Tx) Usage {
	stats, size := tx.DB().Stats(), uint64(tx.Size())
	free := uint64(stats.FreePageN+stats.PendingPageN) * uint64(tx.DB().Info().PageSize)
	return Usage{Size: size, Live: size - min(size, free)}
}

// Reclaimable returns the bytes of the free pages if a compaction is worth its cost, and else 0.
// It is if it frees more than it copies, or an eighth of that when space is short.
func (u Usage) Reclaimable(slack uint64, short bool) uint64 {
	cost := u.Live
	if short {
		cost /= 8
	}
	if free := u.Size - min(u.Size, u.Live); free > max(cost, slack) {
		return free
	}
	return 0
}
