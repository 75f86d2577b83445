package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
)

// MaxJump is the most by which a seq may exceed the last one.
const MaxJump = 1_000_000

// Result is what one command did.
type Result struct {
	Code core.Code
	// Revision is the revision of the change (for a repeated Grant, of the first one),
	// or the current revision if nothing changed.
	Revision uint64
	// Lease is the lease after a Grant or a Patch (also a repeated one). With Taken it
	// is the lease that has the id.
	Lease *lease.Lease
	// Previous is set if a Patch or a Ping has changed the traffic of a lease within its epoch, from rules
	// level 6. It has only the former state, status of the check, address, port, tags and meta "weight".
	Previous *lease.Lease
	// Created says that the id was not alive before a Grant.
	Created bool
	// ReplacedEpoch is the epoch that a Grant took over (for a repeated Grant, that the
	// first one took over), else 0.
	ReplacedEpoch uint64
	// EndRecord is the end record of the lease that a Leave or an Evict ended, or of
	// the epoch that had ended before (code Ended).
	EndRecord    *lease.EndRecord
	CurrentEpoch uint64 // with Superseded
	CurrentSeq   uint64 // with StaleSequence
	// Pending is how many messages wait for the id, after a Grant.
	Pending int
	// RemainingMS is the time until Lease is past its TTL, on the lease clock of the node
	// that applies the command.
	RemainingMS int64
	// Beats has a result for each beat of a Renew, and one for a RenewNamed.
	Beats []BeatResult
	// Affected is the number of leases that an Expire ended or a Hold held. For a Release
	// it is the number of held leases in its scope, which may now expire.
	Affected int
	// Mail is the result of a Send, an Ack, a Nack, a Requeue, a Discard, a DeleteMail or a ForgetOwner.
	Mail *mail.Effect
	// Fanout is the result of a Deliver that was not refused.
	Fanout *mail.Fanout
}

// BeatResult is the outcome of one beat.
type BeatResult struct {
	Code        core.Code
	TTL         uint32 // milliseconds; 0 where no lease lives
	RemainingMS uint32
	Pending     uint32 // messages that wait for the id
	// Current is the last accepted seq (with StaleSequence and Jump) or the live epoch
	// of the id (with Superseded).
	Current uint64
}

// Outcome is what one entry did.
type Outcome struct {
	Index    uint64
	Revision uint64   // of the registry after the entry
	Results  []Result // one for each command
	Events   []history.Event
	Holds    int // number of holds that began
	// Mail lists the mailboxes whose readers should look again, because a message was
	// sent, requeued or nacked. Each is listed once.
	Mail []core.Identity
	// Locks lists the locks that changed, and the contenders that got their lock or ended.
	Locks []core.Identity
	// Acquired lists a lock once for each contender that became its holder, unless the contender is per request.
	Acquired []core.Identity
	// Flush says whether the next flush should wait for further entries.
	Flush FlushHint
}
