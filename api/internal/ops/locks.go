package ops

import (
	"time"

	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/lock"
)

// contend returns the command that makes a grant contend for a lock. The id names its lock, so
// a token that is bound to ids is also bound to their locks.
func contend(grant *registry.Grant, l params.LockRequest) (registry.Command, error) {
	if lock.Name(grant.ID) != l.Name {
		return nil, problem.Invalid("lock", "lock: the id of a contender is the name of the lock, a colon, and a suffix without a colon, such as %s",
			problem.Quote(l.Name+":host-1"))
	}
	if grant.Spec.Service != "" {
		return nil, problem.Invalid("service", "service: a lock contender cannot have one, because discovery would list the waiters: register a second lease while you hold the lock")
	}
	if grant.Spec.IsChild() {
		return nil, problem.Invalid("parent", "parent: a lock contender cannot have one, since it must know by its own clock when it loses the lock")
	}
	if grant.Spec.OnClose.Leaves {
		return nil, problem.Invalid("leave_on_close_ms", "leave_on_close_ms: a holder may still be working after its session has closed: release the lock instead")
	}
	grant.IfAbsent = true
	return &registry.Contend{Grant: *grant, Limit: l.Limit, Try: l.Try}, nil
}

// LockState returns the state that a result of registry.State.Turn stands for, or its refusal.
func LockState(turn *registry.Result, ns, id string, epoch uint64) (string, error) {
	if turn.Code == core.Locked {
		return wire.LockWaiting, nil
	}
	return wire.LockHeld, problem.OfResult(turn, ns, id, epoch)
}

// lockStateOf returns the state of a contender whose grant this node has applied.
func (s *Service) lockStateOf(l *lease.Lease) (string, error) {
	var turn registry.Result
	s.Node.View(func(replica *registry.Replica, _ time.Duration) { turn = replica.Turn(l.NS, l.ID, l.Epoch) })
	return LockState(&turn, l.NS, l.ID, l.Epoch)
}
