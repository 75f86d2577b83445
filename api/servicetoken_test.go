package api_test

import (
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

func TestServiceBindingWaitsUntilNoEarlierReleaseRuns(t *testing.T) {
	const body = `{"role":"gateway","services":["pay","web-*","*"]}`
	old := newTokenServer(t, registry.ServiceTokenRules-1)
	old.do("POST", wire.PathTokens, body, old.first).refuses(wire.CodeInvalidRequest)
	old.create(`{"role":"gateway","services":[]}`)

	s := newTokenServer(t, registry.ServiceTokenRules)
	s.create(body)
	if listed := into[wire.Tokens](s.do("GET", wire.PathTokens, "", s.first).is(200)).Tokens; len(listed[1].Services) != 3 {
		t.Errorf("the tokens are listed as %+v", listed)
	}
	for _, members := range []string{`"services":[""]`, `"services":["a*b"]`, `"services":["**"]`, `"services":["pay"],"backup":true`} {
		s.do("POST", wire.PathTokens, `{"role":"reader",`+members+`}`, s.first).refuses(wire.CodeInvalidRequest)
	}
}
