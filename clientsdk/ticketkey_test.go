package clientsdk

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net/http"
	"slices"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestTicketKeyCallsSendNoPrivateKey(t *testing.T) {
	var asked journal[string]
	node := startServer(t, func(w http.ResponseWriter, r *http.Request) {
		asked.add(r.Method + " " + r.RequestURI)
		w.Write([]byte(`{"id":"a1"}`))
	})
	c, ctx := openClient(t, Config{Endpoints: []string{node.Host}, Namespace: "chat"}), t.Context()
	public, private, _ := ed25519.GenerateKey(nil)
	key := wire.NewTicketKey{PublicKey: string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: orPanic(x509.MarshalPKIXPublicKey(public))}))}
	if orPanic(c.AddTicketKey(ctx, key)).ID != "a1" || orPanic(c.RevokeTicketKey(ctx, "a1")).ID != "a1" {
		t.Error("a response was not returned")
	}
	key.PublicKey += string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: orPanic(x509.MarshalPKCS8PrivateKey(private))}))
	if _, err := c.AddTicketKey(ctx, key); !errors.Is(err, wire.CodeInvalidRequest) {
		t.Errorf("a key pair: %v", err)
	}
	if _, err := c.RevokeTicketKey(ctx, "../tokens"); !errors.Is(err, wire.CodeInvalidRequest) {
		t.Errorf("a path as the id: %v", err)
	}
	if want := []string{"POST /v1/ticket-keys?ns=chat", "DELETE /v1/ticket-keys/a1"}; !slices.Equal(asked.all(), want) {
		t.Errorf("asked %q", asked.all())
	}
}
