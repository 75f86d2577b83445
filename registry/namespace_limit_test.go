package registry

import "testing"

func TestAdHocNamespacesAreLimited(t *testing.T) {
	grant := func(ns, id string) Command { return &Grant{NS: ns, ID: id, TTL: 10_000} }
	send := func(ns string) Command { return &Send{NS: ns, ID: "m", Message: messageID(1), TTL: 60_000} }
	token := createToken("t", "service")
	token.Token.Namespaces = []string{"shop", "bank"}

	b := newTokenBench(t)
	b.wantCode(RulesTooOld, &LimitNamespaces{Max: 2})
	b.wantCode(OK, &SetRules{Level: NamespaceRules}, &LimitNamespaces{Max: 2}, token)
	b.wantCode(OK, grant("a", "1"), send("a"), send("b"))
	b.restart(b.saved(), Restoration{Policy: b.r.Policy()})
	b.wantCode(OverQuota, grant("c", "1"), send("c"))
	b.wantCode(OK, grant("a", "2"), grant("default", "1"), grant("shop", "1"))

	b.wantCode(OK, &Ack{NS: "b", ID: "m", Messages: messageIDs(1)}, grant("c", "1"))
	b.wantCode(OK, &RevokeToken{ID: "t"}, grant("shop", "2"))
	b.wantCode(OverQuota, grant("bank", "1"))
	b.wantCode(OK, &LimitNamespaces{}, grant("bank", "1"))
	b.check()
}
