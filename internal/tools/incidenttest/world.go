// Package incidenttest runs incidents as a whole, on a replica with a simulated clock: the rules, their
// evaluation across failovers, and their readers. A test drives a World and reads an Inbox.
// RunModel and RunCrashLoops generate failures, and check the result against an oracle.
package incidenttest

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
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// Times are in milliseconds.
const (
	// Dawn is the wall time at which a World starts.
	Dawn = 1_795_000_000_000
	// DefaultTTL is the TTL of leases, unless a test sets World.TTL.
	DefaultTTL = 10 * second

	second = 1000
	minute = 60 * second
)

const ns = wire.DefaultNS

// World is a replica with a clock and a leader.
type World struct {
	testing.TB
	*replicatest.Store
	Uptime time.Duration    // stays 0 unless the replica itself expires leases
	Silent map[string]int64 // by id: when a lease that is going to expire was last heard from

	TTL       uint32 // of new leases
	Unrenewed bool   // they send no heartbeat

	Source *evaluator.Source
	Leader *evaluator.Leader
	Nodes  map[string]incident.Node
	// Leaderless keeps the leader from working in Snapshot.
	Leaderless bool
	// Lossy makes every commit of the leader take effect, and return an error all the same.
	Lossy      bool
	Commits    int
	committing sync.Mutex // the leader commits jobs side by side
}

// NewWorld returns a world at Dawn, at the latest rules level.
func NewWorld(t testing.TB, keep registry.Retention) *World {
	return NewWorldAt(t, core.LatestRules, keep)
}

// NewWorldAt returns a world for making old data. Raise its level to core.MinServingRules before the leader works.
func NewWorldAt(t testing.TB, level uint32, keep registry.Retention) *World {
	w := &World{TB: t, Store: replicatest.New(), Silent: map[string]int64{}, TTL: DefaultTTL}
	w.Replica = registry.NewReplica("n1") // at level 0
	w.Wall, w.Mono = Dawn, func() time.Duration { return w.Uptime }
	w.MustApply(&registry.Serve{Term: 1, ClusterID: "c", Retention: keep}, &registry.SetRules{Level: level, FirstRevision: registry.FirstRevision(Dawn)})
	w.FailOver()
	return w
}

// FailOver replaces the leader by one that has only the replica.
func (w *World) FailOver() {
	w.Source = evaluator.NewSource(w.View, 0)
	w.Leader = w.NewLeader(w.Source)
}

// NewLeader returns a leader that commits to the replica. It does not replace w.Leader.
func (w *World) NewLeader(source *evaluator.Source) *evaluator.Leader {
	return evaluator.NewLeader(evaluator.Config{
		Source: source, Term: func() uint64 { return 1 }, Nodes: func() map[string]incident.Node { return maps.Clone(w.Nodes) },
		Record: func(record.Kind, []byte) ([]byte, bool, error) { return nil, false, nil }, // it keeps no bodies
		Commit: func(_ context.Context, c registry.Command) (registry.Result, error) {
			w.committing.Lock()
			defer w.committing.Unlock()
			w.Commits++
			if r := w.CommitAfter(0, c)[0]; !w.Lossy {
				return r, nil
			}
			return registry.Result{}, errors.New("the response was lost")
		},
	})
}

// CommitAfter advances the clocks by some milliseconds, and applies commands in one entry.
func (w *World) CommitAfter(advance int64, commands ...registry.Command) []registry.Result {
	return w.Advance(advance, commands...).Results
}

// MustApply applies commands in one entry, and fails the test if the replica refuses one.
func (w *World) MustApply(commands ...registry.Command) {
	w.Helper()
	for i, r := range w.CommitAfter(0, commands...) {
		if r.Code != core.OK {
			w.Fatalf("%+v: code %v", commands[i], r.Code)
		}
	}
}

