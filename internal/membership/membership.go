// Package membership founds a cluster once, and then keeps Raft's configuration up to
// date with the live nodes.
//
// It does not find nodes (gossip does), prove their identity (peer does) or replicate
// anything (raftstore does). The results of gossip are hints: before a node is added or
// its address is changed, a call over the peer port has to reach exactly that server.
//
// # Founding
//
// A node that has --join but no --bootstrap-expect never founds a cluster, because its
// join addresses may be wrong. It waits until a leader adopts it.
//
// Nodes that were started with --bootstrap-expect N found a cluster when N of them see
// each other, all without Raft state and none of them an edge. The node with the lowest
// name becomes the candidate. It stores a new cluster id on its own disk, and asks the
// others for a promise to found that cluster with it.
//
// A node stores its promise on disk before it answers, and gives only one. After that,
// or if it is a candidate itself, it refuses all other candidates until its own
// candidate says that it has given up. A promise never times out, because a candidate
// that does not answer may have founded the cluster already. With N-1 promises the
// candidate stores that it belongs to its cluster, and bootstraps Raft with itself as
// the only voter. Then it leads, and adds the others like any other node.
//
// A node that sees a cluster neither becomes a candidate nor gives a promise. Nor does
// it before it has tried each of its join addresses once, for at most 3 s. So a second
// cluster can be founded beside an existing one only if all N nodes fail to see that
// one.
//
// Two candidates need two separate sets of N nodes. So fewer than 2N new nodes found at
// most one cluster, whatever they see of each other.
//
// A node with --bootstrap-expect 1, or with neither setting, bootstraps alone, even if it has
// lost the disk with which it belonged to a cluster. So while it is the only voter, it admits
// only edges. A member of a larger cluster can still be given such settings. If it has neither
// setting and bootstraps again, Fence stops it when that cluster contacts it.
//
// # Joining
//
// The leader adopts every live node that belongs to no cluster, and adds it as a
// non-voter. Unless it is an edge, it is a spare. A spare that has caught up gets a vote if
// the cluster grows, or in place of a voter that has stopped, until that voter returns. Plan makes
// all of these decisions.
//
// # Seats
//
// Five voters of which two are absent survive no failure. After ten minutes the leader
// takes the votes of the two, in two ordinary changes of Raft's configuration. They are
// then demoted: they keep their seats, which every node remembers. While a server is
// demoted, any two spares that have caught up get votes at once, and a single one waits.
//
// # Names
//
// A node has a name, and an incarnation for each data directory. If two live processes
// have the same name, one of them tells the other to stop: the one that belongs to a
// cluster, or else the one that started first. No third node does that, because gossip
// may be late, and only a live process can prove that the name is taken.
package membership

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/demote"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/lib/loglimit"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/raftstore/datadir"
)

// Store is the part of the Raft store that membership uses.
type Store interface {
	Bootstrap(addr string) error
	IsLeader() bool
	Leader() (serverID, addr string)
	Committed() uint64
	Servers() ([]raftstore.Server, error)
	AddNonvoter(id, addr string) error
	AddVoter(id, addr string) error
	DemoteVoter(id string) error
	Remove(id string) error
	Transfer(to string) error
}

// Dir is the part of the data directory that membership uses.
type Dir interface {
	Identity() datadir.Identity
	Fresh() bool
	SetCluster(id string) error
	Promise() datadir.Promise
	SetPromise(datadir.Promise) error
	Origin() (datadir.Origin, error)
	SetOrigin(datadir.Origin) error
	Seats() ([]string, error)
	SetSeats(ids []string) error
}

// Gossip is the part of gossip that membership uses.
type Gossip interface {
	Processes() []gossip.Member
	Changed() <-chan struct{}
	JoinAttempted() bool // every join address was tried once
	Update(func(*gossip.Local))
	Addr() string
	Join(addr string) error
}

// Peers is the part of the peer port that membership uses.
type Peers interface {
	Call(ctx context.Context, addr, want, method string, req, resp any) error
	HandleCall(method string, f peer.CallHandler)
	HandlePredecessorDial(f func(from peer.Identity))
}

// handleCall registers the handler of a call whose body is a Request in JSON.
func handleCall[Request any](peers Peers, method string, handle func(context.Context, peer.Identity, Request) (any, error)) {
	peers.HandleCall(method, func(ctx context.Context, from peer.Identity, body []byte) (any, error) {
		var req Request
		if err := json.Unmarshal(body, &req); err != nil {
			return nil, err
		}
		return handle(ctx, from, req)
	})
}

// Contact describes the last message that the leader received from a server.
type Contact struct {
	Age     time.Duration // age of the message
	Applied uint64        // index that the server had applied when it sent the message
	Disk    Disk
	Aside   bool // it has no vote, and too little disk space to get one
}

