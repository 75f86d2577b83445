package statedb

import "hash/maphash"

// A transaction of state.db holds every page that it changes on the heap, decoded and in its new version.
// So a few bytes in each of many places can take hundreds of megabytes.

// heapPerPlace is the heap in bytes that a transaction needs for one place in the file.
const heapPerPlace = 8 << 10

// LimitTransactions bounds the heap that one transaction takes, in bytes; 0 is no limit. A single
// capture may exceed it. Call it before the first flush.
func (db *DB) LimitTransactions(heap uint64) { db.maxPlaces = int(heap / heapPerPlace) }

// batchLen returns how many of the oldest captures one transaction writes: up to the first one with a
// snapshot, or the one with which they change maxPlaces places, unless that is 0.
func batchLen(list []*Capture, maxPlaces int) int {
	records := 0
	for _, c := range list {
		records += len(c.records)
	}
	mayExceed := maxPlaces > 0 && records > maxPlaces

	var changed places
	for i, c := range list {
		if mayExceed {
			changed.add(c)
		}

		isFull := mayExceed && len(changed.hashes) >= maxPlaces
		if c.Snapshot != nil || isFull && !c.IsPart {
			return i + 1
		}
	}
	return len(list)
}

// places is a set of places in state.db. Captures that change the same places share a transaction.
type places struct {
	seed   maphash.Seed
	hashes map[uint64]struct{}
}

func (p *places) add(c *Capture) {
	if p.hashes == nil {
		p.seed = maphash.MakeSeed()
		p.hashes = make(map[uint64]struct{})
	}

	for _, r := range c.records {
		if place, counts := placeOf(r.kind, r.key); counts {
			p.hashes[maphash.Bytes(p.seed, place)+uint64(r.kind)] = struct{}{}
		}
	}
}
