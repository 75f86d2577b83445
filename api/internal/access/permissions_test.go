package access

import (
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestRefusalSuggestsOnlyWhatWouldHelp(t *testing.T) {
	const nameNS, nameID = ", or name a namespace of this token with --ns shop (in the API, ns=shop)", ", or name an id that this token covers"
	var token knownToken
	token.Role, token.Namespaces, token.IDs = wire.RoleService, []string{"shop"}, []string{"web-*"}
	for _, test := range []struct{ permission, ns, id, want string }{
		{PermissionFind, wire.DefaultNS, AnyID, nameNS},
		{PermissionRegister, wire.DefaultNS, AnyID, nameNS},
		{PermissionRegister, "shop", AnyID, nameID},
		{PermissionRegister, "shop", "pay-1", ""},
		{PermissionRegister, "other", AnyID, ""},
		{PermissionEvict, wire.DefaultNS, "web-1", ""}, // the role does not grant it
	} {
		if got := token.suggestBinding(test.permission, test.ns, test.id); got != test.want {
			t.Errorf("%s of %q in %s: got %q, want %q", test.permission, test.id, test.ns, got, test.want)
		}
	}
}
