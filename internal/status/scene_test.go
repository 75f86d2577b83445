package status

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/evaluator"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/tools/replicatest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/lease"
)

// scene is a replica with a clock. Unlike a world, it has a retention of its own, and need not have a leader.
type scene struct {
	testing.TB
	*replicatest.Store
	incidents *evaluator.Source
	leader    *evaluator.Leader // nil if the incidents are not replicated
}

func newScene(t testing.TB, keep registry.Retention) *scene {
	w := &scene{TB: t, Store: replicatest.New()}
	w.Wall = dawn
	w.apply(&registry.Serve{Term: 1, ClusterID: "c", Retention: keep}, &registry.SetRules{Level: core.LatestRules, FirstRevision: registry.FirstRevision(dawn)})
	w.incidents = evaluator.NewSource(w.View, 0)
	return w
}

// replicate has a leader commit the incidents after every step of a script.
func (w *scene) replicate() {
	w.leader = evaluator.NewLeader(evaluator.Config{
		Source: w.incidents, Term: func() uint64 { return 1 }, Failing: new(failing.Tasks),
		Commit: func(_ context.Context, c registry.Command) (registry.Result, error) {
			w.apply(c)
			return registry.Result{}, nil
		},
	})
}

// fresh returns the snapshot of a node that has just started.
func (w *scene) fresh() *Snapshot { return NewFollower(w.View, w.incidents.Snapshot).Snapshot() }

// noIncidents is for tests of the replay alone.
func noIncidents() *ledger.Snapshot { return new(ledger.Snapshot) }

func (w *scene) commit(advance int64, commands ...registry.Command) {
	w.Helper()
	for i, r := range w.Advance(advance, commands...).Results {
		if r.Code != core.OK {
			w.Fatalf("%+v: %v", commands[i], r.Code)
		}
	}
}

func (w *scene) apply(commands ...registry.Command) { w.Helper(); w.commit(0, commands...) }

func (w *scene) wait(ms int64) {
	for ; ms > 0; ms -= 5 * minute {
		w.commit(min(ms, 5*minute))
	}
}

// play runs steps that semicolons separate. A step is a duration to wait, or a verb and ids.
func (w *scene) play(script string) {
	w.Helper()
	for step := range strings.SplitSeq(script, ";") {
		words := strings.Fields(step)
		if d, err := time.ParseDuration(words[0]); err == nil && d < 0 {
			w.Wall += d.Milliseconds() // the wall clock steps back
			w.apply()
		} else if err == nil {
			w.wait(d.Milliseconds())
		} else if words[0] == "restore" { // an hour after the backup
			w.Wall += 60 * minute
			w.Replica.Restart(registry.Restoration{At: registry.Position{Index: w.Replica.Index() + 1, Term: 1}, Revision: w.Revision() + 1000, Wall: w.Wall, ClusterID: "c"})
			w.apply(&registry.Serve{Term: 1, ClusterID: "c"})
		}
		for _, id := range words[1:] {
			w.apply(w.command(words[0], id))
		}
		if w.leader != nil {
			w.leader.Tick(w.Context())
		}
	}
}

// command returns the command of a verb. The service of an id is the part before a slash.
func (w *scene) command(verb, name string) registry.Command {
	service, id, found := strings.Cut(name, "/")
	if !found {
		service, id = "web", name
	}
	l, _ := w.Replica.Leases().Get("default", id)
	grant := &registry.Grant{NS: "default", ID: id, TTL: ttl, Spec: lease.Spec{Service: service}}
	patch := &registry.Patch{NS: "default", ID: id, Epoch: l.Epoch, State: new(lease.Draining)}
	burials := []expiry.Expiration{{Epoch: l.Epoch, Seq: l.Seq, AgeMS: uint32(min(ttl, w.Wall-l.RenewedAt))}}
	switch verb {
	case "up":
		grant.Spec.Address, grant.Spec.Tags, grant.Spec.Meta = "10.0.0.1", []string{"a", "b"}, []lease.Pair{{Key: "k", Value: "v"}}
	case "run":
	case "ping":
		grant.Spec.Pinged = true
	case "device":
		grant.Spec.Owner = "ann"
	case "own":
		grant.Spec.Owner = "owner-" + id
	case "child":
		parent, _ := w.Replica.Leases().Get("default", "hub")
		grant.Spec.Parent = lease.Parent{ID: "hub", Epoch: parent.Epoch}
	case "unready":
		grant.Draining, grant.Spec.Check = true, lease.CheckResult{Critical: true}
	case "contend":
		return &registry.Contend{Grant: *grant, Limit: 1}
	case "dismiss":
		return ledger.Dismiss(wire.Dismissal{At: wire.Time(w.Wall)}, w.incidents.Snapshot().Open...)
	case "expect": // "service/web" needs two instances
		return ledger.Declare("default", []wire.Expectation{{Subject: wire.Subject{Kind: service, Name: id}, Min: 2, CreatedAt: wire.Time(w.Wall)}}, nil)
	case "beat":
		return &registry.Renew{NS: "default", Beats: registry.Beats(nil).Append(l.Epoch, l.Seq+1)}
	case "leave", "fail":
		return &registry.Leave{NS: "default", ID: id, Epoch: l.Epoch, Failed: verb == "fail"}
	case "evict":
		return &registry.Evict{NS: "default", ID: id, By: "token"}
	case "expire":
		return &registry.Expire{Term: 1, Expirations: burials}
	case "hold":
		return &registry.Hold{Term: 1, NS: "default", Reason: "many", MaxMS: 1 << 40, Expirations: burials}
	case "drain":
		return patch
	case "critical":
		patch.Check = &lease.CheckResult{Critical: true, Output: strings.Repeat("refused ", 30)}
		return patch
	case "pass":
		patch.State = new(lease.Alive)
		return patch
	default:
		w.Fatalf("unknown verb %q", verb)
	}
	return grant
}

// pushOut makes a neighbour push all events out of a log of that size.
func (w *scene) pushOut(events int) {
	for range events {
		w.apply(&registry.Grant{NS: "busy", ID: fmt.Sprint("n", w.Revision()), TTL: ttl})
	}
}

func (w *scene) overview(spanMS int64) (wire.Overview, []Row) {
	s := w.fresh()
	return s.Overview("default", s.Window(w.Wall-spanMS, w.Wall), nil, Page{Limit: wire.MaxLimit})
}

func (w *scene) availability(service string, spanMS int64) (wire.Availability, Row) {
	w.Helper()
	s := w.fresh()
	a, row, known := s.Availability("default", service, s.Window(w.Wall-spanMS, w.Wall))
	if !known {
		w.Fatalf("%q is not known", service)
	}
	return a, row
}

// describe returns rows as "web degraded 2-1": the alive instances, and the missing ones if any.
func describe(rows []Row) string {
	var list []string
	for _, r := range rows {
		list = append(list, strings.TrimSuffix(fmt.Sprintf("%s %s %d-%d", r.Service, r.Status, r.Counts.Alive, r.Counts.Missing), "-0"))
	}
	return strings.Join(list, ", ")
}

func ids(prefix string, n int) (list string) {
	for i := range n {
		list += " " + strings.ReplaceAll(prefix, "#", fmt.Sprint(i))
	}
	return list
}
