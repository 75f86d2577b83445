package datadir

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
)

// Identity names a node.
type Identity struct {
	// Node is the node id, which the operator chooses.
	Node string
	// Incarnation is created with the data directory: 16 random hexadecimal digits. A
	// node whose disk was wiped gets another incarnation. It is then another Raft server
	// and cannot vote a second time as the old one.
	Incarnation string
	// ClusterID is "" until the node belongs to a cluster. After that it never changes.
	ClusterID string
}

// ServerID returns the raft.ServerID of this node: "n1/0123456789abcdef".
func (i Identity) ServerID() string { return i.Node + "/" + i.Incarnation }

// NewID returns 16 random hexadecimal digits, for an incarnation or a cluster.
func NewID() string {
	var b [8]byte
	rand.Read(b[:]) // never fails: crypto/rand ends the process instead
	return hex.EncodeToString(b[:])
}

// Identity returns the identity of the node.
func (d *Dir) Identity() Identity {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.node.identity()
}

// ReadIdentity reads the identity from a data directory, which may be in use. The error is a
// *damage.Error, or that of reading node.json.
func ReadIdentity(path string) (Identity, error) {
	f, err := readNodeFile(path)
	if err != nil {
		return Identity{}, err
	}
	return f.identity(), nil
}

// SetCluster stores durably to which cluster the node belongs. It fails if the node
// belongs to another cluster already.
func (d *Dir) SetCluster(id string) error {
	return d.update(func(f *nodeFile) error {
		if f.ClusterID != "" && f.ClusterID != id {
			return fmt.Errorf("node belongs to cluster %s already, not to %s", f.ClusterID, id)
		}
		f.ClusterID = id
		return nil
	})
}

// SetRecoveredCluster stores durably the id of the cluster that a recovery creates, and drops the
// promise. former is the id of the old cluster while the recovery is incomplete, and then "".
func (d *Dir) SetRecoveredCluster(id, former string) error {
	return d.update(func(f *nodeFile) error {
		f.ClusterID = id
		f.Recovering = former
		f.Promise = Promise{}
		return nil
	})
}

// Recovering reports whether a recovery has begun and is incomplete.
func (d *Dir) Recovering() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.node.Recovering != ""
}

// Promise is a durable promise of a node to bootstrap a cluster with one server, and with
// no other. The zero value is no promise.
type Promise struct {
	Bootstrapper string `json:"founder,omitempty"` // server id of the node that bootstraps
	ClusterID    string `json:"cluster_id,omitempty"`
	Abandoned    bool   `json:"abandoned,omitempty"`
}

// Promise returns the last promise of this node.
func (d *Dir) Promise() Promise {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.node.Promise
}

// SetPromise stores a promise durably. The caller decides whether the node may make it.
func (d *Dir) SetPromise(p Promise) error {
	return d.update(func(f *nodeFile) error {
		f.Promise = p
		return nil
	})
}
