// Package backendtest has a backend.Node for the tests and benchmarks of the API's packages.
package backendtest

import (
	"context"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/internal/tools/replicatest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
	"github.com/rollcall/rollcall/registry/record"
	"github.com/rollcall/rollcall/registry/watch"
)

// Node has a real replica, which the test changes with Apply. It accepts heartbeats and
// registrations at once without recording them, so a benchmark measures only the API. Any
// other command fails with ErrNoLeader.
type Node struct {
	backend.Node // nil: the other methods panic
	*replicatest.Store

	Events *watch.Hub
}

// Epoch is the epoch and the revision of every lease that Do grants.
const Epoch = 1_700_000_000_000

// New returns a node with so many leases from Grant.
func New(leases int) *Node {
	n := &Node{Store: replicatest.New()}
	n.Events, _ = watch.New(watch.Config{ // fails only without these functions
		Encode:   render.EncodeEvent,
		Revision: n.Revision,
		Log:      func(uint64, int) ([]history.Event, uint64, bool) { return nil, 0, true },
	})
	for i := range leases {
		n.Apply(Grant(i))
	}
	return n
}

// Grant returns the registration of a lease of typical size in the service web. One in fifty
// has the tag us instead of eu.
func Grant(i int) *registry.Grant {
	g := &registry.Grant{NS: "default", ID: fmt.Sprintf("web-000000000000000000000000000-%08d", i), TTL: 10_000, Spec: lease.Spec{
		Service: "web", Address: "10.0.0.5", Port: 8080, Tags: []string{"v2", "eu"}, Meta: []lease.Pair{{Key: "zone", Value: "a"}},
	}}
	if i%50 == 0 {
		g.Spec.Tags[1] = "us"
	}
	return g
}

// Rows returns the leases that match a query.
func (n *Node) Rows(q query.Query) (rows []query.Row) {
	n.View(func(r *registry.Replica, mono time.Duration) { rows, _ = r.Query().Rows(q, mono, nil) })
	return rows
}

// View hides that of the nil backend.Node.
func (n *Node) View(f func(*registry.Replica, time.Duration)) { n.Store.View(f) }

func (n *Node) Record(kind record.Kind, key []byte) ([]byte, bool, error) {
	record, known := n.Replica.Mail().Unflushed(kind, key)
	return record, known, nil
}

func (*Node) Do(_ context.Context, cmd registry.Command, opts backend.CommitOptions) (registry.Result, error) {
	g, ok := cmd.(*registry.Grant)
	if !ok {
		return registry.Result{}, backend.ErrNoLeader
	}
	if opts.OnQueued != nil {
		opts.OnQueued()
	}
	lease := &lease.Lease{NS: g.NS, ID: g.ID, Spec: g.Spec, TTL: g.TTL, Epoch: Epoch}
	return registry.Result{Lease: lease, RemainingMS: int64(g.TTL), Revision: Epoch, ReplacedEpoch: Epoch - 1}, nil
}

// accepted is the outcome of every single heartbeat.
var accepted = []registry.BeatResult{{TTL: 10_000, RemainingMS: 10_000}}

func (*Node) Renew(r backend.Renewal, done func(backend.RenewalResult)) {
	result := backend.RenewalResult{Beats: accepted, Revision: Epoch, Token: r.Token}
	if r.Batch != nil {
		result.Beats = make([]registry.BeatResult, r.Batch.Len())
	}
	done(result)
}

func (*Node) ID() string                                       { return "n1" }
func (n *Node) Hub() *watch.Hub                                { return n.Events }
func (*Node) Status() backend.Status                           { return backend.Status{Leader: "n1", StalenessKnown: true} }
func (*Node) Overloaded() bool                                 { return false }
func (*Node) Await(context.Context, backend.Consistency) error { return nil }
func (*Node) AwaitRevision(context.Context, uint64) error      { return nil }
