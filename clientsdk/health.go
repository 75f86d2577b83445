package clientsdk

import (
	"context"
	"errors"

	"github.com/rollcall/rollcall/internal/sdk/callback"
)

// ErrHealthTimeout says that a health check did not return in time.
var ErrHealthTimeout = errors.New("the health check took too long")

// UnwellError says that a lease is not renewed because its health check fails.
type UnwellError struct{ Err error }

func (e *UnwellError) Error() string {
	return "the lease is not renewed, because the health check failed: " + e.Err.Error()
}

// Unwrap returns Err.
func (e *UnwellError) Unwrap() error { return e.Err }

// callHealth returns nil if the application is healthy. A call that does not return in time counts as a
// failure, and the next check waits for it before it calls Health again.
func (k *keeper) callHealth(ctx context.Context) error {
	if k.health == nil {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, k.pace.healthTimeout(k.lease.currentRegistration().HealthTimeout), ErrHealthTimeout)
	defer cancel()

	for {
		isOwn := k.healthResult == nil
		if isOwn {
			result := make(chan error, 1)
			k.healthResult = result
			if !k.client.spawn(func() { result <- callback.Run(k.client.log, "Health", func() error { return k.health(ctx) }) }) {
				return ErrClosed
			}
		}

		select {
		case err := <-k.healthResult:
			if k.healthResult = nil; isOwn {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
