package clientsdk

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/textfile"
)

const defaultTicketTTL = 5 * time.Minute

var errTicketKey = errors.New("want the content of an unencrypted private Ed25519 or P-256 key in PEM, " +
	"such as openssl genpkey -algorithm ed25519 prints")

// TicketClaims says what one user may do. A list has names, or prefixes that end in "*", so refuse
// a final "*" in names that users choose. An empty list allows nothing.
type TicketClaims struct {
	Owner     string        // the user; required
	Namespace string        // default: ROLLCALL_NS, or else "default"
	TTL       time.Duration // default 5 min, at most an hour

	Join    []string // rooms to enter and write to
	Listen  []string // rooms to enter, but not write to
	See     []string // rooms to observe
	Follow  []string // owners whose presence is visible
	Send    []string // owners to write to
	Profile any      // a JSON object that the user's rooms see
}

// SignTicket returns a ticket, the JWT with which a user's browser or app connects. key is a private
// Ed25519 or P-256 key in PEM, whose public key the cluster has: see rollcall ticket-key add.
func SignTicket(key []byte, claims TicketClaims) (string, error) {
	payload, err := claims.payload(time.Now())
	if err != nil {
		return "", fmt.Errorf("sign a ticket: %w", err)
	}
	signer, err := parseTicketKey(key)
	if err != nil {
		return "", fmt.Errorf("sign a ticket: %w", err)
	}

	ticket, err := signer.signJWT(payload)
	if err != nil {
		return "", fmt.Errorf("sign a ticket: %w", err)
	}
	if len(ticket) > wire.MaxTicketText {
		return "", fmt.Errorf("sign a ticket: it has %d bytes, and the limit is %d: list fewer names, or use prefixes such as team-*",
			len(ticket), wire.MaxTicketText)
	}
	return ticket, nil
}

func (c *TicketClaims) payload(now time.Time) (map[string]any, error) {
	if c.Owner == "" {
		return nil, errors.New("set TicketClaims.Owner to the id of the user")
	}
	ttl := cmp.Or(c.TTL, defaultTicketTTL)
	if ttl < time.Second || ttl > wire.MaxTicketLife {
		return nil, fmt.Errorf("the TTL is %v, want a second to an hour", ttl)
	}

	payload := map[string]any{
		"aud": wire.TicketAudience + cmp.Or(c.Namespace, os.Getenv("ROLLCALL_NS"), wire.DefaultNS),
		"sub": c.Owner,
		"iat": now.Unix(), // a kick refuses the tickets that were issued before it
		"exp": now.Add(ttl).Unix(),
	}
	lists := map[string][]string{"join": c.Join, "listen": c.Listen, "see": c.See, "follow": c.Follow, "send": c.Send}
	for claim, names := range lists {
		if len(names) > 0 {
			payload[claim] = names
		}
	}
	if len(c.Send) > 0 && slices.Equal(c.Send, c.Follow) {
		payload["send"] = "follow" // a long list of friends would not fit twice
	}
	if c.Profile != nil {
		payload["public_profile"] = c.Profile
	}
	return payload, nil
}

// ticketSigner is a private key. It writes the JWT itself, so that programs that sign no tickets
// depend on no JWT library.
type ticketSigner struct {
	algorithm string
	sign      func(message []byte) ([]byte, error)
}

func (s *ticketSigner) signJWT(payload map[string]any) (string, error) {
	claims, err := json.Marshal(payload)
	if err != nil {
		return "", fmt.Errorf("encode the profile: %w", err)
	}

	encode := base64.RawURLEncoding.EncodeToString
	header := fmt.Appendf(nil, `{"alg":%q,"typ":"JWT"}`, s.algorithm)
	signed := encode(header) + "." + encode(claims)

	signature, err := s.sign([]byte(signed))
	return signed + "." + encode(signature), err
}

// signES256 returns the two numbers of the signature with 32 bytes each (RFC 7518, section 3.4).
func signES256(key *ecdsa.PrivateKey, message []byte) ([]byte, error) {
	digest := sha256.Sum256(message)
	r, s, err := ecdsa.Sign(rand.Reader, key, digest[:])
	if err != nil {
		return nil, err
	}

	signature := make([]byte, 64)
	r.FillBytes(signature[:32])
	s.FillBytes(signature[32:])
	return signature, nil
}

// parseTicketKey returns the first private key of a PEM file. Its errors never quote the file.
func parseTicketKey(content []byte) (*ticketSigner, error) {
	text, err := textfile.Normalize(content)
	if err != nil {
		return nil, errTicketKey
	}

	// openssl ecparam writes a block of parameters before the key.
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
		if block.Type == "EC PRIVATE KEY" {
			key, err = x509.ParseECPrivateKey(block.Bytes)
		}
		if err != nil {
			continue
		}

		switch key := key.(type) {
		case ed25519.PrivateKey:
			sign := func(message []byte) ([]byte, error) { return ed25519.Sign(key, message), nil }
			return &ticketSigner{algorithm: wire.AlgorithmEdDSA, sign: sign}, nil
		case *ecdsa.PrivateKey:
			if key.Curve == elliptic.P256() {
				sign := func(message []byte) ([]byte, error) { return signES256(key, message) }
				return &ticketSigner{algorithm: wire.AlgorithmES256, sign: sign}, nil
			}
		}
	}
	return nil, errTicketKey
}
