package lease

import (
	"fmt"
	"time"

	"github.com/rollcall/rollcall/internal/cli/exit"
)

const (
	// defaultLinger lets a compressor flush its output. A helper that never ends delays the next
	// holder as long as a crash does at the default TTL.
	defaultLinger = 10 * time.Second
	// lingerNotice is how long the wait for such processes stays silent.
	lingerNotice = 2 * time.Second

	lingerUsage = "how long processes that CMD leaves behind may take before they are stopped as a failure; 0 stops them at once, without one"
)

func (c *child) checkLinger() error {
	if c.linger < 0 {
		return exit.Usagef("--linger %v: want 0 or more", c.linger)
	}
	return nil
}

func (c *child) announceLinger() {
	if !c.quiet && c.linger > lingerNotice {
		fmt.Fprintf(c.errOut, "rollcall: the command has exited; waiting up to %v (--linger) for processes that it left behind\n", c.linger)
	}
}

// reportCutShort says that the descendants of CMD could not finish. It takes the exit code of CMD,
// and returns the one for rollcall. The run has failed, unless the user has asked for the stop.
func (c *child) reportCutShort(code int) int {
	const reason = "processes that the command left behind were stopped"
	if c.askedToStop || c.linger == 0 || code != exit.Done {
		fmt.Fprintf(c.errOut, "rollcall: %s, so their output may be incomplete (see --linger)\n", reason)
		return code
	}

	c.failure = reason
	fmt.Fprintf(c.errOut, "rollcall: the run has failed: %s, so their output may be incomplete; "+
		"let the command wait for them or raise --linger (%v), or pass --linger 0 if they need not finish\n", reason, c.linger)
	return exit.Failed
}
