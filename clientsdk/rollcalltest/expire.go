package rollcalltest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
)

var errUnknownID = errors.New("no lease has this id: wait until it is registered, or name its namespace with ExpireIn; " +
	"for a lock, pass the id of its holder, not its name")

// Expire ends the lease of an id in the default namespace at once, with the cause "expired".
// It fails the test if the id is not alive. The holder of a lock is a lease too: pass the ID
// of the clientsdk.Lock, or of a holder in the lock's state.
//
// When Expire returns, every read shows the end. The holder learns of it with its next
// heartbeat, or at once with a session. Until then it takes the lease for valid, like a
// process that was paused between checking its lease and using it.
func (s *Server) Expire(id string) {
	s.t.Helper()
	s.ExpireIn(wire.DefaultNS, id)
}

// ExpireIn is [Server.Expire] for an id in the given namespace.
func (s *Server) ExpireIn(namespace, id string) {
	s.t.Helper()
	namespace = cmp.Or(namespace, wire.DefaultNS)
	if err := s.expire(namespace, id); err != nil {
		s.t.Fatalf("rollcalltest: expire %q in namespace %q: %v", id, namespace, err)
	}
}

// expire commits the command that the leader proposes for a silent lease. That command
// spares a lease whose heartbeat overtakes it, so it may take several attempts.
func (s *Server) expire(namespace, id string) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for {
		var (
			command *registry.Expire
			err     error
		)
		s.node.View(func(r *registry.Replica, _ time.Duration) { command, err = expiryOf(r, namespace, id) })
		if err != nil {
			return err
		}
		if result, err := s.node.Do(ctx, command, api.CommitOptions{}); err != nil || result.Affected > 0 {
			return err
		}
	}
}

func expiryOf(r *registry.Replica, namespace, id string) (*registry.Expire, error) {
	lease, alive := r.Leases().Get(namespace, id)
	if !alive {
		if end, ok := r.History().EndRecord(namespace, id); ok {
			return nil, fmt.Errorf("the lease has already ended (%s)", end.Cause)
		}
		return nil, errUnknownID
	}
	term, _ := r.Expiry().Serving()
	age := max(0, time.Now().UnixMilli()-lease.RenewedAt)
	return &registry.Expire{Term: term, Expirations: []expiry.Expiration{{Epoch: lease.Epoch, Seq: lease.Seq, AgeMS: uint32(age)}}}, nil
}