// Config configures a Membership.
type Config struct {
	Store  Store
	Dir    Dir
	Gossip Gossip
	Peers  Peers
	Book   *AddressBook // the address book of Raft's transport, which membership keeps up to date
	Fence  *Fence       // from OpenFence; default: the node is never fenced
	// Removals outlasts the leader.
	Removals RemovalLog

	RaftAddr string // advertised host:port of the peer port
	Expect   int    // the value of --bootstrap-expect; 0: found no cluster, only join one
	Edge     bool   // this node never votes
	// Settle is how long a node looks for an existing cluster before it founds one or
	// gives a promise. If Expect is more than 1, it stops earlier when it has tried each
	// join address. Zero if there are no join addresses.
	Settle time.Duration

	MaxVoters     int           // 1, 3 or 5; default 5
	DeadNodeAfter time.Duration // how long a node must be silent before it is removed; default 1 h
	GrowAfter     time.Duration // how long two spares that do not ask to grow wait for their votes; 0: not at all
	Interval      time.Duration // between rounds; default 500 ms

	// Contact returns the last message that the leader received from a server; false if
	// there was none since it leads. For this node itself there always is one.
	Contact func(serverID string) (Contact, bool)
	// CannotReachLeader says whether a server answers this leader's Raft, but has sent
	// nothing by itself for seconds. Then it probably cannot open connections to this
	// node. Default: false for all servers.
	CannotReachLeader func(serverID string) bool
	// Ready says whether this node serves clients. Default: true.
	Ready func() bool
	// OnRefused is called when this process has to stop, because another one has its
	// name or because its node was removed or fenced. It may be called several times, must
	// not block, and must not wait for Run.
	OnRefused func(error)
	Failing   *failing.Tasks // gets the results of the rounds; default: they are only logged
	Logger    *slog.Logger   // default: discard all messages
}

func (c *Config) setDefaults() {
	c.MaxVoters = cmp.Or(c.MaxVoters, 5)
	c.DeadNodeAfter = cmp.Or(c.DeadNodeAfter, time.Hour)
	c.Interval = cmp.Or(c.Interval, 500*time.Millisecond)
	if c.CannotReachLeader == nil {
		c.CannotReachLeader = func(string) bool { return false }
	}
	if c.Ready == nil {
		c.Ready = func() bool { return true }
	}
	if c.Fence == nil {
		c.Fence = &Fence{dir: c.Dir}
	}
	if c.Book == nil {
		c.Book = NewAddressBook()
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
}

func (c *Config) validate() error {
	switch {
	case c.Store == nil || c.Dir == nil || c.Gossip == nil || c.Peers == nil:
		return errors.New("membership: Store, Dir, Gossip and Peers are needed")
	case c.Removals == nil || c.Contact == nil || c.OnRefused == nil:
		return errors.New("membership: Removals, Contact and OnRefused are needed")
	case c.Expect < 0:
		return errors.New("membership: --bootstrap-expect must not be negative")
	case c.RaftAddr == "":
		return errors.New("membership: the advertised raft address is needed")
	case c.MaxVoters != 1 && c.MaxVoters != 3 && c.MaxVoters != 5:
		return errors.New("membership: --max-voters must be 1, 3 or 5")
	}
	return nil
}

// Membership keeps one node in its cluster. While the node leads, it also keeps Raft's
// configuration up to date with the live nodes.
type Membership struct {
	config    Config
	log       *slog.Logger
	names     nameGuard
	founding  *founding
	reconcile reconciler
	turn      *stopTurn
	warn      *loglimit.Limiter
	opened    time.Time

	// changeLock is full while Raft's configuration is being changed, from the view to the commit, so
	// that an operator's removal and Plan never rely on the same voters.
	changeLock chan struct{}

	arrivals        arrivals
	attendance      *attendance
	votersResponded atomic.Bool // see awaitVoters

	mu    sync.Mutex // guards the field below
	waits string     // what a node without a cluster waits for, see Waits
}

// Waits says what this node waits for while it belongs to no cluster. It is empty once
// the node belongs to one. The text follows the words "this node waits".
func (m *Membership) Waits() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.waits
}

func (m *Membership) setWaits(waits string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.waits = waits
}

