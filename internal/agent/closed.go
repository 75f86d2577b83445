package agent

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// reportRefusalFor is how long the agent reports a problem after the last write that it has refused.
const reportRefusalFor = time.Hour

// closedPort refuses writes to the Consul API, and tells the cluster if programs depend on them.
type closedPort struct {
	refused chan struct{} // has an element after a refusal
}

// newClosedPort returns nil unless the port is closed. It is closed if anybody on the machine could
// otherwise write with the agent's token. That rule needs no response from the cluster.
func newClosedPort(cfg *Config) *closedPort {
	if !cfg.HasClusterToken || !cfg.isUnguarded() {
		return nil
	}
	return &closedPort{refused: make(chan struct{}, 1)}
}

// refuseWrite notes a refusal, and returns its error.
func (p *closedPort) refuseWrite() error {
	notify.Wake(p.refused)
	return wire.NewProblem(wire.CodeForbidden, "this agent has a token for its cluster, so it accepts no writes without a Consul token: "+catalog.AdviceClosedPort)
}

// report passes the port's problem, or "", to setProblem until ctx ends.
func (p *closedPort) report(ctx context.Context, snapshot func() catalog.Snapshot, setProblem func(text string)) {
	var lapsed <-chan time.Time // nil unless a refusal is recent
	for {
		var problems []string
		if lapsed != nil {
			problems = append(problems, "it has refused a write within the last hour")
		}

		// A closed port adds no registrations, so only existing ones need watching.
		var changed <-chan struct{}
		current := snapshot()
		if ids := registeredByAPI(current); len(ids) > 0 {
			problems = append(problems, "programs cannot change what they have registered for "+strings.Join(ids, ", "))
			changed = current.Changed
		}
		setProblem(strings.Join(problems, ", and "))

		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-p.refused:
			lapsed = time.After(reportRefusalFor)
		case <-lapsed:
			lapsed = nil
		}
	}
}

// registeredByAPI returns the sorted ids of the leases whose service, checks or maintenance came
// through the Consul API.
func registeredByAPI(snapshot catalog.Snapshot) []string {
	var ids []string
	for key, r := range snapshot.Records {
		hasService := r.Service != nil && !r.FromFile && r.Container == nil
		hasCheck := slices.ContainsFunc(r.Checks, func(c catalog.Check) bool { return !c.FromFile })
		switch {
		case !hasService && !hasCheck:
		case r.Service == nil:
			ids = append(ids, catalog.MachineID(r.OnNode))
		default:
			ids = append(ids, catalog.IDOfKey(key))
		}
	}

	slices.Sort(ids)
	return ids
}
