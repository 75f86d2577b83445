package wire

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"strings"
	"time"

	"github.com/rollcall/rollcall/internal/protocol/ticketid"
)

// PathTicketKeys is the path of the keys that verify tickets.
const PathTicketKeys = "/v1/ticket-keys"

// TicketAudience begins the claim aud of a ticket. The namespace follows.
const TicketAudience = "rollcall:"

// The algorithms of tickets, as JWS names them.
const (
	AlgorithmES256 = "ES256"
	AlgorithmEdDSA = "EdDSA"
)

// Limits of a ticket.
const (
	MaxTicketText     = 64 << 10        // bytes
	MaxTicketLife     = time.Hour       // from the present to its claim exp
	TicketLeeway      = time.Minute     // how far the signer's clock may be ahead; exp gets no extra time
	MaxTicketPatterns = 100             // entries that end in * in one claim, among MaxNames entries
	MaxProfile        = 2 << 10         // bytes of the claim public_profile, as compact JSON
	MaxTicketTTL      = 2 * time.Minute // of the leases that it registers
)

// Values of Problem.Reason for tickets.
const (
	ReasonInvalidTicket = "invalid_ticket" // a claim is wrong, or no key of the namespace verifies it
	ReasonExpiredTicket = "expired_ticket"
	ReasonRevokedTicket = "revoked_ticket" // its key was revoked, or Problem.Ban refuses it
)

// Ticket is what a node makes of a valid ticket. It is the response to the session op auth.
type Ticket struct {
	Owner       string `json:"owner"`
	NS          string `json:"ns"`
	IDPrefix    string `json:"id_prefix"` // see TicketPrefix
	ExpiresInMS int64  `json:"expires_in_ms"`
}

// TicketPrefix returns the prefix of all ids that the tickets of an owner may write. It is a hash,
// so that no owner's prefix begins with another's, and a long owner leaves space for the rest.
func TicketPrefix(owner string) string { return ticketid.Prefix(owner) }

// ByTicket reports whether the lease is a ticket's: it has an owner, and an id under the
// TicketPrefix of this owner. An end user chooses the address of such a lease, so send it no
// requests. A list with chosen fields needs id and owner for this.
func (l *Lease) ByTicket() bool { return ticketid.Matches(l.ID, l.Owner) }

// NewTicketKey is the body of POST /v1/ticket-keys.
type NewTicketKey struct {
	Name      string `json:"name,omitempty"` // says what the key is for
	PublicKey string `json:"public_key"`     // see ParseTicketKey
}

// TicketKey describes a key that verifies the tickets of a namespace.
type TicketKey struct {
	ID        string `json:"id"`
	NS        string `json:"ns"`
	Name      string `json:"name,omitempty"`
	Algorithm string `json:"algorithm"`
	State     string `json:"state"`      // TokenActive or TokenRevoked
	PublicKey string `json:"public_key"` // in PEM
	CreatedAt Time   `json:"created_at"`
	CreatedBy string `json:"created_by,omitempty"` // id of the token that added it
	RevokedAt Time   `json:"revoked_at,omitempty"`
}

// TicketKeys is the response to GET /v1/ticket-keys.
type TicketKeys struct {
	Keys []TicketKey `json:"keys"` // oldest first
}

// ParseTicketKey reads a P-256 or Ed25519 public key in PEM. It returns the key in PKIX DER, and
// the only algorithm that the key verifies. Its errors never quote the text.
func ParseTicketKey(text string) (der []byte, algorithm string, err error) {
	if strings.Contains(text, "PRIVATE KEY") {
		return nil, "", errors.New("this is a private key, which must stay with the backend that signs tickets: " +
			"pass its public key, which openssl pkey -in PRIVATE.pem -pubout prints")
	}
	block, rest := pem.Decode([]byte(text))
	if next, _ := pem.Decode(rest); block == nil || block.Type != "PUBLIC KEY" || next != nil {
		return nil, "", errors.New("want one PEM block that begins with -----BEGIN PUBLIC KEY-----")
	}
	key, _ := x509.ParsePKIXPublicKey(block.Bytes) // a key that does not parse is of neither type
	if _, ok := key.(ed25519.PublicKey); ok {
		algorithm = AlgorithmEdDSA
	} else if ec, ok := key.(*ecdsa.PublicKey); ok && ec.Curve == elliptic.P256() {
		algorithm = AlgorithmES256
	} else {
		return nil, "", errors.New("want a P-256 key (ES256) or an Ed25519 key (EdDSA), such as openssl genpkey -algorithm ed25519 makes")
	}
	der, err = x509.MarshalPKIXPublicKey(key)
	return der, algorithm, err
}
