// Package node is one running rollcall node. It opens, connects and closes the parts:
// the replicated store, membership, gossip, the peer port and the API. A node that leads
// proposes commands itself; others forward them to the leader.
package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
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
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/internal/telemetry"
	"github.com/rollcall/rollcall/raftstore"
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
	intent   membership.Intent

	credentials config.Credentials
	audit       auditLog
	failing     failing.Tasks // every part reports its background tasks here

	reloadedRates   atomic.Pointer[api.Rates]        // replace cfg.Rates; nil before the first SetRates
	reloadedNotify  atomic.Pointer[[]receivers.Spec] // replace cfg.Notify; likewise
	reloadedOrigins atomic.Pointer[[]string]         // replace cfg.Security.AllowedOrigins; likewise

	// The parts, in the order in which they are opened.
	listener    net.Listener
	dir         *raftstore.Dir
	fence       *membership.Fence
	port        *peer.Port
	gossip      *gossip.Gossip
	hub         *watch.Hub
	addresses   *membership.AddressBook
	replication *replication
	store       *raftstore.Store
	members     *membership.Membership
	collector   *collector.Collector
	route       route
	incidents   *evaluator.Source
	evaluator   *evaluator.Leader
	receivers   *receivers.Group
	api         *api.Server
	http        *http.Server
	dns         *dns.Server    // nil unless it is configured
	consul      *consulPort    // likewise
	consulAPI   *consul.Server // nil if its settings are invalid
	backups     *backup.Scheduler

	copying chan struct{} // holds a token while the replica is copied for a backup

	leading    atomic.Uint64 // the term in which this node is Raft leader, else 0
	serving    atomic.Uint64 // the term in which it serves, as its judge too, else 0
	draining   atomic.Bool   // stopping: not ready any more
	raftStatus atomic.Pointer[raftStatus]
	link       atomic.Pointer[forwarder] // to the leader, while another leads

	refusing   atomic.Bool // this node leads, and too few voters have room on their disks
	leaderFull atomic.Bool // the leader says the same in its pulses
	aside      atomic.Bool // see lacksSpace
	disks      disks
	mailGate   mailGate
	caughtUp   atomic.Bool // the replica was once as new as the leader's
	// caughtUpNoted says that caughtUp is written to the data directory, or is being
	// written. Only the goroutine of runJudge uses it.
	caughtUpNoted bool
	hadCaughtUp   bool // before this start
	leaderReport  leaderReport

	contacts  contacts
	freshness freshness
	followers followers
	newLeader chan string // server id; the newest only
	serveDone chan serveDone

	ctx      context.Context // ends when the node stops; its cause says why
	cancel   context.CancelCauseFunc
	stopping <-chan struct{} // ctx.Done()
	workers  workerGroup     // short-lived goroutines; Run waits for them
}

// Open opens a node's files and ports. Nothing is served before Run.
func Open(cfg config.Config) (*Node, error) { return open(cfg, options{}) }

// options are what a node takes besides its settings.
type options struct {
	advertisedIP string // the address of Advertise, if OpenWhenResolved has looked it up

	// Only tests set these.
	calm            int                                   // factor for the periods of a node's background work, so that hours of virtual time take less work; 1
	beforeTick      func()                                // called before each tick of the expiry loop, which it may block
	faults          faults                                // planted bugs
	freeSpace       func() (free, size uint64, err error) // replaces what the file system says of the disk
	notifyTransport http.RoundTripper                     // replaces the network for receivers
}

