package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/backup"
	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/evaluator"
	"github.com/rollcall/rollcall/internal/lib/demote"
	"github.com/rollcall/rollcall/internal/lib/disk"
	"github.com/rollcall/rollcall/internal/membership"
	"github.com/rollcall/rollcall/internal/node/backups"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/node/forward"
	"github.com/rollcall/rollcall/internal/node/leader"
	"github.com/rollcall/rollcall/internal/node/lifecycle"
	"github.com/rollcall/rollcall/internal/node/pulse"
	"github.com/rollcall/rollcall/internal/node/space"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/internal/status"
	"github.com/rollcall/rollcall/internal/telemetry"
	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/raftstore/datadir"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/watch"
)

// Open opens a node's files and ports. Nothing is served before Run.
func Open(cfg config.Config) (*Node, error) { return open(cfg, options{}) }

func open(cfg config.Config, opts options) (_ *Node, err error) {
	intent := cfg.BootstrapIntent()
	if err := cfg.Prepare(); err != nil {
		return nil, err
	}
	opts.calm = cmp.Or(opts.calm, 1)
	opts.minRules = cmp.Or(opts.minRules, core.MinServingRules)
	if opts.beforeTick == nil {
		opts.beforeTick = func() {}
	}
	if opts.heap == nil {
		opts.heap = space.ReadHeap
	}
	if cfg.Throwaway {
		opts.freeSpace = func() (free, size uint64, err error) { return 1 << 40, 1 << 40, nil }
	}
	tracker := lifecycle.New()
	n := &Node{
		cfg:     cfg,
		opts:    opts,
		intent:  intent,
		log:     demote.New(cfg.Logger, tracker.Explain),
		metrics: newMetrics(cfg.Registry),

		lifecycle: tracker,
		activity:  leader.NewActivity(),
	}
	n.things = status.NewFollower(n.View, n.readIncidents)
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
		n.openForwarding, n.openLeader, n.openMembers, n.openIncidents, n.openReceivers, n.openAPI, n.openDNS, n.openConsul, n.openBackups,
	} {
		if err := openPart(); err != nil {
			return nil, err
		}
	}
	n.port.HandleCall(askTokenUses, func(context.Context, peer.Identity, []byte) (any, error) { return n.api.TokenUses(), nil })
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
	if n.dir, err = datadir.Open(n.cfg.DataDir, n.cfg.NodeID); err != nil {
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
			return peer.Rules{Knows: core.LatestRules, Follows: n.dir.Rules(), Holds: n.cfg.HoldRules, FixedLease: true}
		},
		MinRules: n.opts.minRules,
		Failing:  &n.failing,
		Logger:   n.log.With("part", "peer"),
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
	if n.httpAddr, err = n.cfg.AdvertisedAddr(n.HTTPAddr()); err != nil {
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
			HTTPAddr: n.httpAddr,
			RaftAddr: n.raftAddr,
			Role:     role, Version: n.cfg.Version, Expect: n.cfg.BootstrapExpect, Fresh: n.dir.Fresh(),
		},
	})
	if err != nil {
		return fmt.Errorf("gossip on %s: %w; stop the process that uses it, or choose another --gossip-addr", n.cfg.GossipAddr, err)
	}
	n.lifecycle.Attach(lifecycle.Cluster{Members: n.gossip.Members, Voters: n.raftStatus.voters})
	return nil
}

