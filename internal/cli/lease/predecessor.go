package lease

import (
	"context"
	"errors"
	"fmt"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// killedReason is the reason in the end record of a lease that --report-restart has ended.
const killedReason = "it was killed, and has restarted"

func (c *runCommand) checkReportRestart() error {
	switch {
	case !c.reportRestart:
		return nil
	case c.id == "":
		return exit.Usagef("--report-restart needs --id; with a generated id, the lease of a killed run expires by itself")
	case c.exclusive:
		return exit.Usagef("--report-restart does not go with --exclusive: it ends the lease of the id's holder")
	}
	return nil
}

// reportPredecessor implements --report-restart. If a run is killed together with its command, the
// cluster needs a TTL to be sure of that. A caller who never hands an id over knows it at the restart.
//
// The command starts even if the report fails.
func (c *runCommand) reportPredecessor(ctx context.Context, client *clientsdk.Client) {
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()

	ended, err := endAsKilled(ctx, client, c.id)
	switch {
	case err != nil:
		fmt.Fprintf(c.errOut, "rollcall: if an earlier run of %s was killed, that is not reported: %v\n", c.id, err)
	case ended:
		fmt.Fprintf(c.errOut, "rollcall: %s was still registered, so its earlier run is reported as killed\n", c.id)
	}
}

// endAsKilled ends the live lease of an id as failed, and reports whether there was one. It spares the lease of a job.
func endAsKilled(ctx context.Context, client *clientsdk.Client, id string) (ended bool, err error) {
	lease, err := client.Lease(ctx, id)
	if transport.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if lease.Certificate != nil || lease.Pinged {
		return false, nil
	}

	_, err = client.ReleaseFailed(ctx, id, lease.Epoch, killedReason)
	if errors.Is(err, wire.CodeLeaseEnded) || errors.Is(err, wire.CodeSuperseded) {
		return false, nil // it has ended since the read
	}
	return err == nil, err
}
