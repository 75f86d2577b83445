// Package scenario tests incidents as a whole, on a replica with a simulated clock: the rules, their
// evaluation across failovers, and their readers.
package scenario

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/evaluator"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/tools/replicatest"
	"github.com/rollcall/rollcall/registry"
)

const (
	ns   = wire.DefaultNS
	dawn = 1_795_000_000_000

	second = 1000
	minute = 60 * second
	ttl    = 10 * second
)

// world is a replica with a clock and a leader.
type world struct {
	testing.TB
	*replicatest.Store
	mono   time.Duration    // stays 0 unless the replica itself expires leases
	silent map[string]int64 // by id: when a lease that is going to expire was last heard from

	ttl       uint32 // of new leases
	unrenewed bool   // they send no heartbeat

	source *evaluator.Source
	leader *evaluator.Leader
	nodes  map[string]incident.Node
	// lossy makes every commit of the leader take effect, and return an error all the same.
	lossy      bool
	commits    int
	committing sync.Mutex // the leader commits jobs side by side
}

func newWorld(t testing.TB, level uint32, keep registry.Retention) *world {
	w := &world{TB: t, Store: replicatest.New(), silent: map[string]int64{}, ttl: ttl}
	w.Wall, w.Mono = dawn, func() time.Duration { return w.mono }
	w.apply(&registry.Serve{Term: 1, ClusterID: "c", Retention: keep}, &registry.SetRules{Level: level, FirstRevision: registry.FirstRevision(dawn)})
	w.failOver()
	return w
}

// failOver replaces the leader by one that has only the replica. Below level 4 that is a restart of the node.
func (w *world) failOver() {
	w.source = evaluator.NewSource(w.View, 0)
	w.leader = w.newLeader(w.source)
}

func (w *world) newLeader(source *evaluator.Source) *evaluator.Leader {
	return evaluator.NewLeader(evaluator.Config{
		Source: source, Term: func() uint64 { return 1 }, Nodes: func() map[string]incident.Node { return maps.Clone(w.nodes) },
		Commit: func(_ context.Context, c registry.Command) (registry.Result, error) {
			w.committing.Lock()
			defer w.committing.Unlock()
			w.commits++
			if r := w.commit(0, c)[0]; !w.lossy {
				return r, nil
			}
			return registry.Result{}, errors.New("the response was lost")
		},
	})
}

func (w *world) commit(advance int64, commands ...registry.Command) []registry.Result {
	return w.Advance(advance, commands...).Results
}

func (w *world) apply(commands ...registry.Command) {
	w.Helper()
	for i, r := range w.commit(0, commands...) {
		if r.Code != registry.OK {
			w.Fatalf("%+v: code %v", commands[i], r.Code)
		}
	}
}

// pass lets time pass, and expires the leases that have been silent for their TTL. The leader does nothing meanwhile.
func (w *world) pass(ms int64) {
	for end := w.Wall + ms; w.Wall < end; {
		next := min(end, w.Wall+5*minute)
		for id, heard := range w.silent {
			if l, alive := w.Replica.Lease(ns, id); alive {
				next = min(next, heard+int64(l.TTL))
			}
		}
		w.commit(next - w.Wall)
		for _, id := range slices.Sorted(maps.Keys(w.silent)) {
			if l, alive := w.Replica.Lease(ns, id); !alive {
				delete(w.silent, id)
			} else if age := w.Wall - w.silent[id]; age >= int64(l.TTL) {
				delete(w.silent, id)
				w.apply(&registry.Expire{Term: 1, Burials: []registry.Burial{{Epoch: l.Epoch, Seq: l.Seq, AgeMS: uint32(age)}}})
			}
		}
	}
}

// snapshot lets the leader work, and returns what readers get then.
func (w *world) snapshot() *ledger.Snapshot {
	w.leader.Tick(w.Context())
	return w.source.Snapshot()
}

// register grants a lease and renews it once.
func (w *world) register(id string, spec registry.Spec) {
	w.Helper()
	w.grant(id, &registry.Grant{NS: ns, ID: id, TTL: w.ttl, Spec: spec, Draining: spec.Check.Critical})
}

func (w *world) grant(id string, c registry.Command) {
	w.Helper()
	delete(w.silent, id)
	if w.apply(c); w.unrenewed {
		return
	}
	l, _ := w.Replica.Lease(ns, id)
	w.apply(&registry.Renew{NS: ns, Beats: registry.Beats(nil).Append(l.Epoch, 1)})
}

// childOf returns the spec of an instance that the agent of a machine registers.
func (w *world) childOf(machine, service string) registry.Spec {
	agent, _ := w.Replica.Lease(ns, "agent:"+machine)
	return registry.Spec{Service: service, Parent: registry.Parent{ID: agent.ID, Epoch: agent.Epoch}}
}

// act does something to the lease of an id.
func (w *world) act(verb, id string) {
	w.Helper()
	l, _ := w.Replica.Lease(ns, id)
	patch := &registry.Patch{NS: ns, ID: id, Epoch: l.Epoch, State: new(registry.Draining), Check: &registry.CheckResult{}}
	switch verb {
	case "kill":
		if w.silent[id] = w.Wall; w.unrenewed {
			w.silent[id] = l.GrantedAt
		}
	case "leave", "fail":
		w.apply(&registry.Leave{NS: ns, ID: id, Epoch: l.Epoch, Failed: verb == "fail"})
	case "evict":
		w.apply(&registry.Evict{NS: ns, ID: id, By: "token"})
	case "drain":
		w.apply(patch)
	case "critical":
		patch.Check = &registry.CheckResult{Critical: true, Output: "connection refused"}
		w.apply(patch)
	case "pass":
		patch.State = new(registry.Alive)
		w.apply(patch)
	case "contend":
		w.grant(id, &registry.Contend{Grant: registry.Grant{NS: ns, ID: id, TTL: ttl}, Limit: 1})
	case "ping", "ping-fail":
		w.apply(&registry.Ping{NS: ns, ID: id, TTL: 60 * minute, Service: new("cron"), Failed: verb == "ping-fail"})
		w.silent[id] = w.Wall
	default:
		w.Fatalf("unknown verb %q", verb)
	}
}

func (w *world) silence(match, name string, ms int64) {
	w.apply(ledger.Silence(wire.Silence{NS: ns, Match: match, Name: name, CreatedAt: wire.Time(w.Wall), Until: wire.Time(w.Wall + ms)}))
}

func (w *world) expect(x wire.Expectation) {
	x.CreatedAt = wire.Time(w.Wall)
	w.apply(ledger.Declare(ns, []wire.Expectation{x}, nil))
}
