package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

// leaveTimeout is how long rollcall run tries to give the lease back after the
// command has ended. If that fails, the lease ends by its TTL.
const leaveTimeout = 5 * time.Second

// errNoAnswerYet is reported when the time for the registration is over before
// the first attempt has been answered.
var errNoAnswerYet = errors.New("the first attempt has not been answered yet")

type runCommand struct {
	command.Connection
	registration
	id           string
	checks       []string
	wait         time.Duration
	exclusive    bool
	reclaim      bool
	stopWhenLost bool

	errOut io.Writer
	binary string   // path of CMD
	args   []string // CMD and its arguments
}

func newRunCmd() *cobra.Command {
	c := &runCommand{}
	cmd := &cobra.Command{
		Use:   "run [flags] -- CMD [ARGUMENT]...",
		Short: "Run a command and hold a lease for exactly as long as it runs",
		Long: "Register a lease, run CMD with ROLLCALL_ID and ROLLCALL_EPOCH in its environment, renew the lease while CMD runs\n" +
			"(with --check: only while a check succeeds), and end the lease when CMD ends. Signals are passed on to CMD. The exit\n" +
			"code is that of CMD, 128 + the signal that ended CMD, 127 if CMD is not found, or 126 if it cannot be run.\n\n" +
			"With --check, CMD starts first and the lease is registered when a check succeeds, so CMD gets no ROLLCALL_EPOCH. If the\n" +
			"cluster refuses the lease for good, CMD gets SIGTERM.",
		Example: "  rollcall run --service web --id web-1 --address :8080 --check http://127.0.0.1:8080/healthz -- ./web",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return exit.Usagef("run needs a command: rollcall run --service web -- CMD")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error { return c.runHoldingLease(cmd, args) },
	}
	c.Connection.AddFlags(cmd)
	c.registration.addFlags(cmd)
	f := cmd.Flags()
	f.SetInterspersed(false) // flags after CMD belong to CMD
	f.StringVar(&c.id, "id", "", "id of the lease (default: the cluster chooses one)")
	f.StringArrayVar(&c.checks, "check", nil, "renew only while tcp://HOST:PORT or http://… answers; may be repeated: one successful check is enough")
	f.DurationVar(&c.wait, "wait", time.Minute, "how long to try to register the lease before giving up; with --check that has no limit")
	f.BoolVar(&c.exclusive, "exclusive", false, "fail if another holder has the id, instead of taking it over")
	f.BoolVar(&c.reclaim, "reclaim", false, "register again after another holder took the id over, or an operator evicted it")
	f.BoolVar(&c.stopWhenLost, "stop-when-lost", false, "send SIGTERM to CMD when the lease is lost for good")
	return cmd
}

func (c *runCommand) runHoldingLease(cmd *cobra.Command, args []string) error {
	binary, err := exec.LookPath(args[0])
	if err != nil {
		return cannotRunError(err)
	}
	defer command.DiscardSignal(syscall.SIGPIPE)() // a log collector that exits must not end the command
	c.errOut, c.binary, c.args = command.NewImpatientWriter(cmd.ErrOrStderr()), binary, args
	registration, err := c.sdkRegistration()
	if err != nil {
		return err
	}
	r, err := c.OpenClient()
	if err != nil {
		return err
	}
	defer r.Close()
	code, err := c.runChildUnderLease(cmd.Context(), r, registration)
	if err != nil {
		return err
	}
	return &exit.Error{Code: code}
}

// runChildUnderLease runs the command while it holds a lease, and returns the
// command's exit code. A signal cancels ctx, but the lease is renewed until the
// command has ended: the command gets the signal and decides when it stops.
func (c *runCommand) runChildUnderLease(ctx context.Context, r *command.Client, registration clientsdk.Registration) (int, error) {
	lease := r.Start(context.WithoutCancel(ctx), registration)
	granted, reported := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(reported)
		c.reportLeaseStates(lease, granted)
	}()
	defer func() {
		neverGranted := lease.Epoch() == 0 && len(c.checks) > 0 && c.refusal(lease) == nil
		c.giveLeaseBack(lease)
		<-reported
		if neverGranted {
			fmt.Fprintln(c.errOut, "rollcall: the command ended before a check succeeded, so it had no lease")
		}
	}()
	// With checks the command has to run first: else no check could succeed.
	if len(c.checks) == 0 {
		if err := c.awaitGrant(ctx, lease, granted); err != nil {
			return 0, err
		}
	}
	code, err := c.startChild(ctx, lease)
	if refusal := c.refusal(lease); err == nil && refusal != nil {
		return 0, refusal
	}
	return code, err
}

// refusal returns why the cluster refuses to register the lease at all. Without --check
// awaitGrant has returned it before the command started.
func (c *runCommand) refusal(lease *clientsdk.Lease) error {
	select {
	case <-lease.Done():
		if lease.Epoch() == 0 && !errors.Is(lease.Err(), clientsdk.ErrLeft) {
			return fmt.Errorf("the command was ended, because its lease was refused: %w", lease.Err())
		}
	default:
	}
	return nil
}

// cannotRunError gives the error of a command that cannot be started the exit code
// that a shell would return.
func cannotRunError(err error) error {
	if errors.Is(err, os.ErrPermission) {
		return &exit.Error{Code: 126, Err: fmt.Errorf("run: %w", err)}
	}
	return &exit.Error{Code: 127, Err: fmt.Errorf("run: %w", err)}
}