// openHub opens the hub, which reads from the store after Run only.
func (n *Node) openHub() (err error) {
	c := api.HubLimits(n.cfg.MaxWatches, n.cfg.MaxSessions)
	c.RingBytes = n.cfg.Memory.Buffer(watch.DefaultRingBytes)
	c.Encode, c.Log, c.Sift, c.Revision = api.EncodeEvent, n.eventsAfter, n.siftEvents, n.currentRevision
	if n.hub, err = watch.New(c); err != nil {
		return fmt.Errorf("prepare watches: %w", err)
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
	n.replication = newReplication(transport, func(term uint64) bool { return n.terms.Leading() == term }, n.electionTimeout())
	n.store, err = raftstore.Open(raftstore.Config{
		Dir:        n.dir,
		Transport:  reportingTransport{n.replication, &n.failing, n.lifecycle},
		Multiplier: n.cfg.TimeoutMultiplier,
		Logger:     n.log.With("part", "raft"),
		Registerer: n.cfg.Registry,
		Failing:    &n.failing,
		Protect:    n.cfg.Protection,
		FreeSpace:  n.opts.freeSpace,
		OnApply:    n.publishOutcome,
		OnRestore:  n.publishRestore,
		OnLeader:   n.activity.Note,
		OnAccepted: n.replication.noteResponse,
		OnHung:     n.port.DropRaft,
		OnFatal:    n.stopWithError,

		SnapshotBytes: uint64(n.cfg.SnapshotBytes),
		Memory:        n.cfg.Memory,
		Calm:          n.opts.calm,
		ElectAtOnce:   n.cfg.Throwaway,
	})
	if err != nil {
		return errors.Join(err, transport.Close())
	}
	return n.caughtUp.load(n.store)
}

// openForwarding opens the collector, the link to the leader, and the pulses and disk reports that
// travel over it.
func (n *Node) openForwarding() error {
	limits := n.cfg.APILimits()
	n.collector = collector.New(collector.Config{
		Timeout: quorumTimeout, MayLinger: n.joinsLongQueue, MayDefer: n.isCrowdAck, Refusal: n.refuseWhileFrozen,
		MaxCommandBytes: int(limits.WriteBytes()), Memory: n.cfg.Memory,
	})
	n.route = forward.NewRoute(n.collector)
	n.space = space.New(space.Config{
		ServerID: n.serverID,
		Store:    n.store,
		Memory:   n.cfg.Memory,
		Heap:     n.opts.heap,
		Voters:   n.raftStatus.voters,
		Calm:     n.opts.calm,
		Failing:  &n.failing,
		Logger:   n.log,
	})
	n.pulses = pulse.New(pulse.Config{
		ServerID:   n.serverID,
		Interval:   min(pulse.Every*time.Duration(n.opts.calm), forward.LeaderSilence/4),
		Store:      n.store,
		Terms:      &n.terms,
		Space:      n.space,
		Voters:     n.raftStatus.voters,
		LastEntry:  func() uint64 { return readReplica(n, (*registry.Replica).Index) },
		LastCheck:  n.lastCheck,
		Send:       n.followers.SendPulse,
		OnDiverged: n.stopDiverged,
		Logger:     n.log,
	})
	n.uplink = forward.NewUplink(forward.UplinkConfig{
		ServerID:   n.serverID,
		Route:      n.route,
		Dial:       n.dialLeader,
		MayForward: n.mayForwardTo,
		OnPulse:    n.pulses.Handle,
		OnLink:     func(ctx context.Context, link *forward.Link) { n.space.Report(ctx, link) },
		OnUnlink:   func() { n.space.SetLeaderRefuses(false) },
		Go:         n.workers.Go,
		Calm:       n.opts.calm,
		Logger:     n.log,
	})
	return nil
}

func (n *Node) openLeader() error {
	quotas := n.cfg.Quotas
	n.leader = leader.New(leader.Config{
		NodeID:    n.cfg.NodeID,
		ServerID:  n.serverID,
		Expect:    n.cfg.BootstrapExpect,
		Retention: n.cfg.Retention(),
		Quotas: leader.Quotas{
			PerNamespace: policy.Quotas{Leases: uint32(quotas.Leases), MailBytes: uint64(quotas.MailBytes)},
			Namespaces:   uint32(quotas.Namespaces),
			OwnerMail:    n.cfg.OwnerMailLimit(),
		},
		HoldRules:       n.cfg.HoldRules,
		MinRules:        n.opts.minRules,
		Calm:            n.opts.calm,
		Terms:           &n.terms,
		Activity:        n.activity,
		Dir:             n.dir,
		Store:           n.store,
		Collector:       n.collector,
		Route:           n.route,
		Peers:           n.port,
		Voters:          n.raftStatus.voters,
		IsFounded:       n.isFounded,
		IsStopping:      n.draining.Load,
		ReachedByQuorum: n.pulses.ReachedByQuorum,
		HasBacklog:      n.followers.HaveBacklog,
		LostFollower:    n.followers.LostOne,
		IsSettled:       func() bool { return n.Status().Ready == nil },
		BeforeTick: func(due, idleSince time.Time) {
			n.metrics.starvation.NoteTick(due, idleSince)
			n.opts.beforeTick()
		},
		Refresh:  n.refreshStatus,
		Go:       n.workers.Go,
		Registry: n.cfg.Registry,
		Failing:  &n.failing,
		Logger:   n.log,
	})
	return nil
}

func (n *Node) openIncidents() error {
	n.incidents = evaluator.NewSource(n.View, n.cfg.IncidentRetention)
	n.evaluator = evaluator.NewLeader(evaluator.Config{
		Source: n.incidents, Term: n.terms.Serving, Commit: n.commit, Nodes: n.watchedNodes, Failing: &n.failing, MaxPingTTL: n.cfg.MaxPingTTL,
		Receivers:    func() map[string]incident.Finding { return n.receivers.Troubles() },
		AwaitTerm:    n.terms.AwaitServing,
		Record:       n.Record,
		HistorySpace: n.space.ForIncidents,
		Logger:       n.log,
		NodeSources: []evaluator.NodeSource{
			{Name: wire.SourceSpace, Findings: func() map[string]incident.Finding { return incident.SpaceFindings(n.space.Shortages()) }},
			{Name: wire.SourceBootstrap, Findings: n.findUnsafeNodes},
		},
	})
	return nil
}

func (n *Node) openAPI() error {
	server, err := api.New(api.Config{
		Node:           n,
		Version:        n.cfg.Version,
		Addr:           n.httpAddr,
		Host:           n.cfg.LeaseHost(n.HTTPAddr(), n.opts.advertisedIP),
		Limits:         n.cfg.APILimits(),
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
		Status:         n.things,
		Logger:         n.log.With("part", "api"),
	})
	if err != nil {
		return fmt.Errorf("prepare api: %w", err)
	}
	n.api, n.http = server, server.HTTPServer()
	n.listener = server.Listener(n.listener, n.credentials.ListenerConfig())
	return n.registerGauges()
}

func (n *Node) openBackups() error {
	n.backups = backups.New(backups.Config{
		Node: n, Dir: n.dir, Store: n.store, Uplink: n.uplink, Space: n.space, Serving: n.terms.Serving, Stopping: n.stopping, Logger: n.log,
	})
	measure := disk.Space
	if n.opts.freeSpace != nil {
		measure = func(string) (free, size uint64, err error) { return n.opts.freeSpace() }
	}
	b := n.cfg.Backups
	n.scheduler = backup.NewScheduler(backup.Config{
		Dir: b.Dir, Interval: b.Interval, Keep: b.Keep, Node: n.cfg.NodeID, DataDir: n.cfg.DataDir,
		Source: n.backups, Space: measure, Failing: &n.failing, Logger: n.log.With("part", "backup"),
	})
	return n.cfg.Registry.Register(n.scheduler)
}
