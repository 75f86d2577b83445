package clientsdk

import (
	"encoding/pem"
	"errors"
	"io"
	"net/http"
	"os"
	"testing"

	"github.com/rollcall/rollcall/internal/sdk/transport"
)

func TestCAFileIsReloaded(t *testing.T) {
	encode := func(a authority) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.cert.Raw}))
	}
	other, own := newAuthority("other"), newAuthority("own")
	server := startServer(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "close")
		_, _ = io.WriteString(w, "{}")
	}, own.issue("127.0.0.1", 0))
	path := newFile(t, encode(other))
	c := openClient(t, Config{Endpoints: []string{server.String()}, CACert: path})
	for _, step := range []struct {
		name, content string
		want          error
	}{
		{"unchanged", encode(other), transport.ErrForeignCA},
		{"CA added", encode(other) + encode(own), nil},
		{"half written", encode(own)[:100], nil},
		{"empty", "", nil},
		{"CA removed", encode(other), transport.ErrForeignCA},
	} {
		if err := os.WriteFile(path, []byte(step.content), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := c.readCluster(t.Context()); !errors.Is(err, step.want) {
			t.Errorf("%s: got %v, want %v", step.name, err, step.want)
		}
	}
}

func TestOwnTransportNeedsNoCAFile(t *testing.T) {
	c := openClient(t, Config{Endpoints: []string{"n1"}, CACert: "missing.pem", Transport: newCluster()})
	if got := c.transport.Credentials.Endpoints[0].String(); got != "https://n1" {
		t.Errorf("the endpoint is %s", got)
	}
}
