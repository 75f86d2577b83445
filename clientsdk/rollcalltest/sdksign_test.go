package rollcalltest_test

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
)

func asPEM(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

func privatePEM(t *testing.T, key crypto.Signer) string {
	return asPEM("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key))(t))
}

func publicPEM(t *testing.T, key crypto.Signer) string {
	return asPEM("PUBLIC KEY", must(x509.MarshalPKIXPublicKey(key.Public()))(t))
}

func TestNodeAcceptsSignedTickets(t *testing.T) {
	s := rollcalltest.New(t)
	backend := s.Client(clientsdk.Config{Namespace: "chat"})
	_, edKey, _ := ed25519.GenerateKey(nil)
	ecKey := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(t)
	for _, key := range []crypto.Signer{edKey, ecKey} {
		must(backend.AddTicketKey(t.Context(), wire.NewTicketKey{PublicKey: publicPEM(t, key)}))(t)
	}

	for name, file := range map[string]string{
		"Ed25519":            privatePEM(t, edKey),
		"P-256":              privatePEM(t, ecKey),
		"of openssl ecparam": asPEM("EC PARAMETERS", []byte{6}) + asPEM("EC PRIVATE KEY", must(x509.MarshalECPrivateKey(ecKey))(t)),
		"saved on Windows":   "\ufeff" + strings.ReplaceAll(privatePEM(t, edKey), "\n", "\r\n"),
	} {
		t.Run(name, func(t *testing.T) {
			claims := clientsdk.TicketClaims{
				Owner: "ann", Namespace: "chat", Join: []string{"team-*"}, Profile: map[string]string{"name": "Ann"},
				Follow: []string{"bob"}, Send: []string{"bob"},
			}
			user := s.Client(clientsdk.Config{Namespace: "chat", Ticket: func(context.Context) (string, error) {
				return clientsdk.SignTicket([]byte(file), claims)
			}})
			device := keep(t, user, clientsdk.Registration{})

			seat := must(device.AddChild(t.Context(), clientsdk.ChildRegistration{Service: "team-7"}))(t)
			lease := must(backend.Lease(t.Context(), seat.ID()))(t)
			if got := string(must(json.Marshal(lease))(t)); lease.Owner != "ann" || !strings.Contains(got, `"profile":{"name":"Ann"}`) {
				t.Errorf("got the membership %s, want that of ann with her profile", got)
			}
			must(user.SendToOwner(t.Context(), "bob", clientsdk.Message{Body: "hi"}))(t)

			if _, err := device.AddChild(t.Context(), clientsdk.ChildRegistration{Service: "lobby"}); !clientsdk.IsDenied(err) {
				t.Errorf("another room: got %v, want a refusal", err)
			}
			if _, err := user.SendToOwner(t.Context(), "eve", clientsdk.Message{Body: "hi"}); !clientsdk.IsDenied(err) {
				t.Errorf("mail to a stranger: got %v, want a refusal", err)
			}
		})
	}
}

func TestTicketHasOnlyTheGivenClaims(t *testing.T) {
	_, key, _ := ed25519.GenerateKey(nil)
	for _, c := range []struct {
		env     string
		claims  clientsdk.TicketClaims
		wantTTL float64
		want    string
	}{
		{"", clientsdk.TicketClaims{Owner: "ann"}, 300, "map[aud:rollcall:default sub:ann]"},
		{"shop", clientsdk.TicketClaims{Owner: "ann", TTL: time.Hour}, 3600, "map[aud:rollcall:shop sub:ann]"},
		{"shop", clientsdk.TicketClaims{Owner: "ann", Namespace: "chat"}, 300, "map[aud:rollcall:chat sub:ann]"},
		{
			"",
			clientsdk.TicketClaims{Owner: "ann", Listen: []string{"a"}, See: []string{"b"}, Follow: []string{"c"}, Send: []string{"d"}},
			300, "map[aud:rollcall:default follow:[c] listen:[a] see:[b] send:[d] sub:ann]",
		},
		{
			"",
			clientsdk.TicketClaims{Owner: "ann", Follow: []string{"bob"}, Send: []string{"bob"}},
			300, "map[aud:rollcall:default follow:[bob] send:follow sub:ann]",
		},
	} {
		t.Setenv("ROLLCALL_NS", c.env)
		ticket := must(clientsdk.SignTicket([]byte(privatePEM(t, key)), c.claims))(t)

		claims := jwt.MapClaims{}
		must(jwt.ParseWithClaims(ticket, claims, func(*jwt.Token) (any, error) { return key.Public(), nil }))(t)
		ttl := claims["exp"].(float64) - claims["iat"].(float64)
		delete(claims, "exp")
		delete(claims, "iat")
		if got := fmt.Sprint(claims); got != c.want || ttl != c.wantTTL {
			t.Errorf("got %s for %v s, want %s for %v s", got, ttl, c.want, c.wantTTL)
		}
	}
}

func TestSignTicketExplainsMistakes(t *testing.T) {
	_, key, _ := ed25519.GenerateKey(nil)
	good := privatePEM(t, key)
	p384 := privatePEM(t, must(ecdsa.GenerateKey(elliptic.P384(), rand.Reader))(t))
	ann := clientsdk.TicketClaims{Owner: "ann"}

	for name, c := range map[string]struct {
		key    string
		claims clientsdk.TicketClaims
		want   string
	}{
		"a path":         {"ticket.key", ann, "the content of"},
		"the public key": {publicPEM(t, key), ann, "private Ed25519 or P-256"},
		"another curve":  {p384, ann, "private Ed25519 or P-256"},
		"no owner":       {good, clientsdk.TicketClaims{}, "TicketClaims.Owner"},
		"a bare number":  {good, clientsdk.TicketClaims{Owner: "ann", TTL: 300}, "the TTL is 300ns"},
		"a day":          {good, clientsdk.TicketClaims{Owner: "ann", TTL: 24 * time.Hour}, "to an hour"},
		"too many names": {good, clientsdk.TicketClaims{Owner: "ann", Join: strings.Fields(strings.Repeat("lobby ", 10_000))}, "list fewer names"},
	} {
		ticket, err := clientsdk.SignTicket([]byte(c.key), c.claims)
		if ticket != "" || err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got the error %v, want one with %q", name, err, c.want)
		}
	}
}
