package consul

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// errConflict says that a lease changed after an update had read it.
var errConflict = errors.New("other requests keep changing this registration: try again")

const (
	maxBackoff     = 20 * time.Millisecond // the longest pause between two attempts of an update
	maxUpdateBytes = 4 << 20

	// lastingTTL is the TTL of leases that no client renews. The upkeep renews them.
	lastingTTL = 40 * 24 * time.Hour
)

// update is one attempt to change a record. Every lease that it reads becomes a condition of
// its transaction.
type update struct {
	cfg *Config
	key string
	now uint64 // cluster time
	catalog.Edit
	// overdue says that the record is removed because a check was critical for too long.
	overdue bool
	// parent is the lease of the agent with which the leases of the record end, or zero.
	parent lease.Parent
	// anchor replaces parent for the record itself, unless it is zero; see deadnodes.go.
	anchor lease.Parent
	// agentNode is the record of the node as it shall be, if its agent asks for the update.
	agentNode *catalog.Record
	// plannedNode is the record of the node as it shall be, if the same transaction changes it.
	plannedNode *catalog.Record
	// recordSize is the size of the planned record in bytes.
	recordSize int

	read     map[core.Identity]*lease.Lease
	txn      registry.Txn
	renewals []*lease.Lease
}

// updateRecord lets change edit a record, and commits it with its leases. It calls change again
// after a conflict. The replica must have caught up with the leader since the request began.
func (s *Server) updateRecord(ctx context.Context, key string, change func(*update) error) error {
	return s.updateRecords(ctx, func() ([]*update, error) {
		u := s.beginUpdate(key)
		return []*update{u}, change(u)
	})
}

// updateRecords is updateRecord for several records, which change in one transaction or not at all.
func (s *Server) updateRecords(ctx context.Context, prepare func() ([]*update, error)) error {
	for {
		updates, err := prepare()
		for i := 0; err == nil && i < len(updates); i++ {
			err = updates[i].planCommands()
		}
		if err == nil {
			err = s.commitUpdate(ctx, updates...)
		}
		if !errors.Is(err, errConflict) || !backoff.Sleep(ctx, rand.N(maxBackoff)) {
			return err
		}
	}
}

// beginUpdate reads a record, and applies to it what has happened to its leases.
func (s *Server) beginUpdate(key string) *update { return s.beginUpdateIn(&s.cfg, key) }

// beginUpdateIn is beginUpdate in the namespace of cfg.
func (s *Server) beginUpdateIn(cfg *Config, key string) *update {
	u := &update{cfg: cfg, key: key, read: make(map[core.Identity]*lease.Lease)}
	s.node.View(func(r *registry.Replica, mono time.Duration) { u.now = r.ClusterNow(mono) })
	l := u.readLease(u.hidden(key))
	u.Stored, u.Record = catalog.DecodeRecord(l), catalog.DecodeRecord(l)
	r := u.Record
	if r == nil {
		return u
	}
	u.parent = l.Spec.Parent
	for i := range r.Checks {
		if c := &r.Checks[i]; c.HasTimer() && u.readLease(u.timerOf(r, c.ID)) == nil {
			c.Expire()
		}
	}
	if r.Service != nil && (r.IsDisplaced(u.readLease(u.public())) || u.hasLostNode()) {
		u.Record = nil
	}
	s.outputs.restore(u, false)
	return u
}

func (u *update) hidden(id string) core.Identity {
	return core.Identity{NS: u.cfg.recordNS(), ID: id}
}

// public names the lease of the service.
func (u *update) public() core.Identity {
	return core.Identity{NS: u.cfg.Namespace, ID: catalog.IDOfKey(u.key)}
}

func (u *update) timerOf(r *catalog.Record, checkID string) core.Identity {
	if r.MainCheck().ID == checkID {
		return u.public()
	}
	return u.hidden(catalog.TimerID(u.key, checkID))
}

// readLease returns a live lease or nil, and the same on every call.
func (u *update) readLease(id core.Identity) *lease.Lease {
	l, known := u.read[id]
	if known {
		return l
	}
	u.cfg.Node.View(func(r *registry.Replica, _ time.Duration) {
		found, alive := r.Leases().Get(id.NS, id.ID)
		if alive {
			l = &found
		}
		u.txn.If = append(u.txn.If, registry.Condition{NS: id.NS, ID: id.ID, Revision: found.Revision})
	})
	u.read[id] = l
	return l
}

