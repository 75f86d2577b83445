package codec

import "testing"

func TestWantsCBOR(t *testing.T) {
	for accept, want := range map[string]bool{
		"": false, "*/*": false, "application/json": false, "text/html": false, "application/*": false,
		"application/cbor": true, "APPLICATION/CBOR": true, "application/cbor;q=0.5, application/json;q=0.1": true,
		"application/cbor;q=0.5, application/json": false, "application/json, application/cbor": false, "application/cbor, application/json": true,
		"application/cbor;q=0": false, "text/html, application/cbor": true, "application/cbor;q=x": false, ";;,application/cbor": true,
	} {
		if got := WantsCBOR([]string{accept}); got != want {
			t.Errorf("Accept %q: %v", accept, got)
		}
	}
	if WantsCBOR(nil) || !WantsCBOR([]string{"text/html", "application/cbor"}) {
		t.Error("absent or repeated Accept")
	}
}