func open(cfg config.Config, opts options) (_ *Node, err error) {
	intent := cfg.BootstrapIntent()
	if err := cfg.Prepare(); err != nil {
		return nil, err
	}
	opts.calm = cmp.Or(opts.calm, 1)
	if opts.beforeTick == nil {
		opts.beforeTick = func() {}
	}
	if cfg.Throwaway {
		opts.freeSpace = func() (free, size uint64, err error) { return 1 << 40, 1 << 40, nil }
	}
	n := &Node{
		cfg:       cfg,
		opts:      opts,
		intent:    intent,
		log:       cfg.Logger,
		metrics:   newMetrics(cfg.Registry),
		newLeader: make(chan string, 1),
		serveDone: make(chan serveDone),
		copying:   make(chan struct{}, 1),
	}
	n.metrics.services = telemetry.NewServices(n.View, n.readIncidents, cfg.ServiceMetrics)
	n.metrics.locks = telemetry.NewLocks(n.View, cfg.ServiceMetrics)
	if n.credentials, err = cfg.LoadCredentials(&n.failing); err != nil {
		return nil, fmt.Errorf("%w: %w", config.ErrInvalid, err)
	}
	n.ctx, n.cancel = context.WithCancelCause(context.Background())
	n.stopping = n.ctx.Done()
	defer func() {
		if err != nil {
			n.cancel(err)
			err = errors.Join(err, n.closeParts())
		}
	}()
	for _, openPart := range []func() error{
		n.openHTTP, n.openDir, n.openLogs, n.openFence, n.rememberSecured, n.openPeerPort, n.openGossip, n.openHub, n.openStore,
		n.openMembers, n.openIncidents, n.openReceivers, n.openAPI, n.openDNS, n.openConsul, n.openBackups,
	} {
		if err := openPart(); err != nil {
			return nil, err
		}
	}
	n.port.HandleStream(n.serveFollower) // last: followers of the previous run may connect at once
	return n, nil
}

func (n *Node) openHTTP() (err error) {
	if n.listener = n.cfg.HTTPListener; n.listener != nil {
		return nil
	}
	if n.listener, err = net.Listen("tcp", n.cfg.HTTPAddr); err != nil {
		return fmt.Errorf("listen for HTTP on %s: %w; stop the process that uses it, or choose another --http-addr", n.cfg.HTTPAddr, err)
	}
	return nil
}

func (n *Node) openDir() (err error) {
	if n.dir, err = raftstore.OpenDir(n.cfg.DataDir, n.cfg.NodeID); err != nil {
		return err
	}
	n.serverID = n.dir.Identity().ServerID()
	return nil
}

// openFence runs before the node contacts others, so that a fenced node in a restart loop does
// not disturb them.
func (n *Node) openFence() (err error) {
	n.fence, err = membership.OpenFence(n.dir, n.intent)
	return err
}

func (n *Node) openPeerPort() (err error) {
	n.port, err = peer.Open(peer.Config{
		Network:  n.cfg.Network,
		Addr:     n.cfg.RaftAddr,
		Keys:     n.credentials.Keys,
		Mode:     n.credentials.Mode,
		Identity: func() peer.Identity { return peer.Identity(n.dir.Identity()) },
		Rules: func() peer.Rules {
			return peer.Rules{Knows: registry.LatestRules, Follows: n.dir.Rules(), Holds: n.cfg.HoldRules, FixedLease: true}
		},
		Failing: &n.failing,
		Logger:  n.log.With("part", "peer"),
	})
	if err != nil {
		return fmt.Errorf("listen for peers on %s: %w; stop the process that uses it, or choose another --raft-addr", n.cfg.RaftAddr, err)
	}
	return nil
}

func (n *Node) openGossip() (err error) {
	if n.raftAddr, err = n.cfg.AdvertisedAddr(n.port.Addr()); err != nil {
		return err
	}
	httpAddr, err := n.cfg.AdvertisedAddr(n.HTTPAddr())
	if err != nil {
		return err
	}
	gossipHost, err := n.cfg.AdvertisedHost(n.cfg.GossipAddr)
	if err != nil {
		return err
	}
	role := "voter"
	if n.cfg.Edge {
		role = "edge"
	}
	id := n.dir.Identity()
	n.gossip, err = gossip.Open(gossip.Config{
		Bind:       n.cfg.GossipAddr,
		Advertise:  cmp.Or(n.opts.advertisedIP, gossipHost),
		Join:       n.cfg.Join,
		Calm:       n.opts.calm,
		Transport:  n.cfg.GossipTransport,
		Encryption: n.credentials.GossipEncryption(),
		Failing:    &n.failing,
		Logger:     n.log.With("part", "gossip"),
		Local: gossip.Local{
			Node: id.Node, Incarnation: id.Incarnation, ClusterID: id.ClusterID,
			HTTPAddr: httpAddr,
			RaftAddr: n.raftAddr,
			Role:     role, Version: n.cfg.Version, Expect: n.cfg.BootstrapExpect, Fresh: n.dir.Fresh(),
		},
	})
	if err != nil {
		return fmt.Errorf("gossip on %s: %w; stop the process that uses it, or choose another --gossip-addr", n.cfg.GossipAddr, err)
	}
	return nil
}

