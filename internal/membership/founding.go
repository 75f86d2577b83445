package membership

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/raftstore/datadir"
)

// callTimeout bounds each call to another node. A call takes four round trips, and may wait for
// several syncs.
const callTimeout = 5 * time.Second

// founding is this node's part in founding a cluster. The comment of the package
// explains the rules.
type founding struct {
	dir         Dir
	peers       Peers
	fence       *Fence
	bootstrap   func(addr string) error
	updateLocal func(func(*gossip.Local))
	processes   func() []gossip.Member
	isSettling  func() bool // this node still looks for an existing cluster
	raftAddr    string
	expect      int // 0: this node founds no cluster, it only joins one
	edge        bool
	log         *slog.Logger

	// mu is held from reading the promise and the cluster id until the changes that
	// depend on them are on disk.
	mu sync.Mutex
}

// newClusterID returns 16 random hexadecimal digits.
func newClusterID() string {
	var b [8]byte
	rand.Read(b[:]) // never fails: crypto/rand ends the process instead
	return hex.EncodeToString(b[:])
}

// advance takes the next step that is possible with the processes that gossip sees now.
// waits says what this node is waiting for; it may be empty.
func (f *founding) advance(ctx context.Context, seen []gossip.Member) (waits string, err error) {
	if f.edge || !f.dir.Fresh() {
		return "to be adopted by the leader", nil
	}
	if waits := waitsForAdmission(seen); waits != "" {
		return waits, f.abandonCandidacy("a cluster exists")
	}
	if clusters := clusterIDs(seen); len(clusters) > 0 {
		return fmt.Sprintf("to be adopted by the leader of cluster %v", clusters), f.abandonCandidacy("a cluster exists")
	}
	promise := f.dir.Promise()
	if f.hasPromised(promise) {
		return f.askFounder(ctx, promise, seen)
	}
	if f.expect == 0 {
		return waitsToJoin(seen), f.abandonCandidacy("it has --join but no --bootstrap-expect")
	}
	if waits := f.fence.waits(); waits != "" {
		return waits, f.abandonCandidacy("a cluster lists this node")
	}
	others := f.eligibleNodes(seen)
	if !f.isCandidate(promise) {
		if waits := f.missingCondition(others); waits != "" {
			return waits, nil
		}
		if promise, err = f.becomeCandidate(); err != nil {
			return "", err
		}
	}
	return f.runCandidacy(ctx, promise, others)
}

// waitsToJoin says what a node waits for that only joins a cluster.
func waitsToJoin(seen []gossip.Member) string {
	met := "no node of --join has responded yet: check that it names gossip addresses, not HTTP ones, and that all nodes have the same secret"
	others := 0
	for _, p := range seen {
		if p.Live() && !p.Self {
			others++
		}
	}
	if others > 0 {
		met = fmt.Sprintf("the other nodes that it sees (%d) belong to no cluster either", others)
	}
	return "for a cluster to join: " + met + ". This node keeps trying, and does not bootstrap a cluster unless --bootstrap-expect is set"
}

// isCandidate says whether p is this node's own candidacy, and it was not abandoned.
func (f *founding) isCandidate(p datadir.Promise) bool {
	return p.Bootstrapper == f.dir.Identity().ServerID() && !p.Abandoned
}

// hasPromised says whether p is a promise to another node, and it was not released.
func (f *founding) hasPromised(p datadir.Promise) bool {
	return p.Bootstrapper != "" && !p.Abandoned && !f.isCandidate(p)
}

// eligibleNodes returns the processes of other nodes that could found a cluster with
// this one. The lowest name comes first.
func (f *founding) eligibleNodes(seen []gossip.Member) []gossip.Member {
	self := f.dir.Identity()
	var others []gossip.Member
	for _, p := range seen {
		if p.Live() && p.Fresh && p.ClusterID == "" && p.Role != roleEdge && p.Expect == f.expect &&
			p.RaftAddr != "" && serverID(p) != self.ServerID() {
			others = append(others, p)
		}
	}
	sorting.Func(others, func(a, b gossip.Member) int {
		return compareNames(a.Node, a.Incarnation, b.Node, b.Incarnation)
	})
	return others
}

func compareNames(nodeA, incarnationA, nodeB, incarnationB string) int {
	return cmp.Or(cmp.Compare(nodeA, nodeB), cmp.Compare(incarnationA, incarnationB))
}

// hasLowestName says whether this node has a lower name than all others. They must be
// sorted.
func (f *founding) hasLowestName(others []gossip.Member) bool {
	self := f.dir.Identity()
	return len(others) == 0 ||
		compareNames(self.Node, self.Incarnation, others[0].Node, others[0].Incarnation) < 0
}

