package ops

import (
	"context"
	"time"

	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// contend returns the command that makes a grant contend for a lock. The id names its lock, so
// a token that is bound to ids is also bound to their locks.
func (s *Service) contend(ctx context.Context, grant *registry.Grant, lock params.LockRequest) (registry.Command, error) {
	if registry.LockName(grant.ID) != lock.Name {
		return nil, problem.Invalid("lock", "lock: the id of a contender is the name of the lock, a colon, and a suffix without a colon, such as %s",
			problem.Quote(lock.Name+":host-1"))
	}
	switch reached, err := s.ReachedRules(ctx, registry.LockRules); {
	case err != nil:
		return nil, err
	case !reached:
		return nil, problem.Invalid("lock", "locks need rules level %d, which the cluster takes about 10 s after every node runs a version that knows it: "+
			"upgrade or remove the older nodes (see rollcall cluster status)", registry.LockRules)
	}
	grant.IfAbsent = true
	return &registry.Contend{Grant: *grant, Limit: lock.Limit, Try: lock.Try}, nil
}

// lockState returns the state of a contender whose grant this node has applied.
func (s *Service) lockState(l *registry.Lease) string {
	state := wire.LockWaiting
	s.Node.View(func(replica *registry.Replica, _ time.Duration) {
		if replica.Turn(l.NS, l.ID, l.Epoch).Code == registry.OK {
			state = wire.LockHeld
		}
	})
	return state
}
