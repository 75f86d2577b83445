package demo

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

const ticketLife = 30 * time.Minute

// ticketKey signs tickets, as the backend of a chat does. Only a ticket can give a person a profile.
type ticketKey ed25519.PrivateKey

// register makes the cluster accept the key's tickets.
func (k ticketKey) register(ctx context.Context, sdk *clientsdk.Client) error {
	der, err := x509.MarshalPKIXPublicKey(ed25519.PrivateKey(k).Public())
	if err != nil {
		return err
	}

	public := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})
	_, err = sdk.AddTicketKey(ctx, wire.NewTicketKey{Name: "demo", PublicKey: string(public)})
	return err
}

func (k ticketKey) sign(p person) (string, error) {
	now := time.Now()
	claims, err := json.Marshal(map[string]any{
		"aud": wire.TicketAudience + wire.DefaultNS, "sub": p.owner, "iat": now.Unix(), "exp": now.Add(ticketLife).Unix(),
		"join": p.rooms, "public_profile": map[string]string{"name": p.name},
	})
	if err != nil {
		return "", err
	}

	encode := base64.RawURLEncoding.EncodeToString
	signed := encode([]byte(`{"alg":"EdDSA","typ":"JWT"}`)) + "." + encode(claims)
	return signed + "." + encode(ed25519.Sign(ed25519.PrivateKey(k), []byte(signed))), nil
}
