package api_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/policy"
)

func newCurveSigner(curve elliptic.Curve) signer {
	key, _ := ecdsa.GenerateKey(curve, rand.Reader)
	return signer{key, jwt.SigningMethodES256}
}

func TestTicketKeysRotate(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		admin, next := showing(s.first), newCurveSigner(elliptic.P256())
		added := s.addKey(next)
		if again := into[wire.TicketKey](s.do("POST", "/v1/ticket-keys?ns=chat", next.keyBody(), admin).is(200)); again != added || added.Algorithm != "ES256" {
			t.Errorf("added %+v, then %+v", added, again)
		}
		ann := s.arrive("ann", nil)
		ann.request("auth", object{"ticket": next.sign("ann", nil)}).ok(t)
		for range 2 {
			if revoked := into[wire.TicketKey](s.do("DELETE", "/v1/ticket-keys/"+s.keyID, "", admin).is(200)); revoked.State != "revoked" {
				t.Errorf("revoked %+v", revoked)
			}
		}
		time.Sleep(2 * time.Second)
		ann.beat(1).ok(t)
		s.do("GET", "/v1/access", "", bearing(s.sign("ann", nil))).refusesCaller(wire.ReasonRevokedTicket)
		s.do("POST", "/v1/ticket-keys?ns=chat", s.keyBody(), admin).invalid("public_key")

		for range policy.MaxActiveTicketKeys - 1 {
			s.addKey(newSigner())
		}
		s.do("POST", "/v1/ticket-keys?ns=chat", newSigner().keyBody(), admin).invalid("public_key")
		if lines := s.auditLines("subject", s.keyID); len(lines) != 4 || lines[0]["action"] != "ticket_key_add" || lines[1]["action"] != "ticket_key_revoke" {
			t.Errorf("audit log: %v", lines)
		}
	})
}

func TestOnlyPublicKeysAreRegistered(t *testing.T) {
	testTickets(t, api.AccessOpen, api.Config{}, func(t *testing.T, s *ticketServer) {
		der, _ := x509.MarshalPKCS8PrivateKey(s.key)
		private := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
		body, _ := json.Marshal(wire.NewTicketKey{PublicKey: private})
		for body, advice := range map[string]string{
			string(body): "-pubout", newCurveSigner(elliptic.P384()).keyBody(): "P-256", `{"public_key":"ssh-ed25519 AAAA"}`: "PEM", `{}`: "missing",
		} {
			r := s.do("POST", "/v1/ticket-keys", body)
			if p := r.refuses(wire.CodeInvalidRequest); !strings.Contains(p.Detail, advice) || strings.Contains(string(r.body)+s.audit.String(), strings.Fields(private)[3]) {
				t.Errorf("refused with %s, want %s", r.body, advice)
			}
		}
	})
}

func TestBoundAdminManagesOnlyItsKeys(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		shop := showing(s.addToken(policy.Token{Role: wire.RoleAdmin, Namespaces: []string{"shop"}}))
		own := into[wire.TicketKey](s.do("POST", "/v1/ticket-keys?ns=shop", newSigner().keyBody(), shop).is(201))
		if keys := into[wire.TicketKeys](s.do("GET", "/v1/ticket-keys", "", shop).is(200)).Keys; len(keys) != 1 || keys[0] != own {
			t.Errorf("listed %+v", keys)
		}
		s.do("DELETE", "/v1/ticket-keys/"+s.keyID, "", shop).refuses(wire.CodeNotFound)
		s.do("GET", "/v1/access", "", bearing(s.sign("ann", object{"aud": "rollcall:shop"}))).refusesCaller(wire.ReasonInvalidTicket)
	})
}

func TestNewKeyWorksOnALaggingNode(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(_ *testing.T, s *ticketServer) {
		next := newSigner()
		der, _ := x509.MarshalPKIXPublicKey(next.key.Public())
		s.node.lagBehind(&registry.AddTicketKey{Key: policy.TicketKey{ID: "new", NS: "chat", Algorithm: "EdDSA", Public: string(der)}})
		s.do("GET", "/v1/access", "", bearing(next.sign("ann", nil))).is(200)
	})
}