func (n *Node) openStore() (err error) {
	n.addresses = membership.NewAddressBook()
	transport := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		ServerAddressProvider: n.addresses,
		Stream:                n.port.RaftLayer(),
		MaxPool:               4,
		MaxRPCsInFlight:       16,
		Timeout:               5 * time.Second,
		Logger:                raftstore.Logger(n.log.With("part", "transport")),
	})
	n.replication = newReplication(transport, func(term uint64) bool { return n.leading.Load() == term }, n.electionTimeout())
	n.store, err = raftstore.Open(raftstore.Config{
		Dir:        n.dir,
		Transport:  reportingTransport{n.replication, &n.failing},
		Multiplier: n.cfg.TimeoutMultiplier,
		Logger:     n.log.With("part", "raft"),
		Registerer: n.cfg.Registry,
		Failing:    &n.failing,
		Protect:    n.cfg.Protection,
		Faults:     n.opts.faults.registry,
		FreeSpace:  n.opts.freeSpace,
		OnApply:    n.publishOutcome,
		OnRestore:  n.publishRestore,
		OnHung:     n.port.DropRaft,
		OnFatal:    n.stopWithError,

		SnapshotBytes: uint64(n.cfg.SnapshotBytes),
		Calm:          n.opts.calm,
		ElectAtOnce:   n.cfg.Throwaway,
	})
	if err != nil {
		return errors.Join(err, transport.Close())
	}
	if err := n.readCaughtUp(); err != nil {
		return err
	}
	n.collector = collector.New(collector.Config{Patience: quorumTimeout, MayLinger: n.joinsLongQueue})
	n.route.collector = n.collector
	return nil
}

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
		OnRefused:         n.stopWithError,
		Failing:           &n.failing,
		Logger:            n.log.With("part", "membership"),
	})
	return err
}

func (n *Node) openAPI() error {
	server, err := api.New(api.Config{
		Node:    n,
		Version: n.cfg.Version,
		Limits: api.Limits{
			MaxBody: n.cfg.MaxBody, MinTTL: n.cfg.MinTTL, MaxTTL: n.cfg.MaxTTL, DefaultTTL: n.cfg.DefaultTTL, MaxPingTTL: n.cfg.MaxPingTTL,
			MaxMessage: n.cfg.Mail.MaxMessage, Watches: n.cfg.MaxWatches, Sessions: n.cfg.MaxSessions,
			NamespaceWatches: n.cfg.Quotas.Watches, TenantShare: n.cfg.Quotas.TenantShare,
			OwnerLeases: n.cfg.Owners.Leases, OwnerSessions: n.cfg.Owners.Sessions, OwnerWatches: n.cfg.Owners.Watches,
		},
		AllowedHosts:   n.cfg.HostNames(),
		AllowedOrigins: n.cfg.Security.AllowedOrigins,
		Access:         n.accessConfig(),
		Rates:          n.cfg.Rates,
		Describe:       n.describeNode,
		Voters:         n.countMissingVoters,
		Settings:       n.describeSettings,
		RaiseRules:     n.raiseRules,
		Registry:       n.cfg.Registry,
		Failing:        &n.failing,
		Incidents:      n.incidents,
		Logger:         n.log.With("part", "api"),
	})
	if err != nil {
		return fmt.Errorf("prepare api: %w", err)
	}
	n.api, n.http = server, server.HTTPServer()
	n.listener = server.ListenerWith(n.listener, n.credentials.ListenerConfig())
	return n.registerGauges()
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
const unreachedPulses = 50

// cannotReachLeader tells membership that a server answers Raft but has no stream to this leader:
// it cannot connect.
func (n *Node) cannotReachLeader(server string) bool {
	return n.leading.Load() != 0 && server != n.serverID &&
		n.contacts.isSilent(server, unreachedPulses) && n.replication.answersHeartbeats(raft.ServerID(server))
}

func (n *Node) electionTimeout() time.Duration {
	return raftstore.ElectionTimeout(n.cfg.TimeoutMultiplier)
}

// contactOf tells membership when a server last answered, how far it had applied the log,
// and the state of its disk.
func (n *Node) contactOf(server string) (membership.Contact, bool) {
	if server == n.serverID {
		return membership.Contact{Applied: n.store.Applied(), Disk: n.ownDisk()}, true
	}
	got, ok := n.contacts.lastContact(server)
	report := n.disks.lastReport(server)
	aside := !n.isVoter(server) && n.lacksSpace(report.Paused, report.Space)
	return membership.Contact{Age: time.Since(got.sent), Applied: got.applied, Disk: n.diskOf(server), Aside: aside}, ok
}

// ID returns the node's id, which is its name in the cluster.
func (n *Node) ID() string { return n.cfg.NodeID }

// HTTPAddr returns the address at which the API listens.
func (n *Node) HTTPAddr() string { return n.listener.Addr().String() }

// GossipAddr returns the address that other nodes may join.
func (n *Node) GossipAddr() string { return n.gossip.Addr() }

// Ready waits until the node would answer /readyz with 200.
func (n *Node) Ready(ctx context.Context) error {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		err := n.Status().Ready
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("not ready: %w", err)
		case <-n.stopping:
			return context.Cause(n.ctx)
		case <-tick.C:
		}
	}
}

