package api

import (
	"context"
	"fmt"
	"sync"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// operation is something that clients can ask a node to do. Several transports
// may offer it: an HTTP route, the loop for heartbeats, a session. What they share
// stands once: the row in the table below, and a method of Server that decodes the
// members of the request, commits the command and returns the answer
// (leaseops.go, heartbeat.go, mailops.go).
type operation struct {
	// permission is what a token has to grant for the operation. Requests meet it in three
	// places: Server.authorizeRequest, Server.admitHot and session.admitCall.
	permission string
	// commits is true for operations that commit a command through the log.
	// A session commits its commands in the order of its frames.
	commits bool
}

// The table of operations.
var (
	opRegister   = operation{PermissionRegister, true}
	opRenew      = operation{PermissionRenew, false} // in batches, which have no order among themselves
	opRenewBatch = operation{PermissionRenewBatch, false}
	opUpdate     = operation{PermissionRenew, true} // or PermissionDrain: see caller.permissionFor
	opLeave      = operation{PermissionLeave, true}
	opEvict      = operation{PermissionEvict, true} // the route of opLeave, with evict=true
	opRelease    = operation{PermissionRelease, true}
	opFind       = operation{PermissionFind, false}
	opWatch      = operation{PermissionWatch, false}

	opSend        = operation{PermissionSend, true}
	opReceive     = operation{PermissionReceive, false}
	opAcknowledge = operation{PermissionReceive, true}
	opCountMail   = operation{PermissionCountMail, false}
	opReadDead    = operation{PermissionDeadLetters, false}
	opRequeue     = operation{PermissionDeadLetters, true}

	opSession = operation{PermissionSession, false} // each frame needs the permission of its own operation, too

	opReadCluster = operation{PermissionReadCluster, false}
	opRunCluster  = operation{PermissionRunCluster, true}
	opReadMetrics = operation{PermissionReadMetrics, false}

	opReadAccess    = operation{PermissionReadAccess, false}
	opReadUnsecured = operation{PermissionReadUnsecured, false}
	opManageTokens  = operation{PermissionManageTokens, true}
)

// turn keeps the commands of a session in the order of their frames, though
// each request has a goroutine: a client that sends two messages without
// waiting wants them in the mailbox as it sent them.
type turn struct {
	before <-chan struct{} // closed when it is this one's turn; nil for the first
	passed chan struct{}   // closed by pass
	once   sync.Once
}

// nextTurn returns the turn after a turn's, which is nil before the first.
func nextTurn(last *turn) *turn {
	t := &turn{passed: make(chan struct{})}
	if last != nil {
		t.before = last.passed
	}
	return t
}

func (t *turn) await() {
	if t.before != nil {
		<-t.before
	}
}

// pass lets the next one begin; it may be called again.
func (t *turn) pass() { t.once.Do(func() { close(t.passed) }) }

// end passes for a request that is over, perhaps before its turn came.
func (t *turn) end() {
	t.await()
	t.pass()
}

// turnKey is the context key for the turn of a request.
type turnKey struct{}

// commit commits a command. Where the context has a turn, it waits for it.
func (s *Server) commit(ctx context.Context, cmd registry.Command) (registry.Result, error) {
	t, ok := ctx.Value(turnKey{}).(*turn)
	if !ok {
		return s.node.Do(ctx, cmd, func() {})
	}
	t.await()
	return s.node.Do(ctx, cmd, t.pass)
}

// refusal is the reason why the state machine refused a command or a heartbeat.
type refusal struct {
	code        registry.Code
	ns, id      string
	epoch       uint64 // that was named, 0 where none was
	current     uint64 // the epoch that lives, or the seq last accepted
	certificate *registry.Certificate
	holder      *registry.Lease
	remainingMS int64 // of the holder
}

// refused returns the refusal of a command, or nil.
func refused(result *registry.Result, ns, id string, epoch uint64) error {
	if result.Code == registry.OK || result.Code == registry.Duplicate {
		return nil
	}
	r := refusal{
		code: result.Code, ns: ns, id: id, epoch: epoch, current: result.CurrentEpoch,
		certificate: result.Certificate, holder: result.Lease, remainingMS: result.RemainingMS,
	}
	return r.problem()
}

func (r *refusal) problem() error {
	switch r.code {
	case registry.NotFound:
		return wire.NewProblem(wire.CodeLeaseNotFound, fmt.Sprintf("no lease of %q is known in namespace %q", r.id, r.ns))
	case registry.Superseded:
		return r.superseded()
	case registry.StaleSequence:
		p := wire.NewProblem(wire.CodeStaleSequence, fmt.Sprintf("seq %d was accepted already; go on with a higher one", r.current))
		p.CurrentSeq = &r.current
		return p
	case registry.Ended:
		return r.ended()
	case registry.Taken:
		return r.taken()
	case registry.Jump:
		p := invalid("seq", "seq is more than %d ahead of the last one accepted, %d", registry.MaxJump, r.current)
		p.CurrentSeq = &r.current
		return p
	case registry.NoMessage:
		return noMessage(r.ns, r.id)
	case registry.MailboxFull:
		return wire.NewProblem(wire.CodeMailboxFull, fmt.Sprintf("the mailbox of %q in namespace %q, or this cluster's room for messages, is full (--mailbox-messages, --mailbox-bytes, --mail-bytes)", r.id, r.ns))
	case registry.OverQuota:
		return wire.NewProblem(wire.CodeQuotaExceeded, fmt.Sprintf(
			"namespace %q is over a quota: if it is new, bind a token to it or raise max-namespaces; "+
				"otherwise end leases or acknowledge mail, or raise namespace-leases or namespace-mail-bytes", r.ns))
	case registry.BeyondEnd:
		return invalid("up_to", "up_to: no message of that offset was sent to %q yet", r.id)
	}
	return fmt.Errorf("a client's request was refused with code %d", r.code)
}

// superseded returns the problem for an epoch that was taken over, which the request
// named directly or by its Idempotency-Key.
func (r *refusal) superseded() error {
	old := "the epoch of that " + headerIdempotencyKey
	if r.epoch != 0 {
		old = fmt.Sprintf("epoch %d", r.epoch)
	}
	p := wire.NewProblem(wire.CodeSuperseded, fmt.Sprintf("%s of %q does not live: epoch %d holds it", old, r.id, r.current))
	p.CurrentEpoch = r.current
	return p
}

// ended returns the problem for a lease that has ended. Without a certificate, which is
// kept for a limited time, the lease is not known.
func (r *refusal) ended() error {
	if r.certificate == nil {
		return (&refusal{code: registry.NotFound, ns: r.ns, id: r.id}).problem()
	}
	c := showCertificate(r.certificate)
	p := wire.NewProblem(wire.CodeLeaseEnded, fmt.Sprintf("epoch %d of %q ended: %s", c.Epoch, c.ID, c.Cause))
	p.Certificate = c
	return p
}

func (r *refusal) taken() error {
	if r.holder == nil {
		return fmt.Errorf("%q is taken, but the holder is not told", r.id)
	}
	p := wire.NewProblem(wire.CodeIDTaken, fmt.Sprintf("%q is alive under epoch %d", r.id, r.holder.Epoch))
	p.Holder = &wire.Holder{Epoch: r.holder.Epoch, ExpiresInMS: max(0, r.remainingMS)}
	return p
}

func noMessage(ns, id string) error {
	return wire.NewProblem(wire.CodeMessageNotFound, fmt.Sprintf("the mailbox of %q in namespace %q knows no such message", id, ns))
}
