package command

import (
	"context"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

const (
	// learnTimeout is the longest that LearnNamespace delays the start of a program.
	learnTimeout = 2 * time.Second
	// learnStagger is the head start of each endpoint over the next.
	learnStagger = 150 * time.Millisecond
)

// Environ returns the environment for a program that the command starts: its own, with the namespace in
// ROLLCALL_NS. While the token may still choose another namespace, the variable stays unset. So a command
// that starts a program before its first request calls LearnNamespace.
func (c *Connection) Environ() []string {
	if !c.choice.isKnown() {
		return os.Environ()
	}
	return append(os.Environ(), transport.EnvNamespace+"="+c.Namespace())
}

// LearnNamespace is SettleNamespace for a command that must continue while the cluster is down. It returns
// within learnTimeout, and reports whether the namespace is known.
func (c *Connection) LearnNamespace(ctx context.Context) bool {
	if c.choice.isKnown() {
		return true
	}

	ctx, cancel := context.WithTimeout(ctx, learnTimeout)
	defer cancel()

	// The requests overlap, so that a frozen node does not use up the time of the others.
	var requests sync.WaitGroup
	for i, endpoint := range c.Addr {
		requests.Go(func() {
			if backoff.Sleep(ctx, time.Duration(i)*learnStagger) && c.learnFrom(ctx, endpoint) {
				cancel()
			}
		})
	}
	requests.Wait()

	return c.choice.isKnown()
}

// learnFrom asks one node for the bindings of the token, and reports whether it has responded.
func (c *Connection) learnFrom(ctx context.Context, endpoint string) bool {
	config := c.ClientConfig()
	config.Endpoints = []string{endpoint}
	config.Retry.Tries = 1
	r, err := NewClient(config)
	if err != nil {
		return false
	}
	defer r.Close()

	access, _, err := RequestJSON[wire.Access](ctx, r, Request{Path: wire.PathAccess})
	if err != nil {
		return false
	}

	if token := access.Token; token == nil || len(token.Namespaces) == 0 || slices.Contains(token.Namespaces, wire.DefaultNS) {
		c.choice.confirmDefault()
	} else {
		c.choice.adopt(token.Namespaces, "")
	}
	return true
}
