package clientsdk

import (
	"context"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/transport"
)

// delivery is a message on its way to a worker.
type delivery struct {
	message wire.Message
	read    transport.ReadTime
	epoch   uint64 // the lease's epoch when the reader began to wait for the message
}

// mayHandle waits until the lease is certainly held, and reports whether the message still has time then.
// If this machine's clock leaves that open, it asks the cluster.
func (b *inbox) mayHandle(ctx context.Context, d *delivery) bool {
	if b.lease.awaitValid(ctx, 0) != nil {
		return false // the inbox ends as well
	}
	ttl, clock := time.Duration(d.message.ExpiresInMS)*time.Millisecond, b.client.clock
	if ttl == 0 || clock.Since(d.read.Earliest) < ttl {
		return true
	}
	limited, cancel := context.WithTimeout(ctx, ttl-clock.Since(d.read.Latest))
	defer cancel()
	if b.isPending(limited, d.message.ID) && b.lease.awaitValid(limited, 0) == nil && clock.Since(d.read.Latest) < ttl {
		return true
	}
	if ctx.Err() == nil {
		b.client.log.Warn("a message expired before it could be handled", "id", b.id, "message", d.message.ID)
	}
	return false
}

// isPending asks for the state of a message until ctx ends.
func (b *inbox) isPending(ctx context.Context, message string) bool {
	for n := 0; ctx.Err() == nil; n++ {
		switch status, err := b.client.MessageState(ctx, b.id, message, Linearizable); {
		case err == nil:
			return status.State == "pending"
		case transport.IsDefinite(err): // a proxy that hides the route must not cost messages
			return CodeOf(err) != wire.CodeMessageNotFound
		default:
			_ = b.client.transport.Retry.Wait(ctx, n+1, err) // the loop checks ctx
		}
	}
	return false
}