// missingCondition returns what prevents this node from becoming a candidate, "" if
// nothing does.
func (f *founding) missingCondition(others []gossip.Member) string {
	nodes := map[string]bool{f.dir.Identity().Node: true}
	for _, p := range others {
		nodes[p.Node] = true
	}
	switch {
	case len(nodes) < f.expect:
		return fmt.Sprintf("until %d new nodes with --bootstrap-expect %d see each other; it sees %d, itself included", f.expect, f.expect, len(nodes))
	case !f.hasLowestName(others):
		return fmt.Sprintf("for %s, which has the lowest name, to bootstrap the cluster", serverID(others[0]))
	}
	return ""
}

// becomeCandidate makes this node a candidate, and stores that on disk. It stays one
// until the candidacy is abandoned.
func (f *founding) becomeCandidate() (datadir.Promise, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	self, promise := f.dir.Identity(), f.dir.Promise()
	if f.hasPromised(promise) || f.isCandidate(promise) || self.ClusterID != "" {
		return promise, nil // a call of another node has changed the promise in between
	}
	promise = datadir.Promise{Bootstrapper: self.ServerID(), ClusterID: newClusterID()}
	if err := f.dir.SetPromise(promise); err != nil {
		return promise, fmt.Errorf("store the candidacy: %w", err)
	}
	f.log.Info("this node asks the other nodes to bootstrap a cluster with it", "cluster_id", promise.ClusterID)
	return promise, nil
}

// runCandidacy collects promises. Then it founds the cluster, abandons the candidacy,
// or leaves it for the next round.
func (f *founding) runCandidacy(ctx context.Context, promise datadir.Promise, others []gossip.Member) (string, error) {
	if !f.isCandidate(promise) {
		return "", nil
	}
	granted := f.collectPromises(ctx, promise, others)
	if len(granted) >= f.expect-1 {
		return "", f.foundCluster(promise)
	}
	if !f.hasLowestName(others) {
		return "", f.abandonCandidacy("a node with a lower name has appeared")
	}
	return fmt.Sprintf("for %d other nodes to agree to bootstrap; %d have agreed", f.expect-1, len(granted)), nil
}

// foundCluster founds the cluster after enough promises were given.
func (f *founding) foundCluster(promise datadir.Promise) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.dir.Promise() != promise || f.dir.Identity().ClusterID != "" {
		return nil // the candidacy was abandoned, because another cluster exists
	}
	if err := f.fence.recordBootstrap(promise.ClusterID); err != nil {
		return err
	}
	if err := f.dir.SetCluster(promise.ClusterID); err != nil {
		return fmt.Errorf("store the cluster id: %w", err)
	}
	f.log.Info("cluster bootstrapped", "cluster_id", promise.ClusterID)
	return f.bootstrapRaft(promise.ClusterID)
}

// bootstrapRaft bootstraps Raft and announces the new cluster.
func (f *founding) bootstrapRaft(clusterID string) error {
	if err := f.bootstrap(f.raftAddr); err != nil {
		return fmt.Errorf("bootstrap raft: %w", err)
	}
	f.announceCluster(clusterID)
	return nil
}

// announceCluster tells the other nodes through gossip that this node belongs to the
// cluster.
func (f *founding) announceCluster(clusterID string) {
	f.updateLocal(func(l *gossip.Local) { l.ClusterID, l.Fresh = clusterID, false })
}

// resumeBootstrap bootstraps Raft if the process had ended after it stored the cluster
// id and before the bootstrap.
func (f *founding) resumeBootstrap() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	self, promise := f.dir.Identity(), f.dir.Promise()
	if self.ClusterID == "" || !f.isCandidate(promise) || promise.ClusterID != self.ClusterID || !f.dir.Fresh() {
		return nil
	}
	return f.bootstrapRaft(self.ClusterID)
}

// abandonCandidacy ends this node's candidacy for good, if there is one.
func (f *founding) abandonCandidacy(why string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.abandonCandidacyLocked(why)
}

// abandonCandidacyLocked is abandonCandidacy for callers that hold the lock.
func (f *founding) abandonCandidacyLocked(why string) error {
	promise := f.dir.Promise()
	if !f.isCandidate(promise) || f.dir.Identity().ClusterID != "" {
		return nil
	}
	promise.Abandoned = true
	if err := f.dir.SetPromise(promise); err != nil {
		return fmt.Errorf("abandon candidacy: %w", err)
	}
	f.log.Info("this node no longer tries to bootstrap a cluster", "why", why, "cluster_id", promise.ClusterID)
	return nil
}

