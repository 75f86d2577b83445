package policy

import (
	"testing"

	"github.com/rollcall/rollcall/registry/core"
)

func TestRevokedFirstTokensAreLimited(t *testing.T) {
	s := New(&core.State{})
	s.CreateToken(Token{ID: "admin", Role: AdminRole})

	inUse := [32]byte{1}
	for i := range maxRevokedFirst + 1 {
		if code := s.RevokeFirstTokens([][32]byte{{9, byte(i), byte(i >> 8)}, inUse}); code != core.OK {
			t.Fatalf("revocation %d: code %d", i, code)
		}
	}

	if n := len(s.revokedFirst); n != maxRevokedFirst || s.FirstTokenRevokedAt(inUse) == 0 {
		t.Errorf("%d revocations are kept; want the limit, with the secret that is still in use", n)
	}
}