// Pass lets time pass, and expires the leases that have been silent for their TTL. The leader does nothing meanwhile.
func (w *World) Pass(ms int64) {
	for end := w.Wall + ms; w.Wall < end; {
		next := min(end, w.Wall+5*minute)
		for id, heard := range w.Silent {
			if l, alive := w.Replica.Leases().Get(ns, id); alive {
				next = min(next, heard+int64(l.TTL))
			}
		}
		w.CommitAfter(next - w.Wall)
		for _, id := range slices.Sorted(maps.Keys(w.Silent)) {
			if l, alive := w.Replica.Leases().Get(ns, id); !alive {
				delete(w.Silent, id)
			} else if age := w.Wall - w.Silent[id]; age >= int64(l.TTL) {
				delete(w.Silent, id)
				w.MustApply(&registry.Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: l.Epoch, Seq: l.Seq, AgeMS: uint32(age)}}})
			}
		}
	}
}

// Snapshot lets the leader work, and returns what readers get then.
func (w *World) Snapshot() *ledger.Snapshot {
	if !w.Leaderless {
		w.Leader.Tick(w.Context())
	}
	return w.Source.Snapshot()
}

// Register grants a lease and renews it once.
func (w *World) Register(id string, spec lease.Spec) {
	w.Helper()
	w.Grant(id, &registry.Grant{NS: ns, ID: id, TTL: w.TTL, Spec: spec, Draining: spec.Check.Critical})
}

// Grant applies a command that grants a lease, and renews the lease unless w.Unrenewed is set.
func (w *World) Grant(id string, c registry.Command) {
	w.Helper()
	delete(w.Silent, id)
	w.MustApply(c)
	if w.Unrenewed {
		return
	}
	l, _ := w.Replica.Leases().Get(ns, id)
	w.MustApply(&registry.Renew{NS: ns, Beats: registry.Beats(nil).Append(l.Epoch, 1)})
}

// ChildOf returns the spec of an instance that the agent of a machine registers.
func (w *World) ChildOf(machine, service string) lease.Spec {
	agent, _ := w.Replica.Leases().Get(ns, "agent:"+machine)
	return lease.Spec{Service: service, Parent: lease.Parent{ID: agent.ID, Epoch: agent.Epoch}}
}

// Act does something to the lease of an id.
func (w *World) Act(verb, id string) {
	w.Helper()
	l, _ := w.Replica.Leases().Get(ns, id)
	patch := &registry.Patch{NS: ns, ID: id, Epoch: l.Epoch, State: new(lease.Draining), Check: &lease.CheckResult{}}
	switch verb {
	case "kill":
		w.Silent[id] = w.Wall
		if w.Unrenewed {
			w.Silent[id] = l.GrantedAt
		}
	case "leave", "fail":
		w.MustApply(&registry.Leave{NS: ns, ID: id, Epoch: l.Epoch, Failed: verb == "fail"})
	case "evict":
		w.MustApply(&registry.Evict{NS: ns, ID: id, By: "token"})
	case "hold":
		held := []expiry.Expiration{{Epoch: l.Epoch, Seq: l.Seq}}
		w.MustApply(&registry.Hold{Term: 1, NS: ns, Reason: "many are silent", MaxMS: 60 * minute, Expirations: held})
	case "drain":
		w.MustApply(patch)
	case "critical":
		patch.Check = &lease.CheckResult{Critical: true, Output: "connection refused"}
		w.MustApply(patch)
	case "pass":
		patch.State = new(lease.Alive)
		w.MustApply(patch)
	case "contend":
		w.Grant(id, &registry.Contend{Grant: registry.Grant{NS: ns, ID: id, TTL: DefaultTTL}, Limit: 1})
	case "ping", "ping-fail":
		w.MustApply(&registry.Ping{NS: ns, ID: id, TTL: 60 * minute, Service: new("cron"), Failed: verb == "ping-fail"})
		w.Silent[id] = w.Wall
	default:
		w.Fatalf("unknown verb %q", verb)
	}
}

// Silence creates a silence that lasts for ms.
func (w *World) Silence(match, name string, ms int64) {
	w.MustApply(ledger.Silence(wire.Silence{NS: ns, Match: match, Name: name, CreatedAt: wire.Time(w.Wall), Until: wire.Time(w.Wall + ms)}))
}

// Expect declares an expectation.
func (w *World) Expect(x wire.Expectation) {
	x.CreatedAt = wire.Time(w.Wall)
	w.MustApply(ledger.Declare(ns, []wire.Expectation{x}, nil))
}
