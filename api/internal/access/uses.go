package access

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// tokenUse is a watch, long poll or session that must end when its token does.
type tokenUse struct {
	who Caller
	end func(error)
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
}

// OnTokenEnd calls end with the problem once the caller's token is revoked or has expired.
// end must not block. The caller must call stop, and may do so more than once. After RefreshTicket
// it must call stop and OnTokenEnd again.
func (g *Guard) OnTokenEnd(who Caller, end func(error)) (stop func()) {
	u, group, use := &g.tokenUses, groupOf(who), &tokenUse{who, end}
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
	return func() { u.remove(group, use) }
}

// remove removes a use, and reports whether it was there.
func (u *tokenUses) remove(group useGroup, use *tokenUse) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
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
	u := &g.tokenUses
	u.mu.Lock()
	groups := slices.Collect(maps.Keys(u.byGroup))
	u.mu.Unlock()
	for _, group := range groups {
		if !g.hasEnded(group) {
			continue
		}
		u.mu.Lock()
		uses := slices.Collect(maps.Keys(u.byGroup[group]))
		u.mu.Unlock()
		for _, use := range uses {
			// A ticket may have been refreshed a moment ago.
			if reason := g.whyInvalid(use.who.Token); reason != "" && u.remove(group, use) {
				use.end(g.refuseCaller(use.who, reason))
			}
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