// Methods that other nodes call.
const (
	methodPromise       = "promise"
	methodPromiseStatus = "promise-status"
	methodAdopt         = "adopt"
	methodGossipAddr    = "gossip-addr"
	methodRefuse        = "refuse"
	methodRemove        = "remove"
	methodRetire        = "retire"
	methodStopTurn      = "stop-turn"
	methodTransfer      = "transfer"
	methodTransferTo    = "transfer-to"
)

// promiseRequest asks a node to promise that it will found the cluster ClusterID with
// the caller.
type promiseRequest struct {
	ClusterID string `json:"cluster_id"`
	Expect    int    `json:"expect"`
}

// promiseAnswer is the answer. If Refused is empty, the promise is given and on disk.
type promiseAnswer struct {
	Refused string `json:"refused,omitempty"`
}

// statusRequest asks a candidate whether its candidacy for ClusterID is over.
type statusRequest struct {
	ClusterID string `json:"cluster_id"`
}

// statusAnswer releases the node that asked from its promise if Over is true. A
// candidacy that is over stays so.
type statusAnswer struct {
	Over bool `json:"over"`
}

func (f *founding) registerHandlers(peers Peers) {
	handleCall(peers, methodPromise, func(_ context.Context, from peer.Identity, req promiseRequest) (any, error) {
		return f.handlePromiseRequest(from.ServerID(), req)
	})
	handleCall(peers, methodPromiseStatus, func(_ context.Context, _ peer.Identity, req statusRequest) (any, error) {
		return f.candidacyStatus(req), nil
	})
}

// handlePromiseRequest answers a candidate. A promise is on disk before it is answered.
func (f *founding) handlePromiseRequest(founder string, req promiseRequest) (promiseAnswer, error) {
	clusters := clusterIDs(f.processes())
	f.mu.Lock()
	defer f.mu.Unlock()
	asked := datadir.Promise{Bootstrapper: founder, ClusterID: req.ClusterID}
	if f.dir.Promise() == asked {
		return promiseAnswer{}, nil
	}
	if reason := f.refusalReason(req, clusters); reason != "" {
		return promiseAnswer{Refused: reason}, nil
	}
	if err := f.dir.SetPromise(asked); err != nil {
		return promiseAnswer{}, fmt.Errorf("store the promise: %w", err)
	}
	f.log.Info("this node has agreed to bootstrap a cluster", "with", founder, "cluster_id", req.ClusterID)
	return promiseAnswer{}, nil
}

// refusalReason returns why this node gives no promise now, "" if it can. clusters are
// the clusters that it sees. The caller holds the lock.
func (f *founding) refusalReason(req promiseRequest, clusters []string) string {
	self, given := f.dir.Identity(), f.dir.Promise()
	switch {
	case self.ClusterID != "":
		return fmt.Sprintf("%s belongs to cluster %s", self.ServerID(), self.ClusterID)
	case len(clusters) > 0:
		return fmt.Sprintf("%s sees cluster %v and waits to be adopted by its leader", self.ServerID(), clusters)
	case waitsForAdmission(f.processes()) != "":
		return fmt.Sprintf("%s waits for the only voter of a cluster to return", self.ServerID())
	case f.isSettling():
		return fmt.Sprintf("%s is still looking for an existing cluster", self.ServerID())
	case f.edge:
		return fmt.Sprintf("%s is an edge", self.ServerID())
	case req.ClusterID == "":
		return "the request names no cluster"
	case f.expect == 0:
		return fmt.Sprintf("%s has no --bootstrap-expect and only joins a cluster", self.ServerID())
	case req.Expect != f.expect:
		return fmt.Sprintf("%s expects %d nodes, not %d: give all nodes the same --bootstrap-expect", self.ServerID(), f.expect, req.Expect)
	case f.isCandidate(given):
		return fmt.Sprintf("%s is trying to bootstrap a cluster itself", self.ServerID())
	case f.hasPromised(given):
		return fmt.Sprintf("%s has agreed to bootstrap cluster %s with %s", self.ServerID(), given.ClusterID, given.Bootstrapper)
	}
	return ""
}

// candidacyStatus says whether a candidacy of this node is over. It is not while it is
// stored on disk as not abandoned, and never once it has founded its cluster.
func (f *founding) candidacyStatus(req statusRequest) statusAnswer {
	f.mu.Lock()
	defer f.mu.Unlock()
	promise := f.dir.Promise()
	runs := f.isCandidate(promise) && promise.ClusterID == req.ClusterID
	return statusAnswer{Over: !runs && f.dir.Identity().ClusterID != req.ClusterID}
}

