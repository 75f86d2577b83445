package access

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/policy"
)

func TestOnlyTokensInUseAreListedAsExpiring(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	team := Caller{Token: &knownToken{Token: policy.Token{Namespaces: []string{"shop"}}}}

	for name, c := range map[string]struct {
		who        Caller
		token      policy.Token
		left, idle time.Duration
		listed     bool
	}{
		"a weekly job":             {left: day, idle: 7 * day, listed: true},
		"idle":                     {left: day, idle: 9 * day},
		"revoked":                  {token: policy.Token{RevokedAt: 1}, left: day},
		"expired after its work":   {left: -time.Hour, idle: 2 * time.Hour},
		"expired, and still sent":  {left: -time.Hour, idle: time.Minute, listed: true},
		"the team's own":           {who: team, token: policy.Token{Namespaces: []string{"shop"}}, left: day, listed: true},
		"shared with another team": {who: team, token: policy.Token{Namespaces: []string{"bank", "shop"}}, left: day},
		"unbound, for a team":      {who: team, left: day},
	} {
		c.token.ID, c.token.ExpiresAt = "old", now.Add(c.left).UnixMilli()
		list := listExpiring(c.who, []policy.Token{c.token}, map[string]wire.Time{"old": wire.Time(now.Add(-c.idle).UnixMilli())}, now)
		if (len(list) == 1) != c.listed {
			t.Errorf("%s: got %v", name, list)
		}
	}
}
