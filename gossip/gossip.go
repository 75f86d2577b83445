// Package gossip finds the other nodes. It exchanges each node's addresses, role and
// version over memberlist (SWIM), and notices a failed node within seconds.
//
// The package knows nothing of leases and decides nothing; its results are hints. It
// does not prove the identity of a node, which the peer port does. Every start of a
// process is a memberlist member with a name of its own. So a restarted node with a new
// address is a new member at once, and Members combines all processes of a node.
package gossip

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-metrics"
	"github.com/hashicorp/memberlist"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/lib/loglimit"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// Label marks every packet and stream, so that the memberlist of another program on the
// same network is not taken for a node. It is neither secret nor an authentication.
const Label = "rollcall"

// DefaultPort is the port of join addresses that have none.
const DefaultPort = 7702

// Resolver looks up the addresses of a host name; *net.Resolver is one.
type Resolver interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
}

// Config configures a Gossip.
type Config struct {
	// Bind is the host:port to listen on, by UDP and TCP. With port 0 the system chooses
	// a free port.
	Bind string
	// Advertise is the host or host:port at which other nodes reach this one. A name is
	// resolved once, by Open. Default: the bound address, or a private address of this
	// machine if Bind is 0.0.0.0.
	Advertise string
	// Join lists the host or host:port of nodes to contact. Names are resolved again for
	// every attempt. The list may include this node.
	Join []string
	// Local is what this node tells the others about itself. Update changes it.
	Local Local
	// Encryption holds the keys. Default: plain text.
	Encryption Encryption
	// Calm multiplies the intervals between probes and between gossip messages. A higher
	// value means less work, and that a crash is noticed later. Default 1.
	Calm int
	// Transport carries the packets. Default: UDP and TCP at Bind.
	Transport memberlist.NodeAwareTransport
	// Resolver resolves Join, Advertise and Bind. Default: the resolver of the system.
	Resolver Resolver
	// Failing gets the conflicts of names and the losses of UDP that last. Default: they are only logged.
	Failing *failing.Tasks
	// Logger receives all log messages. Default: discard them.
	Logger *slog.Logger
	// MetricLabels are added to memberlist's own metrics, which go to the global sink of
	// hashicorp/go-metrics.
	MetricLabels []metrics.Label
}

