package problem

import (
	"fmt"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/lock"
	"github.com/rollcall/rollcall/registry/mail"
)

// Refusal is the reason why the state machine refused a command or a heartbeat.
type Refusal struct {
	Code        core.Code
	NS, ID      string
	Epoch       uint64 // that was named, 0 where none was
	Current     uint64 // the epoch that lives, or the seq last accepted
	Certificate *lease.EndRecord
	holder      *lease.Lease
	remainingMS int64 // of the holder
}

// OfResult returns the refusal of a command, or nil.
func OfResult(result *registry.Result, ns, id string, epoch uint64) error {
	if result.Code == core.OK || result.Code == core.Duplicate {
		return nil
	}
	r := Refusal{
		Code: result.Code, NS: ns, ID: id, Epoch: epoch, Current: result.CurrentEpoch,
		Certificate: result.EndRecord, holder: result.Lease, remainingMS: result.RemainingMS,
	}
	return r.Err()
}

// Err returns the problem that tells the client of the refusal.
func (r *Refusal) Err() error {
	switch r.Code {
	case core.NotFound:
		return NoLease(r.NS, r.ID)
	case core.Superseded:
		return r.superseded()
	case core.StaleSequence:
		p := wire.NewProblem(wire.CodeStaleSequence, fmt.Sprintf("seq %d was already accepted; continue with a higher one", r.Current))
		p.CurrentSeq = &r.Current
		return p
	case core.Ended:
		return r.ended()
	case core.Taken:
		return r.taken()
	case core.Locked:
		return r.locked()
	case core.NoLock:
		return Invalid("id", "%q is not a contender for a lock: register it with the field lock", r.ID)
	case core.NeedsPing:
		return Invalid("epoch", "%q is renewed by pings, not by heartbeats: use POST %s/{id}/ping, or rollcall ping", r.ID, wire.PathLeases)
	case core.Jump:
		p := Invalid("seq", "seq is more than %d ahead of the last one accepted, %d", registry.MaxJump, r.Current)
		p.CurrentSeq = &r.Current
		return p
	case core.NoMessage:
		return NoMessage(r.NS, r.ID)
	case core.MailboxFull:
		return wire.NewProblem(wire.CodeMailboxFull, fmt.Sprintf(
			"the mailbox of %q in namespace %q is full (--mailbox-messages, --mailbox-bytes): "+
				"retry when its reader has caught up. Dead letters count too: see rollcall mailbox dead", r.ID, r.NS))
	case core.OverQuota:
		return wire.NewProblem(wire.CodeQuotaExceeded, fmt.Sprintf(
			"the lease quota of namespace %q is full: end leases, or raise --namespace-leases", r.NS))
	case core.BadParent:
		return Invalid("parent", "parent: want a lease that has another id, has no parent itself, and is not renewed by pings")
	case core.OverOwnerLimit:
		detail := fmt.Sprintf("the owner of %q has too many leases (owner-leases, for tickets) or %d devices: end some of them", r.ID, mail.MaxDevices)
		return WithSubcode(wire.SubcodeOwnerLeases, wire.NewProblem(wire.CodeQuotaExceeded, detail))
	case core.TooMuchMeta:
		return Invalid("merge_meta", "merge_meta: the lease would have more than %d pairs: remove some with null", lease.MaxMetaPairs)
	case core.Busy:
		return fmt.Errorf("%w: too many messages, statuses or bans are being written at once", backend.ErrOverloaded)
	case core.BeyondEnd:
		return Invalid("up_to", "up_to: no message with that offset has been sent to %q yet", r.ID)
	}
	return fmt.Errorf("a client's request was refused with code %d", r.Code)
}

// superseded returns the problem for an epoch that was taken over, which the request
// named directly or by its Idempotency-Key.
func (r *Refusal) superseded() error {
	old := "the epoch of that Idempotency-Key"
	if r.Epoch != 0 {
		old = fmt.Sprintf("epoch %d", r.Epoch)
	}
	p := wire.NewProblem(wire.CodeSuperseded, fmt.Sprintf("%s of %q is not alive: epoch %d holds the id", old, r.ID, r.Current))
	p.CurrentEpoch = r.Current
	return p
}

// ended returns the problem for a lease that has ended. Without a certificate, which is
// kept for a limited time, the lease is not known.
func (r *Refusal) ended() error {
	if r.Certificate == nil {
		return NoLease(r.NS, r.ID)
	}
	c := render.Certificate(r.Certificate)
	p := wire.NewProblem(wire.CodeLeaseEnded, fmt.Sprintf("epoch %d of %q ended: %s", c.Epoch, c.ID, c.Cause))
	p.Certificate = c
	return p
}

func (r *Refusal) taken() error {
	if r.holder == nil {
		return fmt.Errorf("%q is taken, but the result does not name the holder", r.ID)
	}
	p := wire.NewProblem(wire.CodeIDTaken, fmt.Sprintf("%q is alive under epoch %d", r.ID, r.holder.Epoch))
	p.Holder = &wire.Holder{Epoch: r.holder.Epoch, ExpiresInMS: max(0, r.remainingMS)}
	return p
}

// locked returns the problem for a registration with lock_try that would have to wait.
func (r *Refusal) locked() error {
	epoch, state := r.Current, "blocked until its evicted or replaced holder must have stopped"
	if r.holder != nil {
		epoch, state = r.holder.Epoch, fmt.Sprintf("held by %q", r.holder.ID)
	}
	p := wire.NewProblem(wire.CodeIDTaken, fmt.Sprintf("lock %q is %s", lock.Name(r.ID), state))
	p.Reason, p.Holder = wire.ReasonLocked, &wire.Holder{Epoch: epoch, ExpiresInMS: max(0, r.remainingMS)}
	return p
}

// NoLease returns the problem for an id of which nothing is known.
func NoLease(ns, id string) error {
	return wire.NewProblem(wire.CodeLeaseNotFound, fmt.Sprintf("no lease of %q is known in namespace %q", id, ns))
}

// NoMessage returns the problem for a message that a mailbox does not know.
func NoMessage(ns, id string) error {
	return wire.NewProblem(wire.CodeMessageNotFound, fmt.Sprintf("the mailbox of %q in namespace %q has no such message", id, ns))
}

// BeatCode returns the problem code for the refusal of a beat, or of a registration in a batch.
func BeatCode(code core.Code) wire.Code {
	switch code {
	case core.NotFound:
		return wire.CodeLeaseNotFound
	case core.Superseded:
		return wire.CodeSuperseded
	case core.StaleSequence:
		return wire.CodeStaleSequence
	case core.Ended:
		return wire.CodeLeaseEnded
	case core.Taken:
		return wire.CodeIDTaken
	case core.OverQuota, core.OverOwnerLimit:
		return wire.CodeQuotaExceeded
	}
	return wire.CodeInvalidRequest // core.Jump, core.NeedsPing
}

// TooManyNamespaces returns the refusal of a lease or message that would open one namespace too many.
func TooManyNamespaces(ns string, limit uint32) error {
	return wire.NewProblem(wire.CodeQuotaExceeded, fmt.Sprintf(
		"namespace %q is new, and the cluster has its limit of %d: bind a token to it, or raise --max-namespaces", ns, limit))
}
