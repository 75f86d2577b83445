// Package probing has the health probes of the SDK, the commands and the agent.
package probing

import (
	"context"
	"errors"
	"fmt"

	"github.com/rollcall/rollcall/internal/sdk/callback"
)

// Probe is clientsdk.Probe.
type Probe = func(context.Context) error

// ErrNoProbe is returned by a probe that Any or All made from no probes.
var ErrNoProbe = errors.New("no probes were given")

// Any returns a probe that succeeds if at least one of the given probes does. It runs them
// all at the same time. The first success cancels the others, and Any waits until they have
// returned.
func Any(probes ...Probe) Probe { return combine(probes, true) }

// All returns a probe that succeeds if all given probes do. It runs them all at the same
// time.
func All(probes ...Probe) Probe { return combine(probes, false) }

// combine returns a probe that runs each probe on its own goroutine, and waits for all of them. A probe that
// panics or calls runtime.Goexit has failed.
func combine(probes []Probe, oneIsEnough bool) Probe {
	return func(ctx context.Context) error {
		if len(probes) == 0 {
			return ErrNoProbe
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		answers := make(chan error)
		for _, probe := range probes {
			go func() { answers <- runProbe(ctx, probe) }()
		}

		var failures []error
		for range probes {
			if err := <-answers; err != nil {
				failures = append(failures, err)
			} else if oneIsEnough {
				cancel()
			}
		}
		if oneIsEnough && len(failures) < len(probes) {
			return nil
		}
		return errors.Join(failures...)
	}
}

func runProbe(ctx context.Context, probe Probe) error {
	err := callback.Isolate(func() error { return probe(ctx) })
	if _, panicked := err.(*callback.PanicError); panicked || err == callback.ErrGoexit {
		return fmt.Errorf("a probe did not return: %w", err)
	}
	return err
}
