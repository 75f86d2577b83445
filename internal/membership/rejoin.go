package membership

import (
	"context"
	"sync"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/peer"
)

// rejoinRounds is the number of intervals between two searches for missing voters.
const rejoinRounds = 4

// rejoiner joins the gossip of voters that Raft's configuration lists and gossip does not see.
// A restarted node thus finds its cluster even if its --join is missing or outdated.
//
// It asks over the peer port first, which verifies the server and its cluster: the address of a
// node that left may belong to another cluster by now.
type rejoiner struct{ config *Config }

func (r rejoiner) registerHandler() {
	r.config.Peers.HandleCall(methodGossipAddr, func(context.Context, peer.Identity, []byte) (any, error) {
		return r.config.Gossip.Addr(), nil
	})
}

// run needs its own goroutine, because a call to a dead voter takes the whole timeout.
func (r rejoiner) run(ctx context.Context) {
	for backoff.Sleep(ctx, rejoinRounds*r.config.Interval) {
		servers, err := r.config.Store.Servers()
		if err != nil {
			continue
		}
		processes := currentProcesses(r.config.Gossip.Processes(), serverID)
		var calls sync.WaitGroup
		for _, s := range servers {
			if p := processes[s.ID]; s.Voter && !p.Self && !p.Live() {
				calls.Go(func() {
					if err := r.joinVoter(ctx, s.ID, s.Addr); err != nil {
						r.config.Logger.Debug("cannot join the gossip of a voter", "server", s.ID, "error", err)
					}
				})
			}
		}
		calls.Wait()
	}
}

// joinVoter asks a voter for its gossip address and joins it.
func (r rejoiner) joinVoter(ctx context.Context, id, raftAddr string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	var gossipAddr string
	if err := r.config.Peers.Call(ctx, raftAddr, id, methodGossipAddr, nil, &gossipAddr); err != nil {
		return err
	}
	return r.config.Gossip.Join(gossipAddr)
}
