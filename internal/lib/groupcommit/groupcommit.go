// Package groupcommit lets the caller of a command say that others are about to follow it. Each entry of the
// log costs a sync on every node, so it pays to wait for them.
package groupcommit

import (
	"context"
	"time"
)

type backgroundKey struct{}

// WithBackground returns a context whose batch of renewals holds up no other request, so it may wait for
// the commit of other background renewals. The node stores in waited for how long it did.
func WithBackground(ctx context.Context, waited *time.Duration) context.Context {
	return context.WithValue(ctx, backgroundKey{}, waited)
}

// Background returns the argument of WithBackground, or nil if the renewals of ctx must not wait.
func Background(ctx context.Context) (waited *time.Duration) {
	waited, _ = ctx.Value(backgroundKey{}).(*time.Duration)
	return waited
}
