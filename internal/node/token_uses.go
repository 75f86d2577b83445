package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/gossip"
)

// askTokenUses gets the uses of one node if it is a call, and those of all nodes if it is a query to the leader.
// Only the leader is sure to reach every node.
const askTokenUses = "token-uses"

// tokenUses says when clients last sent each token, by the tokens' ids.
type tokenUses struct {
	Used     map[string]wire.Time `json:"used"`
	Complete bool                 `json:"complete"` // no node is left out
}

// AddTokenUses adds the uses on the other nodes, and reports whether every node has responded.
func (n *Node) AddTokenUses(ctx context.Context, used map[string]wire.Time) (complete bool) {
	ctx, cancel := context.WithTimeout(ctx, askLeaderFor)
	defer cancel()

	var all tokenUses
	if link := n.uplink.Link(); link == nil || link.Ask(ctx, askTokenUses, nil, &all) != nil {
		all = n.gatherTokenUses(ctx)
	}
	mergeUses(used, all.Used)
	return all.Complete
}

// gatherTokenUses calls the other nodes. It does not wait for those that gossip knows to be gone.
func (n *Node) gatherTokenUses(ctx context.Context) tokenUses {
	ctx, cancel := context.WithTimeout(ctx, askLeaderFor-100*time.Millisecond) // a follower must still get the result
	defer cancel()

	servers, err := n.store.Servers()
	members, reports := n.gossip.Members(), make([]map[string]wire.Time, len(servers))
	var calls sync.WaitGroup
	for i, s := range servers {
		if s.ID == n.serverID {
			reports[i] = n.api.TokenUses()
		} else if slices.ContainsFunc(members, func(m gossip.Member) bool { return m.Live() && serverOf(&m) == s.ID }) {
			addr, _ := n.addresses.Addr(s.ID)
			calls.Go(func() { _ = n.port.Call(ctx, addr, s.ID, askTokenUses, nil, &reports[i]) }) // a failure leaves nil
		}
	}
	calls.Wait()

	all := tokenUses{Used: map[string]wire.Time{}, Complete: err == nil}
	for _, report := range reports {
		all.Complete = all.Complete && report != nil
		mergeUses(all.Used, report)
	}
	return all
}

func mergeUses(into, from map[string]wire.Time) {
	for id, at := range from {
		into[id] = max(into[id], at)
	}
}
