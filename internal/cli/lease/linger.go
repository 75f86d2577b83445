package lease

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/exit"
)

const (
	// defaultLinger lets a compressor flush its output. A helper that never ends delays the next
	// holder as long as a crash does at the default TTL.
	defaultLinger = 10 * time.Second
	// lingerNotice is how long the wait for such processes stays silent.
	lingerNotice = 2 * time.Second

	lingerUsage = "how long processes that CMD leaves behind may run on; if set above 0, stopping them turns exit code 0 into 1"
)

// checkLinger checks --linger. Its default does not make CMD fail, because scripts rely on
// rollcall to stop their helpers.
func (c *child) checkLinger(cmd *cobra.Command) error {
	if c.linger < 0 {
		return exit.Usagef("--linger %v: want 0 or more", c.linger)
	}
	c.mustFinish = c.linger > 0 && cmd.Flags().Changed("linger")
	return nil
}

func (c *child) announceLinger() {
	if !c.quiet && c.linger > lingerNotice {
		fmt.Fprintf(c.errOut, "rollcall: the command has exited; waiting up to %v (--linger) for processes that it left behind\n", c.linger)
	}
}

// reportCutShort says that the descendants of CMD could not finish. It takes the exit code of CMD,
// and returns the one for rollcall.
func (c *child) reportCutShort(code int) int {
	const reason = "processes that the command left behind were stopped"
	fmt.Fprintf(c.errOut, "rollcall: %s, so their output may be incomplete (see --linger)\n", reason)
	if code != exit.Done || !c.mustFinish {
		return code
	}
	if !c.askedToStop {
		c.failure = reason
	}
	return exit.Failed
}
