package api_test

import (
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestTokenIsBoundToValidServices(t *testing.T) {
	const body = `{"role":"gateway","services":["pay","web-*","*"]}`
	s := newTokenServer(t)
	s.create(body)
	if listed := into[wire.Tokens](s.do("GET", wire.PathTokens, "", s.first).is(200)).Tokens; len(listed[1].Services) != 3 {
		t.Errorf("the tokens are listed as %+v", listed)
	}
	s.create(`{"role":"gateway","services":[]}`)
	for _, members := range []string{`"services":[""]`, `"services":["a*b"]`, `"services":["**"]`, `"services":["pay"],"backup":true`} {
		s.do("POST", wire.PathTokens, `{"role":"reader",`+members+`}`, s.first).refuses(wire.CodeInvalidRequest)
	}
}
