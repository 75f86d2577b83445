// Package recovery decides whether a stopped node may become the only voter of a new cluster. It
// refuses while a majority of the old cluster responds. Package raftstore changes the files.
package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/registry/core"
)

// ErrNotRecovered is returned if a recovery is refused, because it is not needed or
// because this node cannot do it. Nothing was changed.
var ErrNotRecovered = errors.New("not recovered")

// probeWithin is how long another voter has to respond.
const probeWithin = 3 * time.Second

// methodProbe is the name of a call that no node has. A node that says so is alive.
const methodProbe = "probe"

// Recovery is a stopped node that may become the only voter of a new cluster, because
// the majority of its old one is lost.
type Recovery struct {
	*raftstore.Recovery
	Votes   bool     // false for a spare or an edge
	Voters  []string // node ids of all voters, including this one if it votes
	Answers []string // node ids of the other voters that responded
}

// Open reads the data directory of a stopped node and asks the other voters
// whether they are alive; a nil network means TCP. It returns ErrNotRecovered if a
// recovery is not needed or would be dangerous; other errors are those of
// raftstore.OpenRecovery. The caller must close the Recovery.
func Open(ctx context.Context, dataDir string, network peer.Network) (*Recovery, error) {
	stored, err := raftstore.OpenRecovery(dataDir)
	if err != nil {
		return nil, err
	}
	r := &Recovery{Recovery: stored}
	if err := r.checkNeeded(ctx, network); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// checkNeeded returns ErrNotRecovered unless this node is a member whose cluster has
// lost its majority, or the only voter and unable to start. A node that finds itself in its own
// Raft configuration has the cluster's state at least up to the entry that added it.
func (r *Recovery) checkNeeded(ctx context.Context, network peer.Network) error {
	own := r.Info().ServerID()
	member := false
	var others []raftstore.Server
	for _, s := range r.Servers() {
		member = member || s.ID == own
		if !s.Voter {
			continue
		}
		r.Voters = append(r.Voters, peer.NodeOf(s.ID))
		r.Votes = r.Votes || s.ID == own
		if s.ID != own {
			others = append(others, s)
		}
	}
	switch {
	case !member:
		return fmt.Errorf("%w: %s has not received the state of its cluster, or was removed from it; recover another node, or restore a backup in a new cluster", ErrNotRecovered, peer.NodeOf(own))
	case len(others) == 0 && r.SnapshotDamaged():
		return nil
	case len(others) == 0:
		return fmt.Errorf("%w: %s is the only voter already; just start it", ErrNotRecovered, peer.NodeOf(own))
	}
	if err := r.probeVoters(ctx, network, others); err != nil {
		return err
	}
	switch majority := len(r.Voters)/2 + 1; {
	case !r.Votes && len(r.Answers) >= majority:
		return fmt.Errorf("%w: these voters respond: %s; they are a majority of %s: start this node as usual, and nothing is lost",
			ErrNotRecovered, strings.Join(r.Answers, ", "), strings.Join(r.Voters, ", "))
	case r.Votes && len(r.Answers)+1 >= majority:
		return fmt.Errorf("%w: these voters respond: %s; with %s they are a majority of %s: start this node as usual, and nothing is lost",
			ErrNotRecovered, strings.Join(r.Answers, ", "), peer.NodeOf(own), strings.Join(r.Voters, ", "))
	}
	return nil
}

// probeVoters finds out which of the other voters are alive.
func (r *Recovery) probeVoters(ctx context.Context, network peer.Network, others []raftstore.Server) error {
	id := peer.Identity(r.Info().Identity)
	port, err := peer.Open(peer.Config{
		Network: network, Addr: "127.0.0.1:0", Identity: func() peer.Identity { return id },
		Rules: func() peer.Rules { return peer.Rules{Knows: core.LatestRules} },
	})
	if err != nil {
		return fmt.Errorf("open a port to ask the other voters: %w", err)
	}
	defer port.Close() //nolint:errcheck // the port accepted no connection
	ctx, cancel := context.WithTimeout(ctx, probeWithin)
	defer cancel()
	var asking sync.WaitGroup
	answers := make([]bool, len(others))
	for i, s := range others {
		asking.Go(func() {
			err := port.Call(ctx, s.Addr, s.ID, methodProbe, nil, nil)
			// A secured voter refuses this probe, which has no secret, and names itself.
			refusal, refused := errors.AsType[*peer.RefusedError](err)
			answers[i] = err == nil || errors.As(err, new(*peer.RemoteError)) ||
				refused && refusal.By.ServerID() == s.ID && refusal.By.ClusterID == id.ClusterID
		})
	}
	asking.Wait()
	for i, s := range others {
		if answers[i] {
			r.Answers = append(r.Answers, peer.NodeOf(s.ID))
		}
	}
	slices.Sort(r.Answers)
	return nil
}