func (c *runCommand) sdkRegistration() (clientsdk.Registration, error) {
	lease, err := c.registration.wireRegistration()
	if err != nil {
		return clientsdk.Registration{}, err
	}
	health, err := parseChecks(c.checks)
	if err != nil {
		return clientsdk.Registration{}, err
	}
	return clientsdk.Registration{
		ID: c.id, Service: lease.Service, Address: lease.Address, Port: lease.Port, Tags: lease.Tags, Meta: lease.Meta,
		TTL: c.ttl, Exclusive: c.exclusive, Reclaim: c.reclaim, Health: health,
	}, nil
}

// awaitGrant waits until the lease is registered, for c.wait at most.
func (c *runCommand) awaitGrant(ctx context.Context, lease *clientsdk.Lease, granted <-chan struct{}) error {
	timer := time.NewTimer(c.wait)
	defer timer.Stop()
	select {
	case <-granted:
		return nil
	case <-lease.Done():
		return lease.Err()
	case <-ctx.Done():
		return errors.New("interrupted before the lease was registered: the command was not started")
	case <-timer.C:
		return fmt.Errorf("not registered within %v: %w", c.wait, cmp.Or(lease.Status().Err, errNoAnswerYet))
	}
}

// reportLeaseStates prints on standard error what happens to the lease until
// nobody renews it any more. It closes granted when the lease is first registered.
func (c *runCommand) reportLeaseStates(lease *clientsdk.Lease, granted chan<- struct{}) {
	epoch := uint64(0)
	for s := range lease.States() {
		switch {
		case s.State == clientsdk.Connected && s.Epoch != epoch:
			first := epoch == 0
			epoch = s.Epoch
			if first {
				close(granted)
			}
			fmt.Fprintf(c.errOut, "rollcall: %s is registered at %s: TTL %s\n", lease.ID(), strings.Join(c.Addr, ","), lease.TTL())
		case s.State == clientsdk.Connected:
			fmt.Fprintf(c.errOut, "rollcall: %s is connected again\n", lease.ID())
		case s.State == clientsdk.Disconnected && epoch == 0 && len(c.checks) == 0:
			// CMD was not started. awaitGrant returns the error, so it is not printed here, too.
		case s.State == clientsdk.Disconnected && epoch == 0:
			fmt.Fprintf(c.errOut, "rollcall: not registered yet: %v\n", s.Err)
		case s.Err != nil && !errors.Is(s.Err, clientsdk.ErrLeft):
			fmt.Fprintf(c.errOut, "rollcall: %s: %v\n", s.State, s.Err)
		}
	}
}

// startChild starts the command, waits for its end and returns its exit code.
func (c *runCommand) startChild(ctx context.Context, lease *clientsdk.Lease) (int, error) {
	child := exec.Command(c.binary, c.args[1:]...)
	child.Args[0] = c.args[0]
	child.Stdin, child.Stdout, child.Stderr = os.Stdin, os.Stdout, os.Stderr
	child.Env = append(os.Environ(), "ROLLCALL_ADDR="+strings.Join(c.Addr, ","))
	if c.TokenFile != "" {
		child.Env = append(child.Env, clientsdk.EnvToken+"=", clientsdk.EnvTokenFile+"="+c.TokenFile)
	}
	if c.CACert != "" {
		child.Env = append(child.Env, clientsdk.EnvCACert+"="+c.CACert)
	}
	if id := lease.ID(); id != "" {
		child.Env = append(child.Env, "ROLLCALL_ID="+id)
	}
	if epoch := lease.Epoch(); epoch != 0 {
		child.Env = append(child.Env, "ROLLCALL_EPOCH="+strconv.FormatUint(epoch, 10))
	}
	stop := make(chan struct{})
	ended := make(chan struct{})
	defer close(ended)
	go func() {
		select {
		case <-lease.Done():
			if c.stopWhenLost || c.refusal(lease) != nil {
				close(stop)
			}
		case <-ended:
		}
	}()
	return superviseChild(ctx, child, stop)
}

// giveLeaseBack ends the lease, so that others need not wait for its TTL.
func (c *runCommand) giveLeaseBack(lease *clientsdk.Lease) {
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	if _, err := lease.Leave(ctx); err != nil && !errors.Is(err, clientsdk.ErrNotHeld) {
		fmt.Fprintf(c.errOut, "rollcall: the lease could not be given back and ends after its TTL: %v\n", err)
	}
}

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

// superviseChild starts a child process, waits for its end and returns its exit
// code as a shell would. It passes signals on to the child, and sends it SIGTERM
// when stop is closed; stop may be nil. If a signal has canceled ctx already, the
// child is not started.
func superviseChild(ctx context.Context, child *exec.Cmd, stop <-chan struct{}) (int, error) {
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, forwardedSignals...)
	defer signal.Stop(signals)
	if ctx.Err() != nil { // checked after Notify, so that no signal is missed
		return 0, errors.New("interrupted before the command was started")
	}
	defer command.EndChildWithParent(child)()
	if err := child.Start(); err != nil {
		return 0, cannotRunError(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- child.Wait() }()
	for {
		select {
		case s := <-signals:
			if !sentByTerminal(s) {
				_ = child.Process.Signal(s) // it may have ended just now
			}
		case <-stop:
			_ = child.Process.Signal(syscall.SIGTERM)
			stop = nil
		case err := <-ended:
			return childExitCode(child, err)
		}
	}
}

// sentByTerminal reports whether the child has got the signal from the terminal
// already: Ctrl-C and Ctrl-\ signal all processes in the foreground, whatever their
// standard input is.
func sentByTerminal(s os.Signal) bool {
	return (s == os.Interrupt || s == syscall.SIGQUIT) && inForeground()
}

func childExitCode(child *exec.Cmd, err error) (int, error) {
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		return 0, err
	}
	if status, ok := child.ProcessState.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return 128 + int(status.Signal()), nil
	}
	return child.ProcessState.ExitCode(), nil
}
