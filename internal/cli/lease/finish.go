package lease

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

// finishWatch tells a command that has finished its work from one that was stopped. Both may exit with 0.
type finishWatch struct {
	signals chan os.Signal // keeps the first signal that may have asked for a stop
}

// newFinishWatch begins to watch. The caller must call stop.
func newFinishWatch() finishWatch {
	w := finishWatch{signals: make(chan os.Signal, 1)}
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT} {
		if !signal.Ignored(s) { // CMD inherits what nohup ignores
			signal.Notify(w.signals, s)
		}
	}
	return w
}

func (w finishWatch) stop() { signal.Stop(w.signals) }

// sawSignal reports whether a signal has arrived, or does so within stopSignalDelay.
func (w finishWatch) sawSignal() bool {
	select {
	case <-w.signals:
		return true
	case <-time.After(stopSignalDelay):
	}

	w.stop() // returns when pending signals are delivered
	return len(w.signals) > 0
}

// runAndNoteFinish calls run, which runs CMD, and sets c.exit if CMD has finished its work. The cluster takes any other
// clean end of an instance for a stop.
func (c *runCommand) runAndNoteFinish(reg *clientsdk.Registration, run func() (int, error)) (int, error) {
	if reg.Service == "" && reg.Address == "" && reg.Port == 0 {
		return run()
	}

	watch := newFinishWatch()
	defer watch.stop()

	code, err := run()
	if err != nil || code != exit.Done || c.failure != "" {
		return code, err
	}

	if !c.askedToStop && !c.hadTerminal && !watch.sawSignal() {
		c.exit = catalog.ExitFinished
	}
	return code, nil
}

// markExit tells the cluster why the lease is about to leave.
func (c *runCommand) markExit(ctx context.Context, lease *clientsdk.Lease) {
	meta := map[string]string{catalog.MetaExit: string(c.exit)}

	_, err := lease.Update(ctx, clientsdk.MergeMeta(meta))
	if errors.Is(err, wire.CodeInvalidRequest) { // the meta is full
		_, err = lease.Update(ctx, wire.Patch{Meta: &meta})
	}

	if err != nil && !errors.Is(err, clientsdk.ErrNotHeld) && ctx.Err() == nil {
		fmt.Fprintf(c.errOut, "rollcall: cannot tell the cluster that the command has %s: %v\n", c.exit, err)
	}
}