// readEnd returns the latest end record of an id, or the zero value.
func (u *update) readEnd(id core.Identity) (end lease.EndRecord) {
	u.cfg.Node.View(func(r *registry.Replica, _ time.Duration) { end, _ = r.History().EndRecord(id.NS, id.ID) })
	return end
}

// readNode returns the record of the service's node, or nil for the shared node.
func (u *update) readNode() *catalog.Record {
	if u.Record.OnNode == "" || u.agentNode != nil {
		return u.agentNode
	}
	if u.plannedNode != nil {
		return u.plannedNode
	}
	return catalog.DecodeRecord(u.readLease(u.hidden(catalog.NodeKey(u.Record.OnNode))))
}

// planCommands finds the commands and renewals that make the leases agree with the record.
func (u *update) planCommands() error {
	if err := u.checkOwner(); err != nil {
		return err
	}
	if strings.HasPrefix(u.key, catalog.ServicePrefix) {
		u.planServiceLease()
	}
	u.planTimers()
	if u.Record == nil {
		u.endLease(u.hidden(u.key))
		return nil
	}
	return u.planRecord()
}

func (u *update) planServiceLease() {
	r, l := u.Record, u.readLease(u.public())
	var kept bool
	u.cfg.Node.View(func(r *registry.Replica, _ time.Duration) {
		kept = r.Tables().KeepsDrain(u.cfg.Namespace, u.public().ID)
	})
	restarted := r != nil && u.Stored != nil && u.Stored.Run != 0 && r.Run != u.Stored.Run
	main, byOperator := r.MainCheck(), kept || !restarted && u.isDrainedByOperator(l)
	if r != nil {
		r.OperatorDrain = byOperator
	}
	if r != nil && l == nil && (u.Stored == nil || u.Stored.Failure == "") {
		r.Failure = "" // only a lease can fail, so this round grants one, and the next round of UpdateNode ends it
	}
	if r == nil || main.Expired || r.Failure != "" {
		if u.Stored != nil && catalog.IsMarked(l) {
			u.endLease(u.public())
		}
		return
	}
	node, host := u.readNode(), r.Host
	if node != nil {
		host = node.Node.Address
	}
	if r.IsWatched() { // it does not run there, so the checks and the maintenance of the machine say nothing of it
		node = nil
	}
	r.Drained = r.IsCritical() || node.IsCritical()
	g := u.newGrant(u.public(), r.Service.LeaseSpec(host), main.TTL)
	if r.OperatorDrain {
		g.Spec.Meta = catalog.WithDrainMark(g.Spec.Meta, kept)
	}
	g.Draining, g.Spec.Check = byOperator || r.Drained, u.leaseCheck(l, node)
	renamed := catalog.IsRetired(l) && l.Spec.Service != g.Spec.Service // its old service must see it leave
	if (restarted || renamed) && catalog.IsMarked(l) {
		u.endLease(u.public())
	}
	if restarted || !catalog.IsMarked(l) || main.ID != u.Stored.MainCheck().ID {
		u.txn.Then = append(u.txn.Then, g)
		return
	}
	u.ensureLease(g, slices.Contains(u.Restart, main.ID))
}

// isDrainedByOperator tells whether an operator drains the service, whose lease is l or nil. The
// end record knows of a drain that came too late for the record, or that ended with an agent's lease.
func (u *update) isDrainedByOperator(l *lease.Lease) bool {
	if l == nil {
		end := u.readEnd(u.public())
		if spec, known := end.Spec(); known && (u.Stored != nil || end.WithParent) {
			isLaterRun := u.Record != nil && time.Unix(0, u.Record.Run).UnixMilli() > end.At // of a container with the same name
			return catalog.HasDrainMark(spec.Meta) && !isLaterRun
		}
	}
	return u.Stored != nil && u.Stored.IsDrainedByOperator(l)
}

