package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/supervise"
	"github.com/rollcall/rollcall/internal/lib/cmdline"
	"github.com/rollcall/rollcall/internal/sdk/holding"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// leaveTimeout is how long rollcall tries to release the lease after the command has ended.
// If that fails, the lease ends by its TTL.
const leaveTimeout = 5 * time.Second

const graceUsage = "send SIGTERM to CMD this long before the lease can expire; at most half of the TTL (default: a quarter)"

// child is the CMD of rollcall run, lock and ping.
type child struct {
	grace  time.Duration   // the flag --grace
	linger time.Duration   // the flag --linger
	quiet  bool            // the flag --quiet of lock
	relay  supervise.Relay // nil without --drain-wait

	parent    string   // "run", "lock" or "ping"
	binary    string   // path of CMD
	args      []string // CMD and its arguments
	errOut    io.Writer
	interrupt supervise.Interrupt // to be raised last, after the release

	askedToStop bool
	hadTerminal bool   // see supervise.Result
	failure     string // why CMD has failed; "" if it has not, or was asked to stop
}

// find looks CMD up, so that a mistyped name fails before anything is registered.
func (c *child) find(cmd *cobra.Command, args []string) (err error) {
	c.parent, c.args, c.errOut = cmd.Name(), args, command.NewImpatientWriter(cmd.ErrOrStderr())
	if c.binary, err = exec.LookPath(args[0]); err != nil {
		return c.explainStartError(c.hideCommandLine(&supervise.StartError{Err: err}))
	}
	return nil
}

// hideCommandLine removes CMD from the error of its start if it may have arguments in it. That error
// becomes the reason of a failure, which every reader sees. It returns other errors unchanged.
func (c *child) hideCommandLine(err error) error {
	if !errors.As(err, new(*supervise.StartError)) || cmdline.IsPlainName(c.args[0]) {
		return err
	}
	return &supervise.StartError{Err: fmt.Errorf("%w (the first word after -- must be the program alone; for a command line, use sh -c)", cmdline.Cause(err))}
}

// explainStartError gives the error of a command that cannot be started the exit code that a
// shell would return. It returns other errors unchanged.
func (c *child) explainStartError(err error) error {
	if !errors.As(err, new(*supervise.StartError)) {
		return err
	}
	code := 127
	if errors.Is(err, os.ErrPermission) {
		code = 126
	}
	return exit.WithCode(code, fmt.Errorf("%s: %w", c.parent, err))
}

// checkGrace checks --grace against a TTL, which is 0 while it is unknown.
func (c *child) checkGrace(ttl time.Duration) error {
	switch {
	case c.grace < 0:
		return exit.Usagef("--grace %v: want more than 0", c.grace)
	case ttl > 0 && c.grace > ttl/2:
		return exit.Usagef("--grace %v: want at most half of the TTL, which is %v; raise --ttl", c.grace, ttl)
	}
	return nil
}

// runGuarded runs CMD so that it and its descendants have ended before the lease can expire, and
// stops them when lost is closed. The checks apply while CMD itself runs.
func (c *child) runGuarded(ctx context.Context, lease holding.Hold, lost <-chan struct{}, checks *startupChecks, env []string) (supervise.Result, error) {
	stopChecks := checks.start(lease.TTL())
	defer stopChecks()
	stopNotice := func() bool { return false }
	result, err := c.runAndJudge(ctx, func() (supervise.Result, error) {
		return supervise.Run(ctx, supervise.Command{
			Path: c.binary, Args: c.args, Env: env,
			TTL: lease.TTL(), Grace: cmp.Or(c.grace, lease.TTL()/4), Remaining: lease.Remaining, Lost: lost, Relay: c.relay,
			Linger: c.linger,
			OnLinger: func() {
				stopChecks()
				stopNotice = time.AfterFunc(lingerNotice, c.announceLinger).Stop
			},
		})
	})
	stopNotice()
	if errors.Is(err, supervise.ErrTooLate) {
		return result, exit.WithCode(exit.Lost, err)
	}
	c.interrupt = result.Interrupt
	c.hadTerminal = result.HadTerminal
	if result.CutShort && !result.Stopped {
		result.Code = c.reportCutShort(result.Code)
	}
	if result.Survivors {
		fmt.Fprintln(c.errOut, "rollcall: SIGKILL did not end all processes of the command; they may belong to another user")
	}
	return result, err
}

// environment returns the environment of CMD. It leaves out an empty id and epoch 0.
func environment(c *command.Connection, id string, epoch uint64) []string {
	env := append(c.Environ(), "ROLLCALL_ADDR="+strings.Join(c.Addr, ","))
	if c.TokenFile != "" {
		env = append(env, transport.EnvToken+"=", transport.EnvTokenFile+"="+c.TokenFile)
	}
	if c.CACert != "" {
		env = append(env, transport.EnvCACert+"="+c.CACert)
	}
	if id != "" {
		env = append(env, "ROLLCALL_ID="+id)
	}
	if epoch != 0 {
		env = append(env, "ROLLCALL_EPOCH="+strconv.FormatUint(epoch, 10))
	}
	return env
}
