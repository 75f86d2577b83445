package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/render"
)

const maxNamedTokens = 20

// checkTokensInUse warns of the tokens that clients use and that expire soon. Each node knows only its own
// clients. own is doctor's token, which has its own finding, or nil.
func (e *examination) checkTokensInUse(own *wire.Token) (out []finding) {
	byID := make(map[string]wire.ExpiringToken)
	for _, v := range e.nodes {
		if v.access == nil {
			continue
		}
		for _, t := range v.access.ExpiringTokens {
			if t.UsedAt > byID[t.ID].UsedAt && (own == nil || t.ID != own.ID) {
				byID[t.ID] = t
			}
		}
	}
	if len(byID) == 0 {
		return nil
	}

	tokens := slices.SortedFunc(maps.Values(byID), func(a, b wire.ExpiringToken) int {
		return cmp.Or(cmp.Compare(a.ExpiresAt, b.ExpiresAt), cmp.Compare(a.ID, b.ID))
	})
	for _, t := range tokens[:min(len(tokens), maxNamedTokens)] {
		out = append(out, finding{verdictWarn, "token", describeExpiring(t), ""})
	}
	if len(tokens) > maxNamedTokens {
		out = append(out, finding{verdictWarn, "token", "more tokens in use expire soon: see rollcall token list", ""})
	}

	out[len(out)-1].Do = "give the clients a new token from rollcall token create, and then end the old one with rollcall token revoke ID"
	return out
}

func describeExpiring(t wire.ExpiringToken) string {
	name, expires := t.ID, "expires soon, at"
	if t.Name != "" {
		name += " (" + t.Name + ")"
	}
	if time.Until(t.ExpiresAt.Time()) < 0 {
		expires = "expired at"
	}
	return fmt.Sprintf("token %s %s %s, and a client last sent it at %s", name, expires, render.Minute(t.ExpiresAt), render.Minute(t.UsedAt))
}