// New registers the handlers for calls of other nodes on the peer port. It starts no
// goroutine. It fails if the configuration is incomplete.
func New(c Config) (*Membership, error) {
	c.setDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	m := &Membership{
		config: c, log: c.Logger, warn: loglimit.New(logInterval, maxLogSubjects), opened: time.Now(),
		changeLock: make(chan struct{}, 1),
	}
	m.founding = &founding{
		dir: c.Dir, peers: c.Peers, bootstrap: c.Store.Bootstrap, updateLocal: c.Gossip.Update, processes: c.Gossip.Processes,
		fence: c.Fence, isSettling: m.isSettling, raftAddr: c.RaftAddr, expect: c.Expect, edge: c.Edge, log: c.Logger,
	}
	m.names = nameGuard{peers: c.Peers, processes: c.Gossip.Processes, servers: c.Store.Servers, onRefused: c.OnRefused}
	m.attendance = openAttendance(&m.config)
	m.reconcile = m.newReconciler()
	m.turn = &stopTurn{config: &m.config}
	m.founding.registerHandlers(c.Peers)
	adopter{m.founding}.registerHandler(c.Peers)
	m.names.registerHandler(c.Peers)
	m.registerOperatorCalls()
	c.Peers.HandleCall(methodRetire, m.handleRetire)
	c.Peers.HandleCall(methodStopTurn, m.turn.handlePoll)
	c.Peers.HandleCall(methodAttendance, m.attendance.handleCall)
	rejoiner{&m.config}.registerHandler()
	c.Peers.HandlePredecessorDial(m.handlePredecessorDial)
	m.refreshAddresses()
	return m, nil
}

func (m *Membership) newReconciler() reconciler {
	return reconciler{config: &m.config, log: m.log, arrivals: &m.arrivals, attendance: m.attendance, promote: m.promote}
}

// Run does one round of work in each interval, and whenever gossip reports a change,
// until ctx ends.
func (m *Membership) Run(ctx context.Context) {
	var callers sync.WaitGroup
	defer callers.Wait()
	callers.Go(func() { rejoiner{&m.config}.run(ctx) })
	callers.Go(func() { m.awaitVoters(ctx) })
	callers.Go(func() { m.attendance.recall(ctx) })
	tick := time.NewTimer(backoff.UntilTick(time.Now(), m.config.Interval))
	defer tick.Stop()
	for ctx.Err() == nil {
		m.runRound(ctx)
		select {
		case <-tick.C:
			tick.Reset(backoff.UntilTick(time.Now(), m.config.Interval))
		case <-m.config.Gossip.Changed():
		case <-ctx.Done():
		}
	}
}

// runRound does one round of work. Errors are logged, and the next round tries again.
func (m *Membership) runRound(ctx context.Context) {
	processes, servers := m.refreshAddresses()
	m.arrivals.update(&m.config, processes, servers)
	if err := m.config.Failing.Track(taskSeats, m.attendance.update(processes, servers)); err != nil {
		m.logRarely(slog.LevelWarn, "cannot record which nodes are voters", "error", err)
	}
	m.reportConflicts(processes)
	m.reportAdmission(processes, servers)
	if err := m.config.Failing.Track(taskFence, m.config.Fence.disarmIfGrown(servers)); err != nil {
		m.logRarely(slog.LevelWarn, "cannot record that the cluster has grown", "error", err)
	}
	if err := m.names.defendName(ctx); err != nil {
		m.logRarely(slog.LevelWarn, "another process has the name of this node", "error", err)
	}
	if err := m.config.Failing.Track(taskJoin, m.foundOrLead(ctx, processes)); err != nil && ctx.Err() == nil {
		m.logRarely(slog.LevelWarn, "cannot update the membership of this node", "error", err)
	}
}

// refreshAddresses returns the processes that gossip knows and the servers in Raft's
// configuration, and updates the address book.
func (m *Membership) refreshAddresses() ([]gossip.Member, []raftstore.Server) {
	processes := m.config.Gossip.Processes()
	servers, err := m.config.Store.Servers()
	if err != nil {
		m.log.Debug("cannot read raft's configuration", "error", err)
	}
	m.config.Book.Refresh(processes, servers)
	return processes, servers
}

// currentView returns a view for an operator's request. It has a reconciler of its own, because
// m.reconcile belongs to the goroutine of Run.
func (m *Membership) currentView() View {
	processes, servers := m.refreshAddresses()
	viewer := m.newReconciler()
	return viewer.newView(processes, servers)
}

// foundOrLead helps to found a cluster if this node has none. Otherwise it updates
// Raft's configuration if this node leads.
func (m *Membership) foundOrLead(ctx context.Context, processes []gossip.Member) error {
	if !m.config.Store.IsLeader() {
		m.reconcile.reset()
	}
	if m.config.Dir.Identity().ClusterID == "" {
		return m.foundCluster(ctx, processes)
	}
	m.setWaits("")
	if m.config.Store.IsLeader() {
		for more := true; more; {
			more = m.reconcileServers(ctx)
		}
		return nil
	}
	return m.founding.resumeBootstrap()
}

