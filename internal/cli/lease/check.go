package lease

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

const checkUsage = "renew only while tcp://HOST:PORT or http://… responds; may be repeated: one successful check is enough"

// checkTimeout is the longest time that one check may take. The SDK stops a check
// after a sixth of the TTL, which may be less.
const checkTimeout = 5 * time.Second

// parseChecks returns a probe that succeeds if one of the checks does, or nil if
// there are no checks. The SDK renews the lease only while the probe succeeds.
func parseChecks(checks []string) (clientsdk.Probe, error) {
	var probes []clientsdk.Probe
	for _, check := range checks {
		probe, err := parseCheck(check)
		if err != nil {
			return nil, err
		}
		probes = append(probes, probe)
	}
	if len(probes) == 0 {
		return nil, nil
	}
	return clientsdk.Any(probes...), nil
}

func parseCheck(check string) (clientsdk.Probe, error) {
	u, err := url.Parse(check)
	if err != nil || u.Host == "" {
		return nil, exit.Usagef("check %q: want tcp://HOST:PORT or http://HOST[:PORT]/PATH", check)
	}
	switch u.Scheme {
	case "http", "https":
		return clientsdk.ProbeHTTP(check, checkTimeout), nil
	case "tcp":
		if _, _, err := net.SplitHostPort(u.Host); err != nil || u.Path != "" {
			return nil, exit.Usagef("check %q: want tcp://HOST:PORT", check)
		}
		return clientsdk.ProbeTCP(u.Host, checkTimeout), nil
	default:
		return nil, exit.Usagef("check %q: want tcp:// or http://", check)
	}
}

// runCheckCmd runs the shell command of --check-cmd. It discards the output, which could carry
// secrets into the end record.
func runCheckCmd(ctx context.Context, line string, env []string) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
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
	applied     atomic.Bool
}

// health is the lease's Registration.Health.
func (s *startupChecks) health(ctx context.Context) error {
	if !s.applied.Load() || s.interrupted() != nil {
		return nil
	}
	return s.probe(ctx)
}

// start applies the checks after their first success, or after the timeout, until stop is called.
// It does not probe in health, where a probe that hangs would count as a failure.
func (s *startupChecks) start() (stop func()) {
	if s.probe == nil {
		return func() {}
	}
	ctx, cancel := context.WithTimeout(context.Background(), s.timeout)
	var prober sync.WaitGroup
	prober.Go(func() {
		for ctx.Err() == nil && s.probe(ctx) != nil {
			backoff.Sleep(ctx, startupPoll)
		}
		s.applied.Store(!errors.Is(ctx.Err(), context.Canceled))
	})
	return func() {
		cancel()
		prober.Wait()
		s.applied.Store(false)
	}
}