// planTimers grants and ends the timers of all checks but the main one.
func (u *update) planTimers() {
	wanted := u.Record.HiddenTimers()
	for _, c := range wanted {
		g := u.newGrant(u.timerOf(u.Record, c.ID), lease.Spec{Address: u.key}, c.TTL)
		u.ensureLease(g, slices.Contains(u.Restart, c.ID))
	}
	for _, old := range u.Stored.HiddenTimers() {
		if !slices.ContainsFunc(wanted, func(c catalog.Check) bool { return c.ID == old.ID }) {
			u.endLease(u.timerOf(u.Stored, old.ID))
		}
	}
}

func (u *update) planRecord() error {
	r := u.Record
	var spec lease.Spec
	for i := range r.Checks {
		c := &r.Checks[i]
		spec.Tags = append(spec.Tags, catalog.CheckTag(r.OnNode, c.ID))
		if c.Status == catalog.Critical && c.DeregisterAfter > 0 {
			c.CriticalSince = cmp.Or(c.CriticalSince, u.now, 1)
		} else {
			c.CriticalSince = 0
		}
	}
	if r.Node != nil && r.OnNode != strings.ToLower(r.OnNode) {
		spec.Tags = append(spec.Tags, catalog.NodeTag(r.OnNode))
	}
	data, err := json.Marshal(r)
	if err != nil {
		return fmt.Errorf("encode a registration: %w", err)
	}
	spec.Address, u.recordSize = string(data), len(data)
	if u.parent.Epoch != 0 {
		spec.Service = tiedService
	}
	g := u.newGrant(u.hidden(u.key), spec, r.Session.Lifetime())
	if u.anchor.Epoch != 0 {
		g.Spec.Parent, g.Spec.Service = u.anchor, registry.AnchoredService
	}
	u.ensureLease(g, false)
	return nil
}

// newGrant returns a grant. A ttl of 0 stands for the TTL of the parent, or else for lastingTTL.
func (u *update) newGrant(id core.Identity, spec lease.Spec, ttl time.Duration) *registry.Grant {
	if spec.Parent = u.parent; !spec.IsChild() {
		ttl = cmp.Or(ttl, lastingTTL)
	}
	return &registry.Grant{NS: id.NS, ID: id.ID, Spec: spec, TTL: uint32(ttl.Milliseconds())}
}

// ensureLease makes a lease what g would grant, and keeps its epoch if a patch is enough.
func (u *update) ensureLease(g *registry.Grant, renew bool) {
	l, to := u.readLease(core.Identity{NS: g.NS, ID: g.ID}), &g.Spec
	if l == nil || g.TTL != 0 && l.TTL != g.TTL || l.Spec.Service != to.Service || l.Spec.Parent.Epoch != to.Parent.Epoch {
		u.txn.Then = append(u.txn.Then, g)
		return
	}
	if renew {
		u.renewals = append(u.renewals, l)
	}
	if is := &l.Spec; drains(l) == g.Draining && is.Address == to.Address && is.Port == to.Port &&
		slices.Equal(is.Tags, to.Tags) && slices.Equal(is.Meta, to.Meta) && is.Check == to.Check {
		return
	}
	state := lease.Alive
	if g.Draining {
		state = lease.Draining
	}
	patch := &registry.Patch{
		NS: l.NS, ID: l.ID, Epoch: l.Epoch, State: &state, Address: &to.Address, Port: &to.Port, Tags: &to.Tags, Meta: &to.Meta,
	}
	if hasHost(&l.Spec) && !hasHost(to) { // the lease mirrors the service, but a patch would keep the host
		patch.Merge = &lease.MetaMerge{Remove: []string{hostname.MetaKey}}
	}
	if l.Spec.Check != to.Check {
		patch.Check = &to.Check
	}
	u.txn.Then = append(u.txn.Then, patch)
}

func hasHost(spec *lease.Spec) bool {
	return slices.ContainsFunc(spec.Meta, func(p lease.Pair) bool { return p.Key == hostname.MetaKey })
}

func (u *update) endLease(id core.Identity) {
	l := u.readLease(id)
	if l == nil {
		return
	}
	leave := &registry.Leave{NS: l.NS, ID: l.ID, Epoch: l.Epoch}
	if u.overdue && l.Spec.Check.Critical {
		leave.Failed, leave.Reason = true, "deregistered, because its check was critical for too long"
	} else if u.Record != nil && u.Record.Failure != "" {
		leave.Failed, leave.Reason = true, u.Record.Failure
	}
	u.txn.Then = append(u.txn.Then, leave)
}

