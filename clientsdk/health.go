package clientsdk

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/clientsdk/internal/callback"
)

// ErrHealthTimeout is the cause of an UnwellError if Health did not return in time.
var ErrHealthTimeout = errors.New("the health check took too long")

// UnwellError says that a lease is not renewed because Registration.Health returned an
// error.
type UnwellError struct{ Err error }

func (e *UnwellError) Error() string {
	return "the lease is not renewed, because the health check failed: " + e.Err.Error()
}

// Unwrap returns the error of Health.
func (e *UnwellError) Unwrap() error { return e.Err }

// callHealth returns nil if the application is healthy. A call that does not return in time counts as a
// failure, and the next check waits for it before it calls Health again.
func (k *keeper) callHealth(ctx context.Context) error {
	if k.health == nil {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, k.pace.healthTimeout(k.healthLimit), ErrHealthTimeout)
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

// Probe checks whether something works, and returns an error if it does not. It returns
// when its context ends. A Probe can be used as Registration.Health.
type Probe = func(context.Context) error

// ErrNoProbe is returned by a probe that Any or All made from no probes.
var ErrNoProbe = errors.New("no probes were given")

// ProbeAny returns a probe that makes two checks at the same time: whether tcpAddr
// (host:port) accepts a connection, and whether a GET of httpURL is answered with a 2xx
// status. Each may take as long as limit. One success is enough. If both fail, the error
// joins both errors.
func ProbeAny(tcpAddr, httpURL string, limit time.Duration) Probe {
	return Any(ProbeTCP(tcpAddr, limit), ProbeHTTP(httpURL, limit))
}

// ProbeTCP returns a probe that succeeds if addr accepts a connection within limit.
func ProbeTCP(addr string, limit time.Duration) Probe {
	return TCPProbe{Addr: addr, Timeout: limit}.Check
}

// ProbeHTTP returns a probe that succeeds if a GET of url is answered with a 2xx status
// within limit, including the body. The probe follows no redirects and opens a new
// connection each time.
func ProbeHTTP(url string, limit time.Duration) Probe {
	return HTTPProbe{URL: url, Timeout: limit}.Check
}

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
