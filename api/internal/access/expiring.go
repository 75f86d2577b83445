package access

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/registry"
)

const (
	// expiringWithin is how long before its expiry a token is listed.
	expiringWithin = 14 * 24 * time.Hour
	// inUseFor is how long a token counts as in use after a request. It spans the pause of a daily job.
	inUseFor = 25 * time.Hour
	// replacedInUseFor is inUseFor for a token with a successor. It spans the pause between heartbeats.
	replacedInUseFor = time.Minute
	// maxExpiring limits the list.
	maxExpiring = 100
)

// ExpiringTokens lists the tokens that clients of this node use, and that expire soon or have expired, the earliest
// first. Only operators and admins get any, and only the tokens whose namespaces they cover.
func (g *Guard) ExpiringTokens(who Caller, now time.Time) []wire.ExpiringToken {
	if who.HasTicket() || who.Token != nil && !who.Token.grants(PermissionReadCluster) {
		return nil
	}

	used := g.knownTokens.lastUses(now.Add(expiringWithin))
	if len(used) == 0 {
		return nil
	}

	var stored []registry.Token
	g.node.View(func(r *registry.Replica, _ time.Duration) { stored = r.Tokens() })
	return listExpiring(who, stored, used, now)
}

// lastUses returns when the tokens that expire before a time were last used, by their ids. Every request and open
// stream keeps the check of its token fresh, so requests do no extra work for this.
func (k *knownTokens) lastUses(before time.Time) map[string]time.Time {
	k.mu.Lock()
	known := slices.Collect(maps.Values(k.byHash))
	k.mu.Unlock()

	used := make(map[string]time.Time)
	for _, t := range known {
		if check := t.checked.Load(); check != nil && t.ExpiresAt != 0 && t.ExpiresAt < before.UnixMilli() && check.at.After(used[t.ID]) {
			used[t.ID] = check.at
		}
	}
	return used
}

func listExpiring(who Caller, stored []registry.Token, used map[string]time.Time, now time.Time) (list []wire.ExpiringToken) {
	stored = slices.DeleteFunc(stored, func(t registry.Token) bool { return t.RevokedAt != 0 })
	sorting.Func(stored, func(a, b registry.Token) int {
		return cmp.Or(cmp.Compare(a.ExpiresAt, b.ExpiresAt), cmp.Compare(a.ID, b.ID))
	})

	byName := make(map[string][]*registry.Token)
	for i := range stored {
		byName[stored[i].Name] = append(byName[stored[i].Name], &stored[i])
	}

	for i := 0; i < len(stored) && len(list) < maxExpiring; i++ {
		t := &stored[i]
		at, isUsed := used[t.ID]
		if !isUsed || now.Sub(at) > inUseFor || !who.coversNamespacesOf(t) {
			continue
		}
		if now.Sub(at) > replacedInUseFor && slices.ContainsFunc(byName[t.Name], func(next *registry.Token) bool { return succeeds(next, t) }) {
			continue
		}
		list = append(list, wire.ExpiringToken{ID: t.ID, Name: t.Name, ExpiresAt: wire.Time(t.ExpiresAt), UsedAt: wire.Time(at.UnixMilli())})
	}
	return list
}

// succeeds reports whether next is newer than old, lasts longer, and has the same rights.
func succeeds(next, old *registry.Token) bool {
	return next.CreatedAt > old.CreatedAt && (next.ExpiresAt == 0 || next.ExpiresAt > old.ExpiresAt) && next.Role == old.Role &&
		slices.Equal(next.Namespaces, old.Namespaces) && slices.Equal(next.IDs, old.IDs) && slices.Equal(next.Services, old.Services)
}

func (c Caller) coversNamespacesOf(t *registry.Token) bool {
	if c.Token == nil || len(c.Token.Namespaces) == 0 {
		return true
	}
	return len(t.Namespaces) > 0 && !slices.ContainsFunc(t.Namespaces, func(ns string) bool { return !c.Token.coversNamespace(ns) })
}
