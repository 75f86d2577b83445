package access

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/registry"
)

// tokenUse is a watch, long poll or session that must end when its token does.
type tokenUse struct {
	who     Caller
	end     func(error)
	recheck func() // see TrackStream
}

// useGroup identifies the uses that end together: those of one token, or of the tickets that have
// one key and expire in one second. So the cost of a sweep does not grow with the number of tickets.
type useGroup struct {
	token   *knownToken
	key     *knownKey
	expires time.Time
}

func groupOf(who Caller) useGroup {
	if t := who.ticket(); t != nil {
		return useGroup{key: t.key, expires: t.Expires}
	}
	return useGroup{token: who.Token}
}

// tokenUses holds all uses. One timer checks their tokens, and the last use stops it.
type tokenUses struct {
	mu      sync.Mutex // guards the fields below
	byGroup map[useGroup]map[*tokenUse]struct{}
	timer   *time.Timer
	bans    uint64                 // version of the bans at the last sweep
	fresh   map[*tokenUse]useGroup // uses of tickets that began since, perhaps admitted before that version
}

// OnTokenEnd calls end with the problem once the caller's token is revoked or has expired.
// end must not block. The caller must call stop, and may do so more than once. After RefreshTicket
// it must call stop and OnTokenEnd again.
func (g *Guard) OnTokenEnd(who Caller, end func(error)) (stop func()) {
	return g.track(&tokenUse{who, end, func() {}})
}

func (g *Guard) track(use *tokenUse) (stop func()) {
	u, group := &g.tokenUses, groupOf(use.who)
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.byGroup) == 0 {
		u.byGroup = make(map[useGroup]map[*tokenUse]struct{})
		u.fresh = make(map[*tokenUse]useGroup)
		u.timer = time.AfterFunc(tokenSweepEvery, g.sweepTokens)
	}
	if u.byGroup[group] == nil {
		u.byGroup[group] = make(map[*tokenUse]struct{})
	}
	u.byGroup[group][use] = struct{}{}
	if group.key != nil {
		u.fresh[use] = group
	}
	return func() { u.remove(group, use) }
}

// remove removes a use, and reports whether it was there.
func (u *tokenUses) remove(group useGroup, use *tokenUse) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.fresh, use)
	_, found := u.byGroup[group][use]
	if delete(u.byGroup[group], use); len(u.byGroup[group]) == 0 {
		delete(u.byGroup, group)
	}
	if len(u.byGroup) == 0 {
		u.timer.Stop()
	}
	return found
}

// sweepTokens ends the uses of tokens that are no longer valid.
func (g *Guard) sweepTokens() {
	var bans uint64
	g.node.View(func(r *registry.Replica, _ time.Duration) { bans = r.BansVersion() })
	u := &g.tokenUses
	u.mu.Lock()
	groups, due, newBans := slices.Collect(maps.Keys(u.byGroup)), u.fresh, bans != u.bans
	u.fresh, u.bans = make(map[*tokenUse]useGroup), bans
	u.mu.Unlock()
	for _, group := range groups {
		if newBans && group.key != nil || g.hasEnded(group) {
			u.mu.Lock()
			for use := range u.byGroup[group] {
				due[use] = group
			}
			u.mu.Unlock()
		}
	}
	for use, group := range due {
		// A ticket may have been refreshed a moment ago.
		if reason := g.whyInvalid(use.who.Token); reason != "" && u.remove(group, use) {
			use.end(g.refuseCaller(use.who, reason))
		} else if reason == "" && g.HasBans(use.who) {
			use.recheck()
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.byGroup) > 0 {
		u.timer.Reset(tokenSweepEvery)
	}
}

func (g *Guard) hasEnded(group useGroup) bool {
	if group.token != nil {
		return g.whyInvalid(group.token) != ""
	}
	return g.whyTicketInvalid(group.key, group.expires) != ""
}
