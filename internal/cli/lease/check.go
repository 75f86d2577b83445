package lease

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/agent/probe"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/sdk/probing"
)

const checkUsage = "renew only while tcp://HOST:PORT or http://… responds; may be repeated: one successful check is enough"

// parseChecks returns a probe that succeeds if one of the checks does, or nil if
// there are no checks. The SDK renews the lease only while the probe succeeds.
func parseChecks(checks []string) (clientsdk.Probe, error) {
	var probes []clientsdk.Probe
	for _, check := range checks {
		p, err := probe.ParseFlag(check)
		if err != nil {
			return nil, exit.Usagef("--check: %v", err) // the URL may have a password
		}
		probes = append(probes, p)
	}
	if len(probes) == 0 {
		return nil, nil
	}
	return probing.Any(probes...), nil
}

// runCheckCmd runs the shell command of --check-cmd. It discards the output, which could carry
// secrets into the end record.
func runCheckCmd(ctx context.Context, line string, env []string) error {
	ctx, cancel := context.WithTimeout(ctx, probe.DefaultTimeout)
	defer cancel()
	shell, release := command.Shell(ctx, line)
	defer release()
	shell.Env = env
	switch err := shell.Run(); {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return clientsdk.ErrHealthTimeout
	default:
		return fmt.Errorf("--check-cmd: %w", err)
	}
}

// startupPoll is the pause between two checks of a command that is starting.
const startupPoll = 100 * time.Millisecond

// startupChecks lets the checks pass while the command starts up or shuts down, because it
// needs the lease for as long as it runs.
type startupChecks struct {
	probe       clientsdk.Probe // nil without checks
	timeout     time.Duration   // the flag --start-timeout
	interrupted func() error    // returns an error after SIGINT or SIGTERM

	applied atomic.Pointer[checker] // nil while the checks do not apply
}

// health is the lease's Registration.Health.
func (s *startupChecks) health(ctx context.Context) error {
	if checks := s.applied.Load(); checks != nil && s.interrupted() == nil {
		return checks.health(ctx)
	}
	return nil
}

// start applies the checks after their first success, or after the timeout, until stop is called.
// It does not probe in health, where a probe that hangs would count as a failure.
func (s *startupChecks) start(ttl time.Duration) (stop func()) {
	if s.probe == nil {
		return func() {}
	}
	ctx, cancel := context.WithTimeout(context.Background(), s.timeout)
	checks := newChecker(s.probe, ttl/3) // after a probe that hangs, the next one can still save the lock
	checks.strict = true
	var prober sync.WaitGroup
	prober.Go(func() {
		for ctx.Err() == nil && s.probe(ctx) != nil {
			backoff.Sleep(ctx, startupPoll)
		}
		if !errors.Is(ctx.Err(), context.Canceled) {
			s.applied.Store(checks)
		}
	})
	return func() {
		cancel()
		prober.Wait()
		s.applied.Store(nil)
		checks.stop()
	}
}
