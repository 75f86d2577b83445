package lockname

import (
	"strings"
	"testing"
)

// The hashes are those of sha256sum.
func TestKeysNeverChange(t *testing.T) {
	for name, want := range map[string]string{
		"a.b_c~:@+|='#-":        "a.b_c~:@+|='#-",
		strings.Repeat("x", 90): strings.Repeat("x", 90),
		strings.Repeat("x", 91): strings.Repeat("x", 73) + "~87b88e4e14bba7c4",
		strings.Repeat("注", 85): "_~ecc2fea036ab3209",
		"orders/42 é":           "orders_42_~deb1b46a6c732a97",
		"..":                    "..~5ec1f7e700f37c3d",
	} {
		if got := Key(name); got != want || Key(got) != got || Check(name) != nil {
			t.Errorf("Key(%q) = %q, want %q; Check: %v", name, got, want, Check(name))
		}
	}
}

func TestInvalidNamesGetNoKey(t *testing.T) {
	for _, name := range []string{"", "a\n", "\u0085", "\xff", strings.Repeat("é", 128)} {
		if Check(name) == nil || Key(name) != name {
			t.Errorf("%q is accepted, with the key %q", name, Key(name))
		}
	}
}
