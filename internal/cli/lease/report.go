package lease

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// checkReporter tells the cluster the results of the checks, so that the lease drains while they fail.
type checkReporter struct {
	results chan error // of capacity 1
	excuse  *drainExcuse
	errOut  io.Writer
}

// observe takes a result. Calls must not be concurrent.
func (r checkReporter) observe(err error) { notify.Latest(r.results, err) }

// run reports until ctx ends. It reports every failure, because an operator's drain clears the check of
// the lease. It skips the failures of a command that is stopping.
func (r checkReporter) run(ctx context.Context, lease *clientsdk.Lease, isStopping func() bool) {
	for mayBeCritical, last := false, ""; ; {
		var failure error
		select {
		case <-ctx.Done():
			return
		case failure = <-r.excuse.failures:
			r.excuse.examine(ctx, lease, failure)
			continue
		case failure = <-r.results:
		}
		check := wire.Check{Status: wire.CheckPassing}
		if failure != nil {
			check = criticalCheck(failure.Error())
			if lease.TTL() == 0 && last != "" && last != check.Output { // the SDK reports only the first failure
				fmt.Fprintln(r.errOut, "rollcall: not registered yet:", check.Output)
			}
			last = check.Output
		}
		if failure == nil && !mayBeCritical && !r.excuse.noted || failure != nil && (!lease.Valid() || isStopping()) {
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, leaveTimeout)
		_, err := lease.Update(attempt, r.excuse.patchOf(check))
		cancel()
		mayBeCritical = failure != nil || err != nil || r.excuse.noted // the end of a drain may just have read the note
		r.excuse.noted = r.excuse.noted && (failure != nil || err != nil)
	}
}

func criticalCheck(output string) wire.Check {
	return wire.Check{Status: wire.CheckCritical, Output: wire.FitReason(strings.ReplaceAll(output, "\n", "; "))}
}

// endWithoutLease reports the end of a command that never had a lease.
func (c *runCommand) endWithoutLease(r *command.Client, reg clientsdk.Registration) {
	if len(c.checks) > 0 {
		fmt.Fprintln(c.errOut, "rollcall: the command ended before a check succeeded, so it had no lease")
	}
	if c.failure == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	if err := c.recordFailure(ctx, r, reg); err != nil {
		fmt.Fprintf(c.errOut, "rollcall: the failure of the command could not be recorded: %v\n", err)
	}
}

// recordFailure registers a critical lease, which gets no traffic, and ends it as failed. It does not
// take the id from a predecessor that still runs.
func (c *runCommand) recordFailure(ctx context.Context, r *command.Client, reg clientsdk.Registration) error {
	lease := wire.Registration{
		Service: reg.Service, Tags: reg.Tags, Meta: reg.Meta, Owner: reg.Owner, Parent: reg.Parent,
		TTLMS: command.CeilMilliseconds(reg.TTL), Check: new(criticalCheck("the command ended before it was registered")),
	}
	g, err := r.Grant(ctx, reg.ID, lease, clientsdk.GrantOptions{Key: rand.Text(), Exclusive: true})
	if err != nil {
		return err
	}
	query := url.Values{"epoch": {strconv.FormatUint(g.Epoch, 10)}, "failed": {"true"}, "reason": {wire.FitReason(c.failure)}}
	_, _, err = r.Call(ctx, command.Request{Method: http.MethodDelete, Path: command.LeasePath(g.ID, ""), Query: query})
	return err
}
