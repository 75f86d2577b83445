package consul

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/consul/internal/definition"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// A transaction of a node update ends with the record that reaches one of these limits.
const (
	batchCommands = 512
	batchBytes    = 256 << 10
)

// overdueSlack is how much later than its agent the cluster may have learned that a check is critical.
const overdueSlack = 10 * time.Second

// nodeUpdate is a request of an agent to write the records of its node.
type nodeUpdate struct {
	cfg     Config // with the namespace of the agent
	name    string
	machine lease.Parent
	seq     uint64
	records map[string]*catalog.Record
	bound   binding // of the agent's token
}

// nodePlan is what a nodeUpdate still has to do.
type nodePlan struct {
	wire.NodeState         // before the updates
	fence          *update // has the conditions of every transaction, and writes the sequence number
	anchor         anchoring
	updates        []*update // those with commands; the node's own is the first
	bytes          int       // of the services of the node, before the updates
}

// UpdateNode writes the records that the agent of a node in the namespace ns sends. hr is its
// request, which has been authorized for the lease of that agent.
func (s *Server) UpdateNode(hr *http.Request, ns, node string, given wire.NodeUpdate) (_ wire.NodeState, err error) {
	switch {
	case strings.EqualFold(node, s.cfg.NodeName):
		return wire.NodeState{}, problem.Invalid("id", "%q is the name of the cluster's shared node: start the agent with another --node", node)
	case node != strings.ToLower(node):
		return wire.NodeState{}, problem.Invalid("id", "id %q: want the name of the node in lower case", node)
	case given.Epoch == 0 || max(given.Epoch, given.Seq) > wire.Unknown:
		return wire.NodeState{}, problem.Invalid("epoch", "epoch: want the epoch of the lease %s; epoch and seq must be at most %d", catalog.MachineID(node), uint64(wire.Unknown))
	}
	n := &nodeUpdate{cfg: s.cfg, name: node, machine: lease.Parent{ID: catalog.MachineID(node), Epoch: given.Epoch}, seq: given.Seq}
	n.cfg.Namespace = ns
	if n.records, err = definition.ParseNodeRecords(node, given.Records); err != nil {
		return wire.NodeState{}, err
	}
	hr = hr.Clone(hr.Context())
	hr.Header.Del(tokenHeader) // the token in Authorization was admitted
	ctx := context.WithValue(hr.Context(), requestKey{}, &request{Request: hr})
	n.bound = n.cfg.bindingOf(ctx)
	if err := n.bound.checkAgentRecords(n.records); err != nil {
		return wire.NodeState{}, err
	}
	if err := s.catchUp(ctx); err != nil {
		return wire.NodeState{}, err
	}
	watches := s.gateWatched(n.records)

	// The last round finds nothing to do. It sees what an older request wrote before the fence stood.
	for {
		plan, err := n.plan()
		if err == nil && len(plan.updates)+len(plan.fence.txn.Then) == 0 {
			if plan.anchor.lease != nil && n.records[catalog.NodeKey(node)] != nil {
				err = s.renewLease(plan.anchor.lease)
			}
			if err == nil {
				plan.Watches = watches
				return plan.NodeState, nil
			}
		}
		if err == nil {
			err = s.checkNodeLimits(plan)
		}
		if err == nil {
			err = s.commitNodePlan(ctx, plan)
		}
		switch {
		case errors.Is(err, errConflict) && !backoff.Sleep(ctx, rand.N(maxBackoff)):
			return wire.NodeState{}, fmt.Errorf("%w: %w", api.ErrOverloaded, err)
		case err != nil && !errors.Is(err, errConflict):
			return wire.NodeState{}, err
		}
	}
}

// gateWatched reports whether every node knows the rules of watched services. Until then it makes ordinary services of them.
func (s *Server) gateWatched(records map[string]*catalog.Record) (known bool) {
	s.node.View(func(r *registry.Replica, _ time.Duration) { known = r.Rules() >= core.WatchedRules })

	for _, r := range records {
		if r.IsWatched() && !known {
			r.Service.Watched = false
		}
	}
	return known
}

