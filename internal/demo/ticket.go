package demo

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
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
	der, err := x509.MarshalPKCS8PrivateKey(ed25519.PrivateKey(k))
	if err != nil {
		return "", err
	}

	private := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
	return clientsdk.SignTicket(private, clientsdk.TicketClaims{
		Namespace: wire.DefaultNS,
		Owner:     p.owner,
		TTL:       ticketLife,
		Join:      p.rooms,
		Profile:   map[string]string{"name": p.name},
	})
}
