package node

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
	"github.com/rollcall/rollcall/internal/membership"
	"github.com/rollcall/rollcall/internal/node/pulse"
	"github.com/rollcall/rollcall/registry"
)

func (n *Node) openMembers() (err error) {
	n.members, err = membership.New(membership.Config{
		Store:             n.store,
		Dir:               n.dir,
		Gossip:            n.gossip,
		Peers:             n.port,
		Fence:             n.fence,
		Book:              n.addresses,
		RaftAddr:          n.raftAddr,
		Expect:            n.cfg.BootstrapExpect,
		Edge:              n.cfg.Edge,
		Settle:            n.settleTime(),
		Interval:          membershipEvery * time.Duration(n.opts.calm),
		MaxVoters:         n.cfg.MaxVoters,
		DeadNodeAfter:     n.cfg.DeadNodeAfter,
		GrowAfter:         n.cfg.GrowAfter,
		Removals:          removalLog{n},
		Contact:           n.contactOf,
		CannotReachLeader: n.cannotReachLeader,
		Ready:             func() bool { return n.Status().Ready == nil },
		OnRefused:         n.stopWithError,
		Failing:           &n.failing,
		Logger:            n.log.With("part", "membership"),
	})
	return err
}

// membershipEvery is how often a leader compares the members with the nodes that are there.
const membershipEvery = 500 * time.Millisecond

// settleTime is how long a node looks for a cluster to join before it founds one.
func (n *Node) settleTime() time.Duration {
	if len(n.cfg.Join) == 0 {
		return 0
	}
	return 3 * time.Second
}

// unreachedPulses is how many pulses in a row a voter that answers Raft may leave
// unanswered: those of 2.5 s.
const unreachedPulses = uint64(2500 * time.Millisecond / pulse.Every)

// cannotReachLeader tells membership that a server answers Raft but has no stream to this leader:
// it cannot connect.
func (n *Node) cannotReachLeader(server string) bool {
	return n.terms.Leading() != 0 && server != n.serverID &&
		n.pulses.IsSilent(server, unreachedPulses) && n.replication.responds(raft.ServerID(server))
}

// contactOf tells membership when a server last answered, how far it had applied the log,
// and the state of its disk.
func (n *Node) contactOf(server string) (membership.Contact, bool) {
	if server == n.serverID {
		return membership.Contact{Applied: n.store.Applied(), Disk: n.space.OwnDisk()}, true
	}
	got, ok := n.pulses.Contact(server)
	return membership.Contact{Age: time.Since(got.Sent), Applied: got.Applied, Disk: n.space.Disk(server), Aside: n.space.MustStepAside(server)}, ok
}

// removalLog keeps the servers that the operator has removed in the replica.
type removalLog struct{ node *Node }

// Removed implements membership.RemovalLog. A leader has applied the entries of its
// predecessors when it serves, and a cluster that has never served has none.
func (l removalLog) Removed() (ids []string, current bool) {
	current = l.node.terms.Serving() != 0 || !l.node.isFounded()
	removed := readReplica(l.node, func(r *registry.Replica) []string { return r.Policy().RemovedServers() })
	return removed, current
}

// Record implements membership.RemovalLog.
func (l removalLog) Record(ctx context.Context, id string) error {
	_, err := l.node.commit(ctx, &registry.RecordRemoval{Server: id})
	return err
}
