// Package node is one running rollcall node. It opens, connects and closes the parts: the replicated
// store, membership, gossip, the peer port, the API, and the packages in this folder. A node that
// leads proposes commands itself; others forward them to the leader.
package node

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/consul"
	"github.com/rollcall/rollcall/api/dns"
	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/backup"
	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/internal/incident/evaluator"
	"github.com/rollcall/rollcall/internal/incident/receivers"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/membership"
	"github.com/rollcall/rollcall/internal/node/audit"
	"github.com/rollcall/rollcall/internal/node/backups"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/node/forward"
	"github.com/rollcall/rollcall/internal/node/leader"
	"github.com/rollcall/rollcall/internal/node/lifecycle"
	"github.com/rollcall/rollcall/internal/node/pulse"
	"github.com/rollcall/rollcall/internal/node/space"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/internal/status"
	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/raftstore/datadir"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/watch"
)

// Node is one node of a cluster.
type Node struct {
	cfg      config.Config
	opts     options
	log      *slog.Logger
	metrics  *metrics
	serverID string
	raftAddr string // advertised
	httpAddr string // advertised
	intent   membership.Intent

	credentials config.Credentials
	audit       *audit.Log
	failing     failing.Tasks      // every part reports its background tasks here
	lifecycle   *lifecycle.Tracker // tells log which warnings are expected

	reloadedRates   atomic.Pointer[api.Rates]        // replace cfg.Rates; nil before the first SetRates
	reloadedNotify  atomic.Pointer[[]receivers.Spec] // replace cfg.Notify; likewise
	reloadedOrigins atomic.Pointer[[]string]         // replace cfg.Security.AllowedOrigins; likewise

	// The parts, in the order in which they are opened.
	listener    net.Listener
	dir         *datadir.Dir
	fence       *membership.Fence
	port        *peer.Port
	gossip      *gossip.Gossip
	hub         *watch.Hub
	addresses   *membership.AddressBook
	replication *replication
	store       *raftstore.Store
	collector   *collector.Collector
	route       *forward.Route
	space       *space.Tracker
	pulses      *pulse.Monitor
	uplink      *forward.Uplink
	leader      *leader.Loop
	activity    *leader.Activity
	members     *membership.Membership
	incidents   *evaluator.Source
	things      *status.Follower
	evaluator   *evaluator.Leader
	receivers   *receivers.Group
	api         *api.Server
	http        *http.Server
	dns         *dns.Server    // nil unless it is configured
	consul      *consulPort    // likewise
	consulAPI   *consul.Server // nil if its settings are invalid
	backups     *backups.Manager
	scheduler   *backup.Scheduler

	terms        leader.Terms
	followers    forward.Followers
	draining     atomic.Bool // stopping: not ready any more
	raftStatus   latestStatus
	caughtUp     caughtUp
	leaderReport leaderReport
	rulesReport  rulesReport

	ctx      context.Context // ends when the node stops; its cause says why
	cancel   context.CancelCauseFunc
	stopping <-chan struct{} // ctx.Done()
	workers  workerGroup     // short-lived goroutines; Run waits for them
}

// options are what a node takes besides its settings.
type options struct {
	advertisedIP string // the address of Advertise, if OpenWhenResolved has looked it up

	// Only tests set these.
	minRules        uint32                                // replaces core.MinServingRules, so that there is a lower level to hold
	calm            int                                   // factor for the periods of a node's background work, so that hours of virtual time take less work; 1
	beforeTick      func()                                // called before each tick of the expiry loop, which it may block
	freeSpace       func() (free, size uint64, err error) // replaces what the file system says of the disk
	heap            func() space.Heap                     // nil: that of this process
	notifyTransport http.RoundTripper                     // replaces the network for receivers
}

func (n *Node) electionTimeout() time.Duration {
	return raftstore.ElectionTimeout(n.cfg.TimeoutMultiplier)
}

// ID returns the node's id, which is its name in the cluster.
func (n *Node) ID() string { return n.cfg.NodeID }

// HTTPAddr returns the address at which the API listens.
func (n *Node) HTTPAddr() string { return n.listener.Addr().String() }

// GossipAddr returns the address that other nodes may join.
func (n *Node) GossipAddr() string { return n.gossip.Addr() }

// stopWithError stops the node because of an error after which it cannot go on safely.
func (n *Node) stopWithError(err error) {
	n.log.Error("this node stops", "error", err)
	n.cancel(err)
}

// View calls f with this node's replica, under a read lock. f must not keep r.
func (n *Node) View(f func(r *registry.Replica, mono time.Duration)) { n.store.View(f) }

// readReplica returns what get reads from the replica under the read lock.
func readReplica[T any](n *Node, get func(*registry.Replica) T) (value T) {
	n.store.View(func(r *registry.Replica, _ time.Duration) { value = get(r) })
	return value
}

// isFounded tells whether this replica belongs to a cluster that has served before.
func (n *Node) isFounded() bool { return readReplica(n, (*registry.Replica).ClusterID) != "" }