func (c *Config) setDefaults() {
	if c.Resolver == nil {
		c.Resolver = net.DefaultResolver
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.Calm = max(c.Calm, 1)
}

func (c *Config) validate() error {
	if c.Local.Node == "" {
		return errors.New("the node id is empty")
	}
	if c.Bind == "" && c.Transport == nil {
		return errors.New("the address to listen on is empty")
	}
	return nil
}

// These values are for three to some dozens of nodes on one network: a crash is noticed
// within 2 to 4 s. Each node probes one other node per interval, in turn. A suspected
// node counts as dead after suspicionMult intervals (times log10 of the number of
// nodes, if that is more than 1) if another node confirms the suspicion. Otherwise that
// takes up to suspicionMaxMult times as long.
const (
	probeInterval    = 500 * time.Millisecond
	probeTimeout     = 200 * time.Millisecond
	suspicionMult    = 3
	suspicionMaxMult = 3
	gossipInterval   = 200 * time.Millisecond
	pushPullInterval = 15 * time.Second
	gossipToTheDead  = 30 * time.Second
	streamTimeout    = 3 * time.Second
	deadNodeReclaim  = 10 * time.Second
	awarenessMax     = 4
)

// memberlistConfig returns memberlist's configuration for the process with that name.
func memberlistConfig(name string, c *Config) *memberlist.Config {
	m := memberlist.DefaultLANConfig()
	m.Name = name
	m.Label = Label
	m.Transport = nil
	m.TCPTimeout = streamTimeout
	calm := time.Duration(c.Calm)
	m.ProbeInterval, m.ProbeTimeout = probeInterval*calm, probeTimeout
	m.SuspicionMult, m.SuspicionMaxTimeoutMult = suspicionMult, suspicionMaxMult
	m.GossipInterval, m.PushPullInterval = gossipInterval*calm, pushPullInterval*calm
	m.GossipToTheDeadTime = gossipToTheDead
	m.DeadNodeReclaimTime = deadNodeReclaim
	m.AwarenessMaxMultiplier = awarenessMax
	m.RequireNodeNames = true
	m.EnableCompression = false // it allocates 64 KiB for each small packet
	m.DisableTcpPings = false
	m.MetricLabels = c.MetricLabels
	if c.Transport != nil {
		m.Transport = c.Transport
	}
	return m
}

// announceWait is how long an announcement waits for its broadcast, which stays queued after that.
// Nothing interrupts the wait, so it delays Leave and Close. memberlist takes 0 for no limit.
const announceWait = time.Millisecond

// Gossip exchanges information with the other nodes. Its methods are safe for
// concurrent use.
type Gossip struct {
	config        Config
	name          string // memberlist name of this process
	addr          string // advertised ip:port
	table         *processTable
	warn          *loglimit.Limiter
	mismatches    *mismatchLog
	list          *memberlist.Memberlist
	joinAttempted atomic.Bool

	mu          sync.Mutex // guards the fields below; held briefly only
	meta        meta       // what this process tells the others
	encoded     []byte     // the encoded meta, which NodeMeta returns
	status      string
	statusSince time.Time

	metaChanged chan struct{} // capacity 1: meta changed
	cancel      context.CancelFunc
	loops       sync.WaitGroup
	joining     sync.WaitGroup // for the joiner, which may wait long for a node that does not answer
	closeMu     sync.Mutex     // serializes Leave and Close
	closed      bool           // guarded by closeMu
}

// Open starts listening, announces this node and starts to join others in the
// background. It does not wait for them. The caller must call Close.
func Open(config Config) (*Gossip, error) {
	config.setDefaults()
	if err := config.validate(); err != nil {
		return nil, fmt.Errorf("open gossip: %w", err)
	}
	g := &Gossip{
		config: config, name: processName(config.Local.Node),
		table: newProcessTable(), warn: loglimit.New(warnInterval, maxWarnSubjects), metaChanged: make(chan struct{}, 1),
		meta:   meta{Local: config.Local, Started: time.Now().UnixMilli()},
		status: StatusAlive, statusSince: time.Now(),
	}
	var err error
	if g.encoded, err = g.meta.encode(); err != nil {
		return nil, fmt.Errorf("open gossip: %w", err)
	}
	if err := g.startMemberlist(); err != nil {
		return nil, fmt.Errorf("open gossip: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	g.cancel = cancel
	j := g.newJoiner()
	g.joining.Go(func() { j.run(ctx) })
	g.loops.Go(func() { g.announceChanges(ctx) })
	g.loops.Go(func() { g.watchMembers(ctx) })
	return g, nil
}

// processName returns a name that is unique for each start of a node.
func processName(node string) string {
	var random [8]byte
	rand.Read(random[:]) // never fails (crypto/rand)
	return node + "~" + hex.EncodeToString(random[:])
}

// startMemberlist starts memberlist, which begins to listen.
func (g *Gossip) startMemberlist() error {
	d := &delegate{self: g.name, encodedMeta: g.encodedMeta, table: g.table, logger: g.config.Logger, warn: g.warn}
	mc := memberlistConfig(g.name, &g.config)
	mc.Delegate, mc.Events, mc.Alive = d, d, d
	if err := g.config.Encryption.configure(mc); err != nil {
		return err
	}
	g.mismatches = newMismatchLog(g.config.Logger, mc.EncryptionEnabled())
	isRepeatedUDPWarning := watchUDP(&g.config)
	mc.Logger = newLogAdapter(g.config.Logger, func(line string) bool {
		d.recordSuspicion(line)
		return isRepeatedUDPWarning(line) || g.mismatches.explainLine(line)
	})
	if g.config.Transport == nil {
		if err := g.resolveAddrs(mc); err != nil {
			return err
		}
		g.alignTickers()
	}
	var err error
	if g.list, err = createGuarded(mc, g.config.Transport, g.warnEvicted); err != nil {
		return err
	}
	n := g.list.LocalNode()
	g.addr = net.JoinHostPort(n.Addr.String(), strconv.Itoa(int(n.Port)))
	return nil
}

// alignTickers waits, 100 ms at most, until the node's other loops wake up. memberlist starts its tickers
// when it is created, so they then cause no wake-ups of their own, which saves a tenth of an idle cluster's
// CPU time. A node without peers starts at once.
func (g *Gossip) alignTickers() {
	if len(g.config.Join) > 0 {
		time.Sleep(backoff.UntilNextTick())
	}
}

func (g *Gossip) warnEvicted(from net.Addr) {
	if suppressed, ok := g.warn.Allow("stream limit"); ok {
		g.config.Logger.Warn("too many connections on the gossip port; allow only the cluster's nodes to reach it",
			"peer", from.String(), "limit", maxStreams, "limit_per_source", maxStreamsPerSource, "suppressed", suppressed)
	}
}

func (g *Gossip) resolveAddrs(mc *memberlist.Config) error {
	ctx := context.Background()
	var err error
	if mc.BindAddr, mc.BindPort, err = bindAddr(ctx, &g.config); err != nil {
		return err
	}
	mc.AdvertiseAddr, mc.AdvertisePort, err = advertiseAddr(ctx, &g.config, mc.BindPort)
	return err
}

func (g *Gossip) newJoiner() *joiner {
	return &joiner{
		addrs: g.config.Join, resolver: g.config.Resolver, self: g.addr,
		table: g.table, join: g.list.Join, warn: g.warn, mismatches: g.mismatches, config: &g.config,
		onAttempted: func() {
			g.joinAttempted.Store(true)
			g.table.notifyChanged()
		},
	}
}

// Addr returns the advertised ip:port.
func (g *Gossip) Addr() string { return g.addr }

// Members returns one Member for each node, including this one, sorted by node id. If a
// node has several processes, the newest live one is returned. Nodes that died or left
// are remembered for 24 h.
func (g *Gossip) Members() []Member {
	self := g.selfMember()
	members := g.table.members()
	i, found := slices.BinarySearchFunc(members, self.Node, func(m Member, node string) int { return cmp.Compare(m.Node, node) })
	if found {
		members[i] = self
		return members
	}
	return slices.Insert(members, i, self)
}

func (g *Gossip) selfMember() Member {
	g.mu.Lock()
	defer g.mu.Unlock()
	return Member{
		Local: g.meta.Local, GossipAddr: g.addr, Status: g.status,
		Started: g.meta.Started, Self: true, Since: g.statusSince,
	}
}

// Join contacts the node at ip:port once, which can take several seconds. It does nothing
// after Leave.
func (g *Gossip) Join(addr string) error {
	if g.hasLeft() {
		return nil
	}
	if _, err := g.list.Join([]string{placeholder + "/" + addr}); err != nil {
		return fmt.Errorf("join gossip: %w", err)
	}
	return nil
}

// JoinAttempted says whether every address in Join has been tried once since Open. When
// that is done, Changed is readable.
func (g *Gossip) JoinAttempted() bool { return g.joinAttempted.Load() }

// Changed returns a channel that is readable when Members may have changed since the
// last read.
func (g *Gossip) Changed() <-chan struct{} { return g.table.changed }

// Update changes what this node tells the others about itself, and announces it in the
// background. A change that does not fit into MaxMeta is not made, and an error is
// logged. The node id cannot change.
func (g *Gossip) Update(change func(*Local)) {
	if err := g.changeMeta(func(m *meta) {
		node := m.Node
		change(&m.Local)
		m.Node = node
	}); err != nil {
		g.config.Logger.Error("cannot announce a change of this node", "error", err)
		return
	}
	g.table.notifyChanged()
	notify.Wake(g.metaChanged)
}

func (g *Gossip) changeMeta(change func(*meta)) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	revised := g.meta
	change(&revised)
	encoded, err := revised.encode()
	if err != nil {
		return err
	}
	g.meta, g.encoded = revised, encoded
	return nil
}

func (g *Gossip) encodedMeta() []byte {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.encoded
}

// announceChanges announces each change of the metadata, one at a time.
func (g *Gossip) announceChanges(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-g.metaChanged:
		}
		_ = g.list.UpdateNode(announceWait) // its only error is the timeout
	}
}

