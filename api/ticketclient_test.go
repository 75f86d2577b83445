package api_test

import (
	"crypto"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"log/slog"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// signer is the backend of an application in the namespace chat.
type signer struct {
	key    crypto.Signer
	method jwt.SigningMethod
}

func newSigner() signer {
	_, key, _ := ed25519.GenerateKey(nil)
	return signer{key, jwt.SigningMethodEdDSA}
}

// keyBody returns the body that registers the signer's key.
func (s signer) keyBody() string {
	der, _ := x509.MarshalPKIXPublicKey(s.key.Public())
	body, _ := json.Marshal(wire.NewTicketKey{PublicKey: string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))})
	return string(body)
}

// sign returns a ticket for ten minutes. claims add to its claims or replace them.
func (s signer) sign(owner string, claims object) string {
	all := jwt.MapClaims{"aud": "rollcall:chat", "sub": owner, "exp": time.Now().Add(10 * time.Minute).Unix()}
	maps.Copy(all, claims)
	text, err := jwt.NewWithClaims(s.method, all).SignedString(s.key)
	if err != nil {
		panic(err)
	}
	return text
}

func bearing(ticket string) option { return header("Authorization", "Bearer "+ticket) }

func joining(rooms ...string) object { return object{"join": rooms} }

// ticketServer is a server that has the key of a signer.
type ticketServer struct {
	*guardedServer
	signer
	keyID string
}

// testTickets runs a test in a bubble.
func testTickets(t *testing.T, mode api.AccessMode, c api.Config, test func(*testing.T, *ticketServer)) {
	synctest.Test(t, func(t *testing.T) {
		g := &guardedServer{node: newNode(), first: wire.NewCredential(wire.Pin{})}
		g.first.ID = wire.FirstTokenID
		c.Node = g.node
		c.Access = api.AccessConfig{Mode: mode, FirstTokens: [][32]byte{g.first.Hash()}, Audit: slog.New(slog.NewJSONHandler(&g.audit, nil))}
		var server *api.Server
		server, g.client = servePipes(t, c)
		g.api = server
		s := &ticketServer{guardedServer: g, signer: newSigner()}
		s.keyID = s.addKey(s.signer).ID
		test(t, s)
	})
}

func (s *ticketServer) addKey(of signer) wire.TicketKey {
	s.t.Helper()
	return into[wire.TicketKey](s.do("POST", "/v1/ticket-keys?ns=chat", of.keyBody(), showing(s.first)).is(201))
}

// person is a session with a ticket.
type person struct {
	*testSession
	prefix string
	device uint64 // epoch of the lease prefix+"d"
}

// connect opens a session without a device.
func (s *ticketServer) connect(owner string, claims object) *person {
	s.t.Helper()
	p := &person{testSession: s.dialSession()}
	p.prefix, _ = p.request("auth", object{"ticket": s.sign(owner, claims)}).ok(s.t)["id_prefix"].(string)
	return p
}

// arrive registers a device and joins rooms.
func (s *ticketServer) arrive(owner string, claims object, rooms ...string) *person {
	s.t.Helper()
	p := s.connect(owner, claims)
	p.device = p.register(p.prefix + "d")
	for _, room := range rooms {
		p.join(room).ok(s.t)
	}
	return p
}

func (p *person) parent() object { return object{"id": p.prefix + "d", "epoch": p.device} }

func (p *person) join(room string) object {
	return p.request("register", object{"id": p.prefix + room, "service": room, "parent": p.parent()})
}

func (p *person) beat(seq int) object {
	return p.request("heartbeat", object{"id": p.prefix + "d", "epoch": p.device, "seq": seq})
}

// wantLeases compares the live leases of an owner, by their ids without the prefix.
func (s *ticketServer) wantLeases(owner, want string) {
	s.t.Helper()
	synctest.Wait()
	s.node.do(&registry.Check{}) // an entry, which ends orphans
	got := ""
	for _, l := range into[wire.AlivePage](s.do("GET", "/v1/alive?ns=chat&owner="+owner, "", showing(s.first)).is(200)).Alive {
		got += " " + l.ID[len(wire.TicketPrefix(owner)):]
	}
	if got != "" && got[1:] != want || got == "" && want != "" {
		s.t.Fatalf("%s has the leases%s, want %q", owner, got, want)
	}
}
