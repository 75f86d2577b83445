package rollcalltest_test

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"iter"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// addTicketKey registers a new key, and returns its id and its private part.
func addTicketKey(t *testing.T, admin *clientsdk.Client) (string, *ed25519.PrivateKey) {
	t.Helper()
	public, private, _ := ed25519.GenerateKey(nil)
	text := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: must(x509.MarshalPKIXPublicKey(public))(t)})
	return must(admin.AddTicketKey(t.Context(), wire.NewTicketKey{PublicKey: string(text)}))(t).ID, &private
}

func TestClientOutlivesTheKeyOfItsTicket(t *testing.T) {
	t.Parallel() // the client replaces a ticket only after a second
	s := rollcalltest.New(t)
	admin := s.Client()
	var key atomic.Pointer[ed25519.PrivateKey]
	oldID, oldKey := addTicketKey(t, admin)
	key.Store(oldKey)
	c := s.Client(clientsdk.Config{Session: true, Ticket: func(context.Context) (string, error) {
		return jwt.NewWithClaims(jwt.SigningMethodEdDSA, jwt.MapClaims{
			"aud": wire.TicketAudience + wire.DefaultNS, "exp": time.Now().Add(time.Minute).Unix(),
			"sub": ann, "join": []string{"lobby"}, "follow": []string{"bob"},
		}).SignedString(*key.Load())
	}})
	device := keep(t, c, clientsdk.Registration{})
	seats, err := device.AddChildren(t.Context(), []clientsdk.ChildRegistration{{Service: "private"}, {Service: "lobby"}})
	if !clientsdk.IsDenied(err) || !clientsdk.IsDenied(seats[0].Err()) || seats[1].Err() != nil {
		t.Fatalf("error %v, want a refusal of the private room alone", err)
	}
	bob := pull(t, func(ctx context.Context) iter.Seq2[wire.Presence, error] { return c.Follow(ctx, "bob") })
	bob()

	epoch := device.Epoch()
	_, newKey := addTicketKey(t, admin)
	key.Store(newKey)
	must(admin.RevokeTicketKey(t.Context(), oldID))(t)
	keep(t, admin, clientsdk.Registration{Owner: "bob"})
	if p := bob(); !p.Online {
		t.Errorf("followed %+v", p)
	}
	testenv.Eventually(t, 30*time.Second, "the device and its membership are back", func() bool {
		return device.Epoch() > epoch && len(childrenOf(t, admin, device)) == 1
	})
}