func (n *nodeUpdate) plan() (*nodePlan, error) {
	nodeKey := catalog.NodeKey(n.name)
	p := &nodePlan{fence: &update{cfg: &n.cfg, parent: n.machine, read: make(map[core.Identity]*lease.Lease)}}
	n.cfg.Node.View(func(r *registry.Replica, mono time.Duration) {
		p.fence.now, p.Revision = r.ClusterNow(mono), r.Revision()
	})
	if err := n.planFence(p.fence); err != nil {
		return nil, err
	}
	p.Keys, p.anchor = []string{nodeKey}, n.readAnchoring(p.fence)
	if node, named := n.records[nodeKey]; named && node == nil {
		return p, n.planRemoval(p)
	}
	if p.anchor.isMissing() { // the records need its epoch
		p.anchor.plan(p.fence)
		return p, nil
	}
	if p.addKeys(n.machine.ID, n.machine.Epoch); p.anchor.lease != nil {
		p.addKeys(p.anchor.ID, p.anchor.lease.Epoch)
	}
	keys := append(slices.Collect(maps.Keys(n.records)), nodeKey)
	if n.records[nodeKey] != nil { // its services follow it
		keys = append(keys, p.Keys...)
		eachLease(n.cfg.Node, query.Query{NS: n.cfg.Namespace, Parent: n.machine.ID}, func(l *lease.Lease) {
			keys = append(keys, catalog.ServicePrefix+l.ID)
		})
	}
	slices.Sort(keys) // which puts the node first
	for _, key := range slices.Compact(keys) {
		u, err := n.planKey(p, key)
		if err != nil {
			return nil, err
		}
		if len(u.txn.Then) > 0 {
			p.updates = append(p.updates, u)
		}
	}
	if len(p.updates) == 0 { // the records have moved from an old anchor to the agent's lease
		p.anchor.plan(p.fence)
	}
	return p, nil
}

// addKeys adds the services whose records are children of a lease.
func (p *nodePlan) addKeys(parent string, epoch uint64) {
	eachLease(p.fence.cfg.Node, query.Query{NS: p.fence.cfg.recordNS(), Parent: parent, Prefix: catalog.ServicePrefix}, func(l *lease.Lease) {
		if l.Spec.Parent.Epoch == epoch {
			p.Keys, p.bytes = append(p.Keys, l.ID), p.bytes+len(l.Spec.Address)
		}
	})
}

// planFence checks the epoch and the sequence number. The number is the address of a hidden lease
// that no catalog shows.
func (n *nodeUpdate) planFence(fence *update) error {
	machine := fence.readLease(core.Identity{NS: n.cfg.Namespace, ID: n.machine.ID})
	if machine == nil || machine.Epoch != n.machine.Epoch {
		var why registry.Result
		n.cfg.Node.View(func(r *registry.Replica, _ time.Duration) {
			why = r.WhyNotLive(n.cfg.Namespace, n.machine.ID, n.machine.Epoch)
		})
		return problem.OfResult(&why, n.cfg.Namespace, n.machine.ID, n.machine.Epoch)
	}
	if !canBeMachine(machine) {
		return problem.Invalid("epoch", "epoch: want a lease of the service %s that has no parent and no owner, and is not renewed by pings", catalog.AgentService)
	}
	id := fence.hidden(catalog.TimerPrefix + "sequence/" + n.name)
	if l := fence.readLease(id); l != nil && l.Spec.Parent.Epoch == n.machine.Epoch {
		if highest, _ := strconv.ParseUint(l.Spec.Address, 10, 64); n.seq < highest {
			return (&problem.Refusal{Code: core.StaleSequence, Current: highest}).Err()
		}
	}
	fence.ensureLease(fence.newGrant(id, lease.Spec{Service: tiedService, Address: strconv.FormatUint(n.seq, 10)}, 0), false)
	return nil
}

func canBeMachine(l *lease.Lease) bool {
	return l.Spec.Service == catalog.AgentService && !l.Spec.IsChild() && l.Spec.Owner == "" && !l.Spec.Pinged
}

