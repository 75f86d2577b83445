package access

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
)

// maxRenewalLag is how stale a replica may be to vouch for the token of a renewal. It is longer than
// maxWriteLag, because a renewal that waits for slow commits or a failover may cost its lease.
const maxRenewalLag = backend.QuietStalenessMS * time.Millisecond

// renewalTrust remembers that the replica may vouch for renewals, so that few of them ask for the node's status.
type renewalTrust struct {
	until atomic.Pointer[time.Time]
}

// MustConfirmRenewal reports whether ConfirmRenewal has anything to do.
func (g *Guard) MustConfirmRenewal(who Caller) bool {
	if who.Token == nil {
		return false
	}

	now := time.Now()
	if until := g.renewalTrust.until.Load(); until != nil && now.Before(*until) {
		return false
	}
	if g.isStalerThan(maxRenewalLag - tokenCheckAge) {
		return true
	}
	g.renewalTrust.until.Store(new(now.Add(tokenCheckAge)))
	return false
}

// ConfirmRenewal is ConfirmToken for renewals, which the leader commits without knowing their caller.
// A node that is behind refuses them at once, so that they reach another node in time.
func (g *Guard) ConfirmRenewal(ctx context.Context, who Caller) error {
	switch {
	case !g.MustConfirmRenewal(who):
		return nil
	case g.node.Status().Behind:
		return backend.ErrBehind
	}

	err := g.ConfirmToken(ctx, who)
	if errors.Is(err, backend.ErrOverloaded) { // clients would stay with this node, which may be cut off
		return fmt.Errorf("%w: this node cannot catch up with the leader now; try another node", backend.ErrTooStale)
	}
	return err
}
