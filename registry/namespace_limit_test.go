package registry_test

import (
	"strings"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
)

func TestAdHocNamespacesAreLimited(t *testing.T) {
	grant := func(ns, id string) Command { return &Grant{NS: ns, ID: id, TTL: 10_000} }
	send := func(ns string) Command { return &Send{NS: ns, ID: "m", Message: testbed.MessageID(1), TTL: 60_000} }
	token := testbed.CreateToken("t", "service")
	token.Token.Namespaces = []string{"shop", "bank"}

	b := testbed.NewTokenBench(t)
	b.WantCode(core.RulesTooOld, &LimitNamespaces{Max: 2})
	b.WantCode(core.OK, &SetRules{Level: core.NamespaceRules}, &LimitNamespaces{Max: 2}, token)
	b.WantCode(core.OK, grant("a", "1"), send("a"), send("b"))
	b.Restart(b.Saved(), Restoration{Policy: b.R.Policy().Snapshot()})
	b.WantCode(core.OverQuota, grant("c", "1"), send("c"))
	b.WantCode(core.OK, grant("a", "2"), grant("default", "1"), grant("shop", "1"))

	b.WantCode(core.OK, &Ack{NS: "b", ID: "m", Messages: testbed.MessageIDs(1)}, grant("c", "1"))
	b.WantCode(core.OK, &RevokeToken{ID: "t"}, grant("shop", "2"))
	b.WantCode(core.OverQuota, grant("bank", "1"))
	b.WantCode(core.OK, &LimitNamespaces{}, grant("bank", "1"))
	b.Check()
}

// wantKeys compares the ids of all keys, with a minus before the revoked ones.
func wantKeys(b *testbed.Bench, want string) {
	b.T.Helper()
	var ids []string
	for _, k := range b.R.Policy().AllTicketKeys() {
		if k.RevokedAt != 0 {
			k.ID = "-" + k.ID
		}
		ids = append(ids, k.ID)
	}
	if got := strings.Join(ids, " "); got != want {
		b.T.Fatalf("the keys are %q, want %q", got, want)
	}
	if loaded, err := b.Saved().Load(); err != nil || loaded.Digest() != b.R.Digest() {
		b.T.Fatalf("the state DB has another digest: %v", err)
	}
}

func TestRevokedTicketKeyStaysRevoked(t *testing.T) {
	b := testbed.NewKeyBench(t)
	b.WantCode(core.OK, testbed.AddKey("ns", "a"), testbed.AddKey("ns", "b"), testbed.AddKey("ns", "c"), testbed.AddKey("ns", "d"), testbed.AddKey("other", "e"))
	b.WantCode(core.Duplicate, testbed.AddKey("ns", "a"))
	b.WantCode(core.TooManyTokens, testbed.AddKey("ns", "f"))
	b.WantCode(core.NotFound, &RevokeTicketKey{"other", "a"})
	valid := CoreOf(b.R.State).Sum
	b.WantCode(core.OK, &RevokeTicketKey{"ns", "a"}, &RevokeTicketKey{"other", "e"})
	if CoreOf(b.R.State).Sum == valid || !b.R.Unchanged() || b.R.IsAdHoc("ns") || !b.R.IsAdHoc("other") {
		t.Errorf("digest %x, %d bound namespaces", CoreOf(b.R.State).Sum, b.R.Policy().BoundNamespaces())
	}
	b.WantCode(core.Duplicate, &RevokeTicketKey{"ns", "a"})
	b.WantCode(core.Ended, testbed.AddKey("ns", "a"))
	b.WantCode(core.OK, testbed.AddKey("ns", "f"))
	wantKeys(b, "-a b c d -e f")
}
