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

// healthGate calls Registration.Health before the lease is renewed. It never runs more than
// one call at a time, even if a call takes too long.
type healthGate struct {
	client  *Client
	check   func(context.Context) error // Registration.Health; nil means that the application is always healthy
	pending chan error                  // receives the result of a call that has not returned in time; nil if there is none
}

// checkHealth returns nil if the application is healthy. A call that does not return in
// time counts as a failure, and the next check waits for it before it calls Health again.
func (g *healthGate) checkHealth(ctx context.Context, limit time.Duration) error {
	if g.check == nil {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, ErrHealthTimeout)
	defer cancel()
	if g.pending != nil {
		if err := g.awaitAnswer(ctx); g.pending != nil {
			return err
		}
	}
	if !g.startCheck(ctx) {
		return ErrClosed
	}
	return g.awaitAnswer(ctx)
}

func (g *healthGate) startCheck(ctx context.Context) bool {
	answer := make(chan error, 1)
	g.pending = answer
	return g.client.spawn(func() {
		answer <- callback.Run(g.client.log, "Health", func() error { return g.check(ctx) })
	})
}

// awaitAnswer returns the result of the running call, or the cause of ctx's end if that
// comes first.
func (g *healthGate) awaitAnswer(ctx context.Context) error {
	select {
	case err := <-g.pending:
		g.pending = nil
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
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
func Any(probes ...Probe) Probe {
	return func(ctx context.Context) error {
		if len(probes) == 0 {
			return ErrNoProbe
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		answers := startProbes(ctx, probes)
		failures := make([]error, 0, len(probes))
		well := false
		for range probes {
			err := <-answers
			if err == nil {
				well = true
				cancel()
			}
			failures = append(failures, err)
		}
		if well {
			return nil
		}
		return errors.Join(failures...)
	}
}

// All returns a probe that succeeds if all given probes do. It runs them all at the same
// time.
func All(probes ...Probe) Probe {
	return func(ctx context.Context) error {
		if len(probes) == 0 {
			return ErrNoProbe
		}
		answers := startProbes(ctx, probes)
		failures := make([]error, 0, len(probes))
		for range probes {
			failures = append(failures, <-answers)
		}
		return errors.Join(failures...)
	}
}

// startProbes runs each probe on its own goroutine. The caller must receive as many results
// as there are probes, so that all goroutines end. A probe that panics or calls
// runtime.Goexit has failed.
func startProbes(ctx context.Context, probes []Probe) <-chan error {
	answers := make(chan error)
	for _, probe := range probes {
		go func() {
			answers <- runProbe(ctx, probe)
		}()
	}
	return answers
}

func runProbe(ctx context.Context, probe Probe) error {
	err := callback.Isolate(func() error { return probe(ctx) })
	if _, panicked := err.(*callback.PanicError); panicked || err == callback.ErrGoexit {
		return fmt.Errorf("a probe did not return: %w", err)
	}
	return err
}
