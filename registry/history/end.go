package history

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// End is a kept EndRecord, with the fields by which it is found and forgotten.
type End struct {
	lease.EndRecord
	Key     string // idempotency key of the ended epoch
	ended   uint64 // cluster time
	Granted int64  // wall time; 0 below FleetRules
	Drained bool   // see registry.Grant.Continues
	pinned  bool   // see end_declared.go

	dirty  bool // the next Flush writes it
	stored bool // the state DB has it

	previous, next *End // in its list
	block          *endBlock
	earlier        uint64 // epoch of the id's previous end record in its list, which may be forgotten

	queue        *endQueue
	older, newer *End // in its queue
}

// keyed is an Idempotency-Key with the id for which it was used.
type keyed struct {
	core.Identity
	key string
}

func (e *End) identity() core.Identity { return core.Identity{NS: e.NS, ID: e.ID} }

func (e *End) keyed() keyed { return keyed{Identity: e.identity(), key: e.Key} }

// textSize returns the length of the strings that a record shares with no other. It is part of the rules.
func (e *End) textSize() int { return len(e.ID) + len(e.Key) + len(e.Details) + len(e.Reason) }

func (e *End) digest() uint64 {
	h := digest.MixString(e.Epoch, e.NS)
	h = digest.MixString(h, e.ID)
	h = digest.MixString(h, e.Service)
	h = digest.MixString(h, e.Leader)
	h = digest.MixString(h, e.Key)
	for _, v := range [...]uint64{
		e.Revision, uint64(e.At), uint64(e.Cause), e.Term, e.LastSeq, e.LastRenewalAgeMS,
		uint64(e.TTL), e.OverdueMS, e.Missed, uint64(e.LeaderStallMS), e.ended,
	} {
		h = digest.Mix(h, v)
	}

	// A field that later rules have added counts only if it is set.
	if e.RenewedAt != 0 {
		h = digest.Mix(h, uint64(e.RenewedAt))
	}
	if e.EvictedBy != "" {
		h = digest.MixString(h, e.EvictedBy)
	}
	if e.Details != "" {
		h = digest.MixString(h, string(e.Details))
		h = digest.Mix(h, uint64(e.Port)<<1|uint64(record.Bit(e.WithParent, 1)))
	}
	if e.Failed {
		h = digest.MixString(h, e.Reason)
	}
	if e.Drained {
		h = digest.Mix(h, 1)
	}
	if e.Granted != 0 {
		h = digest.Mix(h, uint64(e.Granted))
	}
	if e.pinned {
		h = digest.Mix(h, 2)
	}
	return h
}