// commitUpdate sends the renewals first, because an overloaded node takes them longest.
func (s *Server) commitUpdate(ctx context.Context, updates ...*update) error {
	bound := s.cfg.configFor(ctx).bindingOf(ctx)
	for _, u := range updates {
		if err := bound.checkUpdate(u); err != nil {
			return err
		}
	}
	var txn registry.Txn
	for _, u := range updates {
		for _, l := range u.renewals {
			if err := s.renewLease(l); err != nil {
				return err
			}
		}
		txn.If, txn.Then = append(txn.If, u.txn.If...), append(txn.Then, u.txn.Then...)
	}
	switch {
	case len(txn.Then) == 0:
		return nil
	case registry.CommandSize(&txn) > maxUpdateBytes:
		return badRequest("Registration too large: it changes more than %d MiB of records: send the checks of fewer services", maxUpdateBytes>>20)
	}
	result, err := s.node.Do(ctx, &txn, api.CommitOptions{})
	for _, u := range updates {
		u.audit(ctx, result.Code, err)
	}
	switch {
	case err != nil || result.Code == core.OK:
		return err
	case result.Code == core.OverQuota:
		return refuse(http.StatusTooManyRequests, "Namespace %q has reached its quota of leases: deregister something, or raise the quota", s.cfg.Namespace)
	}
	return errConflict
}

// renewLease renews a lease that was read after the request began. If its next seq is used
// already, another renewal was committed since, which extends the lease just as well.
func (s *Server) renewLease(l *lease.Lease) error {
	result := new(api.RenewalWaiter).RenewAndWait(s.node, api.Renewal{NS: l.NS, ID: l.ID, Epoch: l.Epoch, Seq: l.Seq + 1})
	if result.Err != nil {
		return result.Err
	}

	if result.Accepted() || result.Beats[0].Code == core.StaleSequence {
		return nil
	}
	return errConflict
}

// putRecord is updateRecord for changes that add something, which have to keep the limits. A
// change of status is never refused for its size.
func (s *Server) putRecord(ctx context.Context, key string, change func(*update) error) error {
	return s.updateRecord(ctx, key, func(u *update) error {
		if err := change(u); err != nil {
			return err
		}
		return s.checkLimits(u)
	})
}

// checkLimits refuses an update that adds too much.
func (s *Server) checkLimits(u *update) error {
	r := u.Record
	after, err := json.Marshal(r)
	if err != nil {
		return fmt.Errorf("encode a registration: %w", err)
	}
	if len(after) > catalog.MaxRecordBytes || len(r.Checks) > catalog.MaxChecks {
		return badRequest("Registration too large: want at most %d bytes and %d checks", catalog.MaxRecordBytes, catalog.MaxChecks)
	}
	if old := u.readLease(u.hidden(u.key)); (old == nil || len(after) > len(old.Spec.Address)) && s.mirror.isFull() {
		return refuse(http.StatusTooManyRequests, "The limit of %d registrations or %d MiB is reached: deregister some", catalog.MaxRecords, catalog.MaxTotalBytes>>20)
	}
	for i := 0; r.OnNode == "" && i < len(r.Checks); i++ {
		id := r.Checks[i].ID
		if other := s.findCheckKey("", id); other != "" && other != u.key && u.Stored.FindCheck(id) == nil {
			return badRequest("Check ID %q belongs to %s: all clients share one node, so choose a unique ID", id, other)
		}
	}
	return nil
}

// removeRecord removes a record with its leases, and tells whether there was one.
func (s *Server) removeRecord(ctx context.Context, key string) (found bool, err error) {
	err = s.updateRecord(ctx, key, func(u *update) error {
		found = found || u.Record != nil
		u.Record = nil
		return nil
	})
	return found, err
}

// findCheckKey returns the key of the record that has a check, or "".
func (s *Server) findCheckKey(onNode, id string) (key string) {
	s.node.View(func(r *registry.Replica, _ time.Duration) {
		for _, l := range r.Query().List(query.Query{NS: s.cfg.recordNS(), Tags: []string{catalog.CheckTag(onNode, id)}, Limit: 1}).Leases {
			key = l.ID
		}
	})
	return key
}

func drains(l *lease.Lease) bool { return catalog.Drains(l) }