// Leave announces that this node is leaving, so that the others see it as left and not
// as dead. It takes about the timeout at most, and returns an error if no other node is
// known to have received the announcement. The caller must still call Close.
func (g *Gossip) Leave(timeout time.Duration) error {
	g.closeMu.Lock()
	defer g.closeMu.Unlock()
	if g.closed || g.hasLeft() {
		return nil
	}
	g.stopLoops()
	g.sendGoodbyes()
	if err := g.changeMeta(func(m *meta) { m.Leaving = true }); err != nil {
		g.config.Logger.Warn("cannot announce that this node is leaving", "error", err)
	} else if err := g.list.UpdateNode(timeout / 2); err != nil {
		g.config.Logger.Warn("cannot announce that this node is leaving", "error", err)
	}
	g.setStatus(StatusLeft)
	if err := g.list.Leave(timeout / 2); err != nil {
		return fmt.Errorf("leave gossip: %w", err)
	}
	return nil
}

// Close stops this process's gossip. Without a Leave before, the others see the process
// die.
func (g *Gossip) Close() error {
	g.closeMu.Lock()
	defer g.closeMu.Unlock()
	if g.closed {
		return nil
	}
	g.closed = true
	g.cancel()
	err := g.list.Shutdown()
	g.loops.Wait()
	g.joining.Wait()
	if err != nil {
		return fmt.Errorf("close gossip: %w", err)
	}
	return nil
}

// stopLoops stops the goroutines of this package and waits for them. It does not wait
// for the joiner, because an attempt to join may take longer than a goodbye should.
func (g *Gossip) stopLoops() {
	g.cancel()
	g.loops.Wait()
}

func (g *Gossip) hasLeft() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.status == StatusLeft
}

func (g *Gossip) setStatus(status string) {
	g.mu.Lock()
	g.status, g.statusSince = status, time.Now()
	g.mu.Unlock()
	g.table.notifyChanged()
}

// A lasting problem is logged once per warnInterval. The subjects of these warnings are
// configured addresses and node ids.
const (
	warnInterval    = time.Minute
	maxWarnSubjects = 1024
)