// reconcileServers stops the processes of removed nodes, and makes at most one change of Raft's
// configuration. It returns whether another change may follow at once.
func (m *Membership) reconcileServers(ctx context.Context) (more bool) {
	m.stopRemovedProcesses(ctx)
	select {
	case m.changeLock <- struct{}{}:
		defer func() { <-m.changeLock }()
	default:
		return false
	}
	processes, servers := m.refreshAddresses() // the call above can outlast a term
	action, err := m.reconcile.runRound(ctx, processes, servers)
	if action.Verb == Nothing || ctx.Err() != nil {
		return false
	}
	m.config.Failing.Report(changeTask.For(peer.NodeOf(action.ServerID)), err)
	if err != nil {
		m.logRarely(slog.LevelWarn, "cannot change raft's configuration",
			"verb", action.Verb, "server", action.ServerID, "addr", action.Addr, "error", err)
	}
	return err == nil && (action.Verb == Demote || action.Verb == Promote)
}

var changeTask = failing.Task{
	Name:    "members",
	Problem: "cannot add a node, move it or change its vote",
	Cure:    "check that the nodes reach each other's Raft ports at the advertised addresses, and that they have the same secret",
	Grace:   30 * time.Second, Expiry: 30 * time.Second,
}

// promote gives a spare a vote. If the larger quorum may depend on the spare, it has to append an entry first.
func (m *Membership) promote(ctx context.Context, a Action) error {
	voters, appends := countVoters(m.currentView().Servers), func(v *View) bool { return v.inContact(a.ServerID) }
	if voters >= minVoters && voters%2 == 1 && !appends(new(m.confirm(ctx, appends))) {
		return fmt.Errorf("%s does not append entries", a.ServerID)
	}
	return m.config.Store.AddVoter(a.ServerID, a.Addr)
}

// foundCluster takes the next step to found a cluster. It does nothing while this node
// looks for an existing one and sees none.
func (m *Membership) foundCluster(ctx context.Context, processes []gossip.Member) error {
	if m.isSettling() && len(clusterIDs(processes)) == 0 {
		m.setWaits("until it has looked for an existing cluster")
		return nil
	}
	waits, err := m.founding.advance(ctx, processes)
	m.setWaits(waits)
	if waits != "" {
		m.logRarely(slog.LevelWarn, "this node belongs to no cluster yet and waits "+waits)
	}
	return err
}

// isSettling says whether this node still looks for an existing cluster. A node that
// can found a cluster alone always looks for the whole time: meeting other nodes
// without a cluster does not prove that there is none. A node that needs others stops
// when it has tried each join address.
func (m *Membership) isSettling() bool {
	return (m.config.Expect == 1 || !m.config.Gossip.JoinAttempted()) && time.Since(m.opened) < m.config.Settle
}

// reportConflicts logs problems that only an operator can solve.
func (m *Membership) reportConflicts(processes []gossip.Member) {
	self := m.config.Dir.Identity()
	clusters := clusterIDs(processes)
	if self.ClusterID != "" && !slices.Contains(clusters, self.ClusterID) {
		clusters = append(clusters, self.ClusterID)
	}
	if len(clusters) > 1 {
		m.logRarely(slog.LevelError, "nodes of different clusters see each other; they are never merged: remove the wrong ones from --join, or empty their data directories",
			"own", self.ClusterID, "seen", clusters, "foreign_nodes", foreignNodes(processes, self.ClusterID))
	}
	for _, p := range processes {
		founds := p.Live() && p.Fresh && p.Role != roleEdge && p.Expect != 0
		if self.ClusterID == "" && founds && !m.config.Edge && m.config.Expect != 0 && p.Expect != m.config.Expect {
			m.logRarely(slog.LevelWarn, "a new node has a different --bootstrap-expect: give all nodes the same value",
				"other", p.Node, "expects", p.Expect, "this_node_expects", m.config.Expect)
		}
	}
}

// foreignNodes lists the live nodes of other clusters.
func foreignNodes(processes []gossip.Member, clusterID string) []string {
	var list []string
	for _, p := range processes {
		if p.Live() && p.ClusterID != "" && p.ClusterID != clusterID {
			list = append(list, fmt.Sprintf("%s at %s: %s", p.Node, p.RaftAddr, p.ClusterID))
		}
	}
	slices.Sort(list)
	return list
}

// logRarely logs a message at most once a minute. The same message with other
// attributes counts as another message, but errors are ignored, because their texts
// contain changing ports and times.
func (m *Membership) logRarely(level slog.Level, message string, attrs ...any) {
	subject := message + demote.Reason(m.log, message, attrs...)
	for _, attr := range attrs {
		if _, isError := attr.(error); !isError {
			subject += fmt.Sprint(" ", attr)
		}
	}
	if _, ok := m.warn.Allow(subject); ok {
		m.log.Log(context.Background(), level, message, attrs...)
	}
}

// A lasting problem is logged once per logInterval.
const (
	logInterval    = time.Minute
	maxLogSubjects = 1024
)
