package raftstore

import (
	"hash/maphash"

	"github.com/rollcall/rollcall/registry/record"
)

// A transaction of state.db holds every page that it changes on the heap, decoded and in its new version.
// A few bytes for each of many mailboxes or owners can so take hundreds of megabytes.

// heapPerPlace is the heap in bytes that a transaction needs for one place in the file.
const heapPerPlace = 8 << 10

// batchLen returns how many of the oldest captures one transaction writes: up to the first one with a
// reader, or the one with which they change maxPlaces places, unless that is 0.
func batchLen(list []*capture, maxPlaces int) int {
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
		if c.reader != nil || isFull && !c.isPart {
			return i + 1
		}
	}
	return len(list)
}

// places is a set of places in state.db. Each record is a place, but a mailbox with all its
// messages is only one, since they lie together. So a burst to the same rooms shares a transaction.
type places struct {
	seed   maphash.Seed
	hashes map[uint64]struct{}
}

func (p *places) add(c *capture) {
	if p.hashes == nil {
		p.seed = maphash.MakeSeed()
		p.hashes = make(map[uint64]struct{})
	}

	const mailboxNumberBytes = 8 // with which the key of a message begins
	for _, r := range c.records {
		key := r.key
		switch r.kind {
		case record.KindMailbox:
			continue
		case record.KindMessage, record.KindBody:
			key = key[:mailboxNumberBytes]
		}
		p.hashes[maphash.Bytes(p.seed, key)+uint64(r.kind)] = struct{}{}
	}
}