// collectPromises asks all others for a promise at the same time, and returns the names
// of the nodes that gave it.
func (f *founding) collectPromises(ctx context.Context, promise datadir.Promise, others []gossip.Member) map[string]bool {
	granted := make(map[string]bool)
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, other := range others {
		if other.Node == f.dir.Identity().Node {
			continue
		}
		asking.Go(func() {
			if f.requestPromise(ctx, promise, other) {
				mu.Lock()
				defer mu.Unlock()
				granted[other.Node] = true
			}
		})
	}
	asking.Wait()
	return granted
}

// requestPromise asks one node for its promise, and says whether it has given it.
func (f *founding) requestPromise(ctx context.Context, promise datadir.Promise, other gossip.Member) bool {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var answer promiseAnswer
	req := promiseRequest{ClusterID: promise.ClusterID, Expect: f.expect}
	err := f.peers.Call(ctx, other.RaftAddr, serverID(other), methodPromise, req, &answer)
	switch {
	case err != nil:
		f.log.Debug("a node did not respond to the bootstrap request", "other", serverID(other), "error", err)
	case answer.Refused != "":
		f.log.Debug("a node refused the bootstrap request", "other", serverID(other), "reason", answer.Refused)
	}
	return err == nil && answer.Refused == ""
}

// askFounder asks the candidate to which this node gave its promise whether the
// candidacy is over, and if so releases the promise.
func (f *founding) askFounder(ctx context.Context, promise datadir.Promise, seen []gossip.Member) (string, error) {
	waits := fmt.Sprintf("for %s, with which it has agreed to bootstrap cluster %s; if that node is gone for good, empty the data directory of this one",
		promise.Bootstrapper, promise.ClusterID)
	founder, ok := currentProcesses(seen, serverID)[promise.Bootstrapper]
	if !ok {
		return waits, nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var answer statusAnswer
	err := f.peers.Call(ctx, founder.RaftAddr, promise.Bootstrapper, methodPromiseStatus, statusRequest{ClusterID: promise.ClusterID}, &answer)
	if err != nil || !answer.Over {
		return waits, nil
	}
	return "", f.releasePromise(promise)
}

// releasePromise marks the promise as abandoned, after its candidate has given up.
func (f *founding) releasePromise(promise datadir.Promise) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.dir.Promise() != promise {
		return nil
	}
	promise.Abandoned = true
	if err := f.dir.SetPromise(promise); err != nil {
		return fmt.Errorf("release the promise: %w", err)
	}
	return nil
}

// adoptRequest asks a node to join the caller's cluster. The leader also sends it to a
// member, to verify which server answers at an address.
type adoptRequest struct {
	ClusterID string `json:"cluster_id"`
}

// adopter handles the requests of a leader to join its cluster.
type adopter struct{ *founding }

func (a adopter) registerHandler(peers Peers) {
	handleCall(peers, methodAdopt, func(_ context.Context, from peer.Identity, req adoptRequest) (any, error) {
		return struct{}{}, a.acceptAdoption(from, req.ClusterID)
	})
}

// acceptAdoption makes this node a member of the caller's cluster, and stores that on
// disk before it returns.
func (a adopter) acceptAdoption(from peer.Identity, clusterID string) error {
	clusters := clusterIDs(a.processes())
	a.mu.Lock()
	defer a.mu.Unlock()
	self := a.dir.Identity()
	switch {
	case clusterID == "" || from.ClusterID != clusterID:
		return fmt.Errorf("%s does not belong to cluster %q", from.ServerID(), clusterID)
	case self.ClusterID == clusterID:
		return nil
	case self.ClusterID != "":
		return fmt.Errorf("%s belongs to cluster %s, not to %s", self.ServerID(), self.ClusterID, clusterID)
	case !a.dir.Fresh():
		return errors.New("this node has Raft state of an unknown cluster")
	case len(clusters) > 1:
		return fmt.Errorf("%s sees more than one cluster and joins none of them: %v", self.ServerID(), clusters)
	}
	if err := a.abandonCandidacyLocked("a cluster exists"); err != nil {
		return err
	}
	if err := a.dir.SetCluster(clusterID); err != nil {
		return fmt.Errorf("store the cluster id: %w", err)
	}
	a.log.Info("this node has joined a cluster", "cluster_id", clusterID, "by", from.ServerID())
	a.announceCluster(clusterID)
	return nil
}
