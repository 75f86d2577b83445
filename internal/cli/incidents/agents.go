package incidents

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/cli/command"
)

// agentLookupTimeout limits all lookups of hintAtMissingAgents together, because a file can have thousands of machines.
const agentLookupTimeout = 300 * time.Millisecond

// hintAtMissingAgents names the expected machines of which the cluster has neither a lease nor an end record.
func hintAtMissingAgents(ctx context.Context, r *command.Client, ns string, list []wire.Expectation) (hints []string) {
	ctx, cancel := context.WithTimeout(ctx, agentLookupTimeout)
	defer cancel()

	for _, x := range list {
		if x.Subject.Kind != wire.SubjectMachine {
			continue
		}

		name := x.Subject.Name
		_, _, err := r.Call(ctx, command.Request{Path: command.LeasePath(catalog.MachineID(name), "")})
		switch {
		case errors.Is(err, wire.CodeLeaseNotFound):
			hints = append(hints, fmt.Sprintf("machine %s is unknown to the cluster, and needs an agent: on it, run rollcall agent --node %s%s --addr ENDPOINTS",
				name, command.ShellWord(name), command.NSFlag(ns)))
		case err != nil: // further lookups would fail too, and each refusal is audited
			return hints
		}
	}
	return hints
}
