package access

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/policy"
)

const (
	// expiringWithin is how long before its expiry a token is listed.
	expiringWithin = 14 * 24 * time.Hour
	// inUseFor is how long a token counts as in use after a request. It spans the pause of a weekly job.
	inUseFor = 8 * 24 * time.Hour
	// maxExpiring limits the list.
	maxExpiring = 100
)

// ExpiringTokens lists the tokens that clients of this node use, and that expire soon or have expired, the earliest
// first. Only operators and admins get any, and only the tokens whose namespaces they cover.
func (g *Guard) ExpiringTokens(who Caller, now time.Time) []wire.ExpiringToken {
	if !who.ReadsCluster() {
		return nil
	}

	used := g.LastUses()

	var stored []policy.Token
	g.node.View(func(r *registry.Replica, _ time.Duration) {
		for id := range used {
			if t, found := r.Policy().Token(id); found && t.ExpiresAt != 0 && t.ExpiresAt < now.Add(expiringWithin).UnixMilli() {
				stored = append(stored, t)
			}
		}
	})
	return listExpiring(who, stored, used, now)
}

// LastUses returns when clients last sent each token to this node, by the tokens' ids. Every request and open
// stream keeps the check of its token fresh, so requests do no extra work for this.
func (g *Guard) LastUses() map[string]wire.Time {
	k := &g.knownTokens
	k.mu.Lock()
	known := slices.Collect(maps.Values(k.byHash))
	k.mu.Unlock()

	used := make(map[string]wire.Time)
	for _, t := range known {
		if check := t.checked.Load(); check != nil {
			used[t.ID] = max(used[t.ID], wire.Time(check.at.UnixMilli()))
		}
	}
	return used
}

func listExpiring(who Caller, stored []policy.Token, used map[string]wire.Time, now time.Time) (list []wire.ExpiringToken) {
	for _, t := range stored {
		at := used[t.ID]
		finished := int64(at) < t.ExpiresAt && t.ExpiresAt <= now.UnixMilli() // it has expired, and nobody has sent it since
		if t.RevokedAt == 0 && !finished && now.Sub(at.Time()) <= inUseFor && who.coversNamespacesOf(&t) {
			list = append(list, wire.ExpiringToken{ID: t.ID, Name: t.Name, ExpiresAt: wire.Time(t.ExpiresAt), UsedAt: at})
		}
	}

	sorting.Func(list, func(a, b wire.ExpiringToken) int {
		return cmp.Or(cmp.Compare(a.ExpiresAt, b.ExpiresAt), cmp.Compare(a.ID, b.ID))
	})
	return list[:min(len(list), maxExpiring)]
}

func (c Caller) coversNamespacesOf(t *policy.Token) bool {
	if c.Token == nil || len(c.Token.Namespaces) == 0 {
		return true
	}
	return len(t.Namespaces) > 0 && !slices.ContainsFunc(t.Namespaces, func(ns string) bool { return !c.Token.coversNamespace(ns) })
}