func TestRefusalOfATicketSaysWhatIsWrong(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		in := func(d time.Duration) int64 { return time.Now().Add(d).Unix() }
		claims := jwt.MapClaims{"aud": "rollcall:chat", "sub": "ann", "exp": in(time.Minute)}
		unsigned, _ := jwt.NewWithClaims(jwt.SigningMethodNone, claims).SignedString(jwt.UnsafeAllowNoneSignatureType)
		shared, _ := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte("secret"))
		for _, c := range []struct{ ticket, reason, detail string }{
			{s.sign("ann", object{"aud": nil}), "unknown_token", "claim aud"},
			{s.sign("ann", object{"aud": []string{"rollcall:chat", "rollcall:shop"}}), "invalid_ticket", "claim aud"},
			{s.sign("ann", object{"exp": nil}), "invalid_ticket", "lacks the claim exp"},
			{s.sign("ann", object{"exp": in(0)}), "expired_ticket", "expired at"},
			{s.sign("ann", object{"exp": in(62 * time.Minute)}), "invalid_ticket", "more than an hour"},
			{s.sign("ann", object{"nbf": in(2 * time.Minute)}), "invalid_ticket", "nbf"},
			{s.sign("ann", object{"iat": in(2 * time.Minute)}), "invalid_ticket", "iat"},
			{s.sign("", nil), "invalid_ticket", "lacks the claim sub"},
			{s.sign("ann", object{"sub": nil, "SUB": "bob"}), "invalid_ticket", "lacks the claim sub"},
			{s.sign("ann", object{"exp": nil, "Exp": in(time.Minute)}), "invalid_ticket", "lacks the claim exp"},
			{s.sign("ann\nsmith", nil), "invalid_ticket", "cannot be an owner"},
			{s.sign("", object{"sub": 7}), "invalid_ticket", "claim sub of the wrong type"},
			{s.sign("ann", object{"join": "lobby"}), "invalid_ticket", "claim join of the wrong type"},
			{s.sign("ann", object{"follow": make([]string, 1001)}), "invalid_ticket", "at most 1000"},
			{s.sign("ann", object{"see": strings.Fields(strings.Repeat("a* ", 101))}), "invalid_ticket", "at most 100"},
			{unsigned, "invalid_ticket", `algorithm "none"`},
			{shared, "invalid_ticket", `algorithm "HS256"`},
			{newCurveSigner(elliptic.P256()).sign("ann", nil), "invalid_ticket", "has no key for it"},
			{newSigner().sign("ann", nil), "invalid_ticket", "ticket-key add"},
			{s.sign("ann", nil) + "!", "invalid_ticket", "well-formed"},
		} {
			if p := s.do("GET", "/v1/access", "", bearing(c.ticket)).refuses(wire.CodeUnauthenticated); p.Reason != c.reason || !strings.Contains(p.Detail, c.detail) {
				t.Errorf("got %s: %s, want %s: %s", p.Reason, p.Detail, c.reason, c.detail)
			}
		}
		ahead := s.sign("ann", object{"aud": []string{"app", "rollcall:chat"}, "iat": in(30 * time.Second), "nbf": in(30 * time.Second), "exp": in(time.Hour + 30*time.Second)})
		got := into[wire.Access](s.do("GET", "/v1/access", "", bearing(ahead)).is(200))
		if want := (wire.Ticket{Owner: "ann", NS: "chat", IDPrefix: wire.TicketPrefix("ann"), ExpiresInMS: got.Ticket.ExpiresInMS}); got.Token != nil || *got.Ticket != want || want.ExpiresInMS/60_000 != 60 {
			t.Errorf("got %+v", got.Ticket)
		}

		r := s.do("GET", "/v1/alive?service="+ahead, "")
		r.invalid("query")
		if text := string(r.body) + s.audit.String(); strings.Contains(text, "eyJ") {
			t.Errorf("a ticket is repeated in %s", text)
		}
	})
}

func TestClaimsAreReadByTheirExactNames(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(t *testing.T, s *ticketServer) {
		// encoding/json would take ſub, which is signed after sub, for it.
		eve := s.sign("eve", object{"SUB": "bob", "ſub": "bob", "JOIN": []string{"*"}, "See": 7})
		if got := into[wire.Access](s.do("GET", "/v1/access", "", bearing(eve)).is(200)); got.Ticket.Owner != "eve" {
			t.Errorf("the owner is %s", got.Ticket.Owner)
		}
		s.do("GET", "/v1/alive?service=staff", "", bearing(eve)).refuses(wire.CodeForbidden)
	})
}