// Run serves until ctx ends, then stops gracefully: readiness off, leadership
// transferred, gossip left, requests finished, log closed. It returns an error
// when the node could not go on.
func (n *Node) Run(ctx context.Context) error {
	var parts sync.WaitGroup
	parts.Go(func() { n.runJudge(n.ctx) })
	parts.Go(func() { n.sendPulses(n.ctx) })
	parts.Go(func() { n.followLeaders(n.ctx) })
	parts.Go(func() { n.collector.Run(n.ctx) })
	parts.Go(func() { n.members.Run(n.ctx) })
	parts.Go(func() { n.hub.Run(n.ctx) })
	parts.Go(func() { n.backups.Run(n.ctx) })
	parts.Go(func() { n.evaluator.Run(n.ctx) })
	parts.Go(func() { n.receivers.Run(n.ctx) })
	parts.Go(func() { n.metrics.services.Run(n.ctx) })
	parts.Go(func() { n.metrics.locks.Run(n.ctx) })
	parts.Go(func() { n.watchLogs(n.ctx) })
	parts.Go(n.serveHTTP)
	parts.Go(n.serveDNS)
	parts.Go(n.serveConsul)
	select {
	case <-ctx.Done():
		n.stopGracefully()
	case <-n.stopping:
		if errors.Is(context.Cause(n.ctx), membership.ErrRemoved) {
			n.stopGracefully() // the request that removed it may wait for its answer here
		}
	}
	n.cancel(errStopped)
	closed := n.closeAndWait(&parts)
	n.audit.queue.Flush(auditFileTimeout)
	if cause := context.Cause(n.ctx); !errors.Is(cause, errStopped) {
		return errors.Join(cause, closed)
	}
	return closed
}

func (n *Node) serveHTTP() {
	if err := n.http.Serve(n.listener); !errors.Is(err, http.ErrServerClosed) {
		n.stopWithError(fmt.Errorf("serve HTTP: %w", err))
	}
}

// stopWithError stops the node because of an error after which it cannot go on safely.
func (n *Node) stopWithError(err error) {
	n.log.Error("this node stops", "error", err)
	n.cancel(err)
}

// workerGroup runs short-lived goroutines that the node waits for. Unlike a WaitGroup it
// may be used during and after Wait: then Go starts nothing. The zero value is ready.
type workerGroup struct {
	mu     sync.Mutex // guards over, and the group's growth against its wait
	over   bool
	active sync.WaitGroup
}

// Go runs f in a goroutine, or returns false after Wait was called.
func (h *workerGroup) Go(f func()) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.over {
		return false
	}
	h.active.Go(f)
	return true
}

// Wait prevents further goroutines and waits for those that run.
func (h *workerGroup) Wait() {
	h.mu.Lock()
	h.over = true
	h.mu.Unlock()
	h.active.Wait()
}
