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
	group   useGroup
}

// useGroup identifies the uses that end together: those of one token, or of the tickets that have
// one key and expire in one second. So a sweep looks at each ticket only after the bans have changed.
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
	bans    uint64      // version of the bans at the last sweep
	fresh   []*tokenUse // uses of tickets that began since, perhaps admitted before that version
}

// OnTokenEnd calls end with the problem once the caller's token is revoked or has expired.
// end must not block. The caller must call stop, and may do so more than once. After RefreshTicket
// it must call stop and OnTokenEnd again.
func (g *Guard) OnTokenEnd(who Caller, end func(error)) (stop func()) {
	return g.track(who, end, func() {})
}

func (g *Guard) track(who Caller, end func(error), recheck func()) (stop func()) {
	u, group := &g.tokenUses, groupOf(who)
	use := &tokenUse{who, end, recheck, group}
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.byGroup) == 0 {
		u.byGroup = make(map[useGroup]map[*tokenUse]struct{})
		u.timer = time.AfterFunc(tokenSweepEvery, g.sweepTokens)
	}
	if u.byGroup[group] == nil {
		u.byGroup[group] = make(map[*tokenUse]struct{})
	}
	u.byGroup[group][use] = struct{}{}
	if group.key != nil {
		u.fresh = append(u.fresh, use)
	}
	return func() { u.remove(use) }
}

// remove removes a use, and reports whether it was there.
func (u *tokenUses) remove(use *tokenUse) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	group := use.group
	_, found := u.byGroup[group][use]
	if delete(u.byGroup[group], use); len(u.byGroup[group]) == 0 {
		delete(u.byGroup, group)
	}
	if len(u.byGroup) == 0 {
		u.timer.Stop()
		u.fresh = nil
	}
	return found
}

// sweepTokens ends the uses of tokens that are no longer valid.
func (g *Guard) sweepTokens() {
	var bans uint64
	g.node.View(func(r *registry.Replica, _ time.Duration) { bans = r.Policy().BansVersion() })
	u := &g.tokenUses
	u.mu.Lock()
	groups, unchecked := slices.Collect(maps.Keys(u.byGroup)), u.fresh
	if bans != u.bans {
		unchecked = nil
		for group, uses := range u.byGroup {
			if group.key != nil {
				unchecked = slices.AppendSeq(unchecked, maps.Keys(uses))
			}
		}
	}
	u.fresh, u.bans = nil, bans
	u.mu.Unlock()
	due := g.withBans(unchecked)
	for _, group := range groups {
		if g.hasEnded(group) {
			u.mu.Lock()
			due = slices.AppendSeq(due, maps.Keys(u.byGroup[group]))
			u.mu.Unlock()
		}
	}
	for _, use := range due {
		if reason := g.whyInvalid(use.who.Token); reason == "" { // a ban from a room, or a ticket that was just refreshed
			use.recheck()
		} else if u.remove(use) {
			use.end(g.refuseCaller(use.who, reason))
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
