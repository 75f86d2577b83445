package registry

import (
	"testing"

	"github.com/rollcall/rollcall/registry/core"
)

func TestAdHocNamespacesAreLimited(t *testing.T) {
	grant := func(ns, id string) Command { return &Grant{NS: ns, ID: id, TTL: 10_000} }
	send := func(ns string) Command { return &Send{NS: ns, ID: "m", Message: messageID(1), TTL: 60_000} }
	token := createToken("t", "service")
	token.Token.Namespaces = []string{"shop", "bank"}

	b := newTokenBench(t)
	b.wantCode(core.RulesTooOld, &LimitNamespaces{Max: 2})
	b.wantCode(core.OK, &SetRules{Level: core.NamespaceRules}, &LimitNamespaces{Max: 2}, token)
	b.wantCode(core.OK, grant("a", "1"), send("a"), send("b"))
	b.restart(b.saved(), Restoration{Policy: b.r.Policy().Snapshot()})
	b.wantCode(core.OverQuota, grant("c", "1"), send("c"))
	b.wantCode(core.OK, grant("a", "2"), grant("default", "1"), grant("shop", "1"))

	b.wantCode(core.OK, &Ack{NS: "b", ID: "m", Messages: messageIDs(1)}, grant("c", "1"))
	b.wantCode(core.OK, &RevokeToken{ID: "t"}, grant("shop", "2"))
	b.wantCode(core.OverQuota, grant("bank", "1"))
	b.wantCode(core.OK, &LimitNamespaces{}, grant("bank", "1"))
	b.check()
}
