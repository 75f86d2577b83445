package membership

import (
	"errors"
	"fmt"
	"sync"

	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/raftstore/datadir"
)

// ErrFenced is passed to OnRefused, and returned by OpenFence at every later start, if this
// node has bootstrapped a second cluster by accident.
var ErrFenced = errors.New("this node has bootstrapped a second cluster and must not serve")

// FenceRemedy tells the operator what to do about ErrFenced.
const FenceRemedy = "to rejoin the original cluster, empty this node's data directory and start it with --join naming the other nodes; " +
	"only if that cluster is gone for good, stop its remaining nodes and start this node once with --bootstrap-expect 1 and without --join, which keeps its data"

// FencedBy describes the peer that has fenced the node with this data directory, or returns "".
func FencedBy(dataDir string) (string, error) {
	origin, err := datadir.ReadOrigin(dataDir)
	if err != nil || origin.ClusterID == "" { // without a cluster of its own the node can still join
		return "", err
	}
	return origin.FencedBy, nil
}

// Intent is what a node's settings say about running alone.
type Intent int

// The intents.
const (
	WithOthers      Intent = iota // the node joins or expects other nodes
	ImplicitlyAlone               // it has neither other nodes in --join nor --bootstrap-expect
	ExplicitlyAlone               // it has --bootstrap-expect 1, and no other nodes in --join
)

// Fence stops a sole voter that bootstrapped implicitly when another cluster turns out to list
// it. Such a node has lost its disk, and both clusters would grant the same ids.
//
// A cluster that an operator asked for is never fenced, because the other side may be a stray
// node with old data. That covers --bootstrap-expect, a recovery, and growth to a second voter.
type Fence struct {
	dir    Dir
	intent Intent

	mu     sync.Mutex // guards origin, and is held while it is written
	origin datadir.Origin
}

// OpenFence reads how the node bootstrapped. It returns ErrFenced if the node was fenced,
// unless the intent is ExplicitlyAlone, which lifts the fence permanently.
func OpenFence(dir Dir, intent Intent) (*Fence, error) {
	origin, err := dir.Origin()
	if err != nil {
		return nil, err
	}
	f := &Fence{dir: dir, intent: intent, origin: origin}
	self, promise := dir.Identity(), dir.Promise()
	switch {
	case promise.Bootstrapper != self.ServerID() || promise.ClusterID != self.ClusterID:
		// The node is new, has joined its cluster, or was recovered.
	case origin.ClusterID != self.ClusterID:
		// An earlier version bootstrapped, so the current settings are the only evidence.
		err = f.recordBootstrap(self.ClusterID)
	case origin.Implicit && intent == ExplicitlyAlone:
		err = f.recordBootstrap(self.ClusterID)
	case origin.FencedBy != "":
		err = fencedError(origin.FencedBy)
	}
	if err != nil {
		return nil, err
	}
	return f, nil
}

func fencedError(by string) error {
	return fmt.Errorf("%w: it started without data and without --join, but %s lists its name and address; %s", ErrFenced, by, FenceRemedy)
}

// recordBootstrap must be called before the cluster id is stored.
func (f *Fence) recordBootstrap(clusterID string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.forbidsBootstrapLocked() {
		return fmt.Errorf("cannot bootstrap: %s lists this node", f.origin.FencedBy)
	}
	return f.storeLocked(datadir.Origin{ClusterID: clusterID, Implicit: f.intent == ImplicitlyAlone})
}

func (f *Fence) storeLocked(origin datadir.Origin) error {
	if err := f.dir.SetOrigin(origin); err != nil {
		return err
	}
	f.origin = origin
	return nil
}

func (f *Fence) forbidsBootstrapLocked() bool {
	return f.intent == ImplicitlyAlone && f.origin.FencedBy != "" && f.dir.Identity().ClusterID == ""
}

func (f *Fence) isArmedLocked() bool {
	return f.origin.Implicit && f.origin.FencedBy == "" && f.origin.ClusterID == f.dir.Identity().ClusterID
}

// disarmIfGrown disarms the fence permanently once the cluster has a second voter.
func (f *Fence) disarmIfGrown(servers []raftstore.Server) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.isArmedLocked() || countVoters(servers) < 2 {
		return nil
	}
	return f.storeLocked(datadir.Origin{ClusterID: f.origin.ClusterID})
}

// handleListing handles a peer of another cluster that lists this node. If that fences the
// node, it calls stop before it writes, so that a bad disk cannot keep the node serving.
func (f *Fence) handleListing(from peer.Identity, servers []raftstore.Server, stop func(error)) error {
	by := fmt.Sprintf("node %s of cluster %s", from.Node, from.ClusterID)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.intent == ImplicitlyAlone && f.dir.Identity().ClusterID == "" && f.origin == (datadir.Origin{}) {
		return f.storeLocked(datadir.Origin{FencedBy: by}) // nothing was served yet, so the node only waits
	}
	if !f.isArmedLocked() || countVoters(servers) > 1 {
		return nil
	}
	stop(fencedError(by))
	return f.storeLocked(datadir.Origin{ClusterID: f.origin.ClusterID, Implicit: true, FencedBy: by})
}

// waits returns why the node must not bootstrap, in the form of Membership.Waits, or "".
func (f *Fence) waits() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.forbidsBootstrapLocked() {
		return ""
	}
	return "to be adopted, because " + f.origin.FencedBy + " lists its name and address: start it with --join naming the other nodes, " +
		"or with --bootstrap-expect 1 if that cluster is gone for good"
}

// handlePredecessorDial connects the fence to the peer port.
func (m *Membership) handlePredecessorDial(from peer.Identity) {
	servers, err := m.config.Store.Servers()
	if err != nil {
		return // the peer dials again
	}
	if err := m.config.Fence.handleListing(from, servers, m.config.OnRefused); err != nil {
		m.log.Error("cannot record that this node must not serve; do not restart it with this data directory", "error", err)
	}
}