// planKey plans the update of one record. That of the node comes first, and sets fence.agentNode.
func (n *nodeUpdate) planKey(p *nodePlan, key string) (*update, error) {
	fence := p.fence
	u := &update{
		cfg: &n.cfg, key: key, now: fence.now, parent: n.machine, anchor: p.anchor.parent(), agentNode: fence.agentNode,
		read: make(map[core.Identity]*lease.Lease),
	}
	l := u.readLease(u.hidden(key))
	u.Stored = catalog.DecodeRecord(l)
	given, named := n.records[key]
	anchored := l != nil && l.Spec.Parent.ID == p.anchor.ID
	if !named && (anchored || l != nil && l.Spec.Parent.Epoch == n.machine.Epoch) && n.bound.checkRecord(key, u.Stored) == nil {
		given = u.Stored // else it is removed, as is a service that only an earlier token of the agent covered
	}
	u.Record = withServerState(given, u.Stored)
	if fence.agentNode == nil {
		if u.Record == nil {
			return nil, problem.Invalid("records", "records: %q is missing: send the record of the node first", key)
		}
		if named {
			showDrain(u.Record, fence.readLease(core.Identity{NS: n.cfg.Namespace, ID: n.machine.ID}))
		}
		fence.agentNode, u.agentNode = u.Record, u.Record
		return u, u.planCommands()
	}
	ownRecord := u.Stored != nil && strings.EqualFold(u.Stored.OnNode, n.name)
	public := u.readLease(u.public())
	ownLease := catalog.IsMarked(public) && (ownRecord || public.Spec.Parent.ID == n.machine.ID)
	switch taken := u.Stored != nil && !ownRecord || public != nil && !ownLease; {
	case u.Record == nil && u.Stored == nil && ownLease: // a hold has outlasted the anchor
		u.endLease(u.public())
		return u, nil
	case u.Record == nil && !ownRecord, taken && !named:
		return u, nil
	case u.Record == nil:
		at := u.Stored.DeregisterAt()
		u.overdue = at > 0 && at <= u.now+uint64(overdueSlack.Milliseconds())
	case anchored && !named && (public == nil || public.Spec.Parent.Epoch != n.machine.Epoch):
		return u, nil // only the agent knows whether the service has survived
	case taken:
		return nil, problem.Invalid("records", "records: %q is the id of another lease or registration: end that one, or give the service another ID", u.public().ID)
	}
	return u, u.planCommands()
}

// showDrain puts a node into maintenance while the lease of its agent drains. The agent sends the
// node's record again when that lease changes.
func showDrain(node *catalog.Record, machine *lease.Lease) {
	if drains(machine) && node.FindCheck(catalog.NodeMaintenance) == nil {
		node.SetCheck(drainCheck(node.OnNode))
	}
}

func drainCheck(node string) catalog.Check {
	return nodeMaintenance("An operator drains the lease " + catalog.MachineID(node))
}

// withServerState returns a copy of an agent's record with what the servers have noted in the
// stored one. Both may be nil.
func withServerState(given, stored *catalog.Record) *catalog.Record {
	if given == nil {
		return nil
	}
	r := *given
	r.Checks = slices.Clone(r.Checks)
	if stored != nil {
		r.Drained, r.OutputDue = stored.Drained, stored.OutputDue
	}
	for i := range r.Checks {
		if old := stored.FindCheck(r.Checks[i].ID); old != nil {
			r.Checks[i].CriticalSince = old.CriticalSince
		}
	}
	return &r
}

// commitNodePlan commits as many updates as fit into one transaction.
func (s *Server) commitNodePlan(ctx context.Context, p *nodePlan) error {
	txn, size, count := p.fence.txn, 0, 0
	for ; count < len(p.updates) && len(txn.Then) < batchCommands && size < batchBytes; count++ {
		own := &p.updates[count].txn
		txn.If, txn.Then, size = append(txn.If, own.If...), append(txn.Then, own.Then...), size+registry.CommandSize(own)
	}
	result, err := s.node.Do(ctx, &txn, api.CommitOptions{})
	for _, u := range p.updates[:count] {
		u.audit(ctx, result.Code, err)
	}
	switch {
	case err != nil || result.Code == core.OK:
		return err
	case result.Code == core.OverQuota:
		return overQuota(p.fence.cfg.Namespace)
	}
	return errConflict
}

// eachLease calls f with the leases that match a query, and does not hold the lock of the replica.
func eachLease(node Node, q query.Query, f func(*lease.Lease)) {
	q.Limit = pageSize
	for page := (query.Page{More: true}); page.More; q.After = page.Next {
		node.View(func(r *registry.Replica, _ time.Duration) { page = r.Query().List(q) })
		for i := range page.Leases {
			f(&page.Leases[i])
		}
	}
}
