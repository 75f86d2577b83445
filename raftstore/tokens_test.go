package raftstore

import (
	"context"
	"testing"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/policy"
)

// A revocation outlives the restore of a backup that has the token, and of one from before
// there were tokens, and each time a restart.
func TestARevocationOutlivesRestores(t *testing.T) {
	path := t.TempDir()
	s := openSingle(t, path)
	fill(t, s, 2)
	levelZero, _ := backupOf(t, s)
	propose(t, s, &registry.SetRules{Level: core.TokenRules})
	propose(t, s, &registry.CreateToken{Token: policy.Token{ID: "leaked"}})
	withToken, _ := backupOf(t, s)
	propose(t, s, &registry.RevokeToken{ID: "leaked"})
	propose(t, s, &registry.CreateToken{Token: policy.Token{ID: "new"}})
	for _, stream := range [][]byte{withToken, levelZero} {
		_, err := upload(t, s, stream).Send(t.Context(), "", func(_ context.Context, piece []byte) (registry.Outcome, error) {
			return s.ProposePiece(piece).Wait()
		})
		must(t, err)
		sum, _ := digest(s)
		must(t, s.Close())
		s = openSingle(t, path)
		if again, _ := digest(s); again != sum {
			t.Errorf("after a restart the digest is %x, want %x", again, sum)
		}
		s.View(func(r *registry.Replica, _ time.Duration) {
			if list := r.Policy().Tokens(); len(list) != 2 || list[0].RevokedAt == 0 || list[1].RevokedAt != 0 {
				t.Errorf("the tokens are %+v", list)
			}
		})
	}
}
