package clientsdk

import (
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestReadyAddressHasOnePort(t *testing.T) {
	for address, want := range map[string]string{"a:80": "a:80", "a:81": "a:80", "[fd00::5]:81": "[fd00::5]:80", "a:65536": "a:80", "shop/a:81": "shop/a:80"} {
		if got := ReadyAddress(&wire.Lease{Address: address, Port: 80}); got != want {
			t.Errorf("%s: got %q, want %q", address, got, want)
		}
	}
}
