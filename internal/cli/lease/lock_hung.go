package lease

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/sdk/probing"
)

// prepareChecks sets c.checks up from --check, --check-cmd and --start-timeout.
func (c *lockCommand) prepareChecks(cmd *cobra.Command) error {
	probe, err := parseChecks(c.checkURLs)
	shell := func(ctx context.Context) error { return runCheckCmd(ctx, c.checkCmd, c.env) }
	switch f := cmd.Flags(); {
	case err != nil:
		return err
	case c.checks.timeout < 0:
		return exit.Usagef("--start-timeout %v: want 0 or more", c.checks.timeout)
	case f.Changed("check-cmd") && strings.TrimSpace(c.checkCmd) == "":
		return exit.Usagef("--check-cmd is empty: want a shell command")
	case c.checkCmd != "" && probe != nil:
		probe = probing.All(probe, shell)
	case c.checkCmd != "":
		probe = shell
	case probe == nil && f.Changed("start-timeout"):
		return exit.Usagef("--start-timeout needs --check or --check-cmd")
	}
	c.checks.probe, c.checks.interrupted = probe, cmd.Context().Err
	return nil
}

// noteHang sets the reason for the end record if the lock was lost to a check or to --max-hold.
func (c *lockCommand) noteHang(cause error) {
	if errors.Is(cause, clientsdk.ErrMaxHold) {
		c.failure = fmt.Sprintf("stopped, because it reached --max-hold %v", c.maxHold)
	} else if unwell, ok := errors.AsType[*clientsdk.UnwellError](cause); ok {
		c.failure = "stopped, because its health check failed: " + strings.ReplaceAll(unwell.Err.Error(), "\n", "; ")
	}
}
