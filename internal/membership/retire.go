package membership

import (
	"context"
	"slices"
	"time"

	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/peer"
)

const (
	// retirePause is the pause between two queries of a stopping voter.
	retirePause = 200 * time.Millisecond
	// retireLeaderless is how long a stopping voter waits while no leader responds.
	retireLeaderless = 5 * time.Second
)

// Retire waits until a spare has taken over the vote of this node, which has left gossip and is
// about to stop. So the cluster keeps its majority if several voters are stopped at once. Retire
// returns at once if no spare waits, and when ctx ends. Run must still be running.
func (m *Membership) Retire(ctx context.Context) {
	self := m.config.Dir.Identity().ServerID()
	for heard := time.Now(); time.Since(heard) < retireLeaderless; {
		if v := m.currentView(); !v.hasSuccessor(self, func(string) bool { return true }) {
			return
		}
		switch wait, err := m.askToRetire(ctx); {
		case err == nil && wait:
			heard = time.Now()
		case wasReached(err): // the leader moves no vote
			return
		}
		if !backoff.Sleep(ctx, retirePause) {
			return
		}
	}
}

// askToRetire asks the leader whether this node should wait for a spare. If this node leads,
// it hands over as soon as there is a voter that is not stopping. If that fails, it leads until
// the others can elect a leader, who then moves its vote.
func (m *Membership) askToRetire(ctx context.Context) (wait bool, err error) {
	if m.config.Store.IsLeader() {
		return m.HandOver(ctx) == nil || !m.othersCanElect(), nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err = m.callLeader(ctx, methodRetire, nil, &wait)
	return wait, err
}

// othersCanElect says whether the voters that are not stopping are a majority without this leader.
func (m *Membership) othersCanElect() bool {
	v, staying := m.currentView(), 0
	for _, s := range v.Servers {
		if s.Voter && s.ID != v.Self && v.inContact(s.ID) && !v.hasLeft(s.ID) {
			staying++
		}
	}
	return staying > countVoters(v.Servers)/2 && len(m.changeLock) == 0
}

// handleRetire tells a stopping voter whether to wait. A node that has just lost or won the
// leadership cannot know, and says yes.
func (m *Membership) handleRetire(_ context.Context, from peer.Identity, _ []byte) (any, error) {
	v := m.currentView()
	return !m.config.Store.IsLeader() || v.hasSuccessor(from.ServerID(), func(id string) bool {
		contact, heard := v.Contacts[id]
		return !heard || v.inContact(id) && !contact.Aside
	}), nil
}

// hasSuccessor says whether a server is one of several voters, and either a vote is being moved or a
// spare that responds is a server, too.
func (v *View) hasSuccessor(id string, responds func(id string) bool) bool {
	waits := func(p gossip.Member) bool { return v.rank(serverID(p)) >= 0 && responds(serverID(p)) }
	return isVoter(v.Servers, id) && countVoters(v.Servers) > 1 && (v.hasSurplus() || slices.ContainsFunc(v.spares(), waits))
}
