package clientsdk

import (
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestReadyAddressCanBeDialed(t *testing.T) {
	for address, want := range map[string]string{"a:80": "a:80", "a:81": "a:80", "[fd00::5]:81": "[fd00::5]:80", "http://a:80": "", "/run/a": "", "a:b": ""} {
		if got := ReadyAddress(&wire.Lease{Address: address, Port: 80}); got != want {
			t.Errorf("%s: got %q, want %q", address, got, want)
		}
	}
}
