package lease

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
)

// startupRetry is the pause after a report that did not reach the cluster.
const startupRetry = 5 * time.Second

var notInID = regexp.MustCompile(`[^A-Za-z0-9._-]`)

// startupWarning implements --warn-after. A command that has never passed its check has no lease, so the
// warning is a report of its own.
type startupWarning struct {
	client *command.Client
	errOut io.Writer
	after  time.Duration
	id     string
	report wire.Startup
	owned  bool // the cluster raises no alerts about a person's devices

	output atomic.Pointer[string] // of the last check
	passed chan struct{}
	pass   func() // closes passed once
}

func newStartupWarning(client *command.Client, reg *clientsdk.Registration, after time.Duration, errOut io.Writer) *startupWarning {
	host := reg.Meta[hostname.MetaKey]
	w := &startupWarning{
		client: client, errOut: errOut, after: after, owned: reg.Owner != "", passed: make(chan struct{}),
		// The cluster generates an id only with the lease.
		id:     cmp.Or(reg.ID, fmt.Sprintf("pid-%d@%s", os.Getpid(), notInID.ReplaceAllString(hostname.Label(host), ""))),
		report: wire.Startup{Service: reg.Service, Tags: reg.Tags, Host: host, WaitedMS: command.CeilMilliseconds(after)},
	}
	w.pass = sync.OnceFunc(func() { close(w.passed) })
	w.observe(errCheckPending)
	return w
}

// observe takes the result of a check.
func (w *startupWarning) observe(failure error) {
	if failure == nil {
		w.pass()
		return
	}
	w.output.Store(new(criticalCheck(failure.Error()).Output))
}

// run warns from w.after on, until a check passes or ctx ends.
func (w *startupWarning) run(ctx context.Context) {
	if w.after == 0 || !w.wait(ctx, w.after) {
		return
	}
	fmt.Fprintf(w.errOut, "rollcall: warning: %s has not passed its check within %s: %s\n", w.id, words.Milliseconds(w.report.WaitedMS), *w.output.Load())
	if w.owned {
		return
	}

	for complained, stuck := false, true; stuck; {
		pause, err := wire.StartupTTL/3, w.send(ctx, true)
		if clientsdk.IsRetryable(err) {
			pause = startupRetry
		}
		if err != nil && !complained && ctx.Err() == nil {
			complained = true
			fmt.Fprintln(w.errOut, "rollcall: the cluster has not got this warning yet:", err)
		}
		stuck = w.wait(ctx, pause)
	}

	select {
	case <-w.passed:
		w.report.Passed = true
	default:
	}
	_ = w.send(context.WithoutCancel(ctx), false) // or else the warning ends after wire.StartupTTL
}

// wait reports whether the command is still stuck after d.
func (w *startupWarning) wait(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-w.passed:
	case <-ctx.Done():
	}
	return false
}

func (w *startupWarning) send(ctx context.Context, stuck bool) error {
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()

	w.report.Stuck, w.report.Output = stuck, *w.output.Load()
	_, _, err := w.client.Call(ctx, command.Request{Method: http.MethodPost, Path: command.LeasePath(w.id, "/startup"), Body: w.report})
	return err
}
