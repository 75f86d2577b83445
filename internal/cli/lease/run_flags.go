package lease

import (
	"cmp"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/internal/cli/exit"
)

// guarded reports whether rollcall run uses its id as a lock.
func (c *runCommand) guarded() bool { return c.exclusive && c.stopWhenLost }

// resolveFlags sets the flags whose defaults depend on others, and checks all of them.
func (c *runCommand) resolveFlags(f *pflag.FlagSet) error {
	if !f.Changed("stop-when-lost") {
		c.stopWhenLost = c.exclusive && !c.reclaim
	}

	if err := cmp.Or(c.checkWaits(f), c.checkGuardFlags(f), c.checkLinger(), c.checkGrace(c.ttl), c.checkReportRestart()); err != nil {
		return err
	}
	if !c.guarded() {
		return nil
	}

	if f.Changed("warn-after") && !f.Changed("start-timeout") { // it says how long a normal start may take
		c.startTimeout = max(c.startTimeout, c.warnAfter)
	}
	c.noteIdleFlags(f)
	return nil
}

// checkGuardFlags refuses the flags that need a guarded command, or contradict one.
func (c *runCommand) checkGuardFlags(f *pflag.FlagSet) error {
	if c.guarded() && c.startFirst {
		return exit.Usagef("--start-first does not go with --exclusive, under which CMD runs only while it holds the lease; " +
			"remove --start-first, or set --stop-when-lost=false if two copies may run at once")
	}

	for _, name := range []string{"grace", "linger", "start-timeout"} {
		if f.Changed(name) && !c.guarded() {
			return exit.Usagef("--%s needs --exclusive, without --reclaim or --stop-when-lost=false", name)
		}
	}
	return nil
}

// checkWaits checks the durations that apply while the command starts and stops.
func (c *runCommand) checkWaits(f *pflag.FlagSet) error {
	unchecked := len(c.checks) == 0
	switch {
	case f.Changed("start-timeout") && unchecked:
		return exit.Usagef("--start-timeout needs --check and --exclusive")
	case f.Changed("stop-timeout") && unchecked:
		return exit.Usagef("--stop-timeout needs --check")
	case f.Changed("warn-after") && (c.warnAfter < 0 || unchecked):
		return exit.Usagef("--warn-after %v: want 0 or more, and --check", c.warnAfter)
	case c.stopTimeout < 0:
		return exit.Usagef("--stop-timeout must be 0 or more")
	case c.drainWait < 0:
		return exit.Usagef("--drain-wait must be 0 or more")
	}
	return nil
}

// noteIdleFlags names the flags that a guarded command does not need. They do no harm, so it starts anyway.
func (c *runCommand) noteIdleFlags(f *pflag.FlagSet) {
	if c.reclaim {
		fmt.Fprintln(c.errOut, "rollcall: --reclaim has no effect with --exclusive and --stop-when-lost; for a standby, use rollcall lock")
	}
	if f.Changed("stop-timeout") {
		fmt.Fprintln(c.errOut, "rollcall: --stop-timeout has no effect with --exclusive: the command keeps the lease until it exits")
	}
	if f.Changed("warn-after") {
		fmt.Fprintf(c.errOut, "rollcall: --warn-after gives no warning with --exclusive: the command is stopped unless it passes a check within %v; "+
			"set that time with --start-timeout\n", c.startTimeout)
	}
}
