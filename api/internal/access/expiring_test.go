package access

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

func TestOnlyTokensInUseAreListedAsExpiring(t *testing.T) {
	now := time.Now()
	old := registry.Token{ID: "old", Name: "web", Role: wire.RoleService, CreatedAt: 1, ExpiresAt: now.Add(time.Hour).UnixMilli()}
	successor := registry.Token{ID: "new", Name: "web", Role: wire.RoleService, CreatedAt: 2}
	revoked, stranger := old, successor
	revoked.RevokedAt, stranger.Name = 3, "db"

	for name, c := range map[string]struct {
		stored []registry.Token
		idle   time.Duration
		listed bool
	}{
		"a daily job":              {[]registry.Token{old, stranger}, 24 * time.Hour, true},
		"idle":                     {[]registry.Token{old}, 26 * time.Hour, false},
		"revoked":                  {[]registry.Token{revoked}, 0, false},
		"replaced":                 {[]registry.Token{old, successor}, 2 * time.Minute, false},
		"replaced, and still used": {[]registry.Token{old, successor}, time.Second, true},
	} {
		list := listExpiring(Caller{}, c.stored, map[string]time.Time{"old": now.Add(-c.idle)}, now)
		if (len(list) == 1) != c.listed {
			t.Errorf("%s: got %v", name, list)
		}
	}
}
