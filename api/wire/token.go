package wire

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base32"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"
	"time"
)

// Paths of tokens and of what they admit.
const (
	PathTokens    = "/v1/tokens"
	PathAccess    = "/v1/access"
	PathUnsecured = "/v1/access/unsecured"
)

// The roles of tokens. docs/operating/security.md says what each may do.
const (
	RoleDevice   = "device"
	RoleReader   = "reader"
	RoleService  = "service"
	RoleGateway  = "gateway"
	RoleOperator = "operator"
	RoleAdmin    = "admin"
)

// Roles returns all roles.
func Roles() []string {
	return []string{RoleReader, RoleService, RoleDevice, RoleGateway, RoleOperator, RoleAdmin}
}

// Values of Problem.Reason.
const (
	ReasonNoToken      = "no_token"
	ReasonUnknownToken = "unknown_token" // mistyped, or of another cluster
	ReasonExpiredToken = "expired_token"
	ReasonRevokedToken = "revoked_token"
	ReasonPlainText    = "plain_text" // the node takes only HTTPS
	ReasonLocalOnly    = "local_only" // the node has no secret, and serves only its own machine
)

// Values of Token.State.
const (
	TokenActive  = "active"
	TokenExpired = "expired"
	TokenRevoked = "revoked"
)

// Values of Access.Mode.
const (
	AccessOpen     = "open"     // the node has no secret and ignores tokens
	AccessOptional = "optional" // a request without a token has all rights
	AccessRequired = "required"
)

// FirstTokenID is the id of the admin token that is derived from the cluster's secret.
const FirstTokenID = "first"

// The limits of a NewToken.
const (
	MaxTokenName     = 64 // bytes
	MaxTokenBindings = 16 // namespaces, and as many patterns of ids, of services and of recipients
	MaxTokenLife     = 100 * 365 * 24 * time.Hour
)

// All stands for all namespaces, ids or services in a NewToken.
const All = "*"

// NewToken is the body of POST /v1/tokens.
type NewToken struct {
	Role string `json:"role"`
	Name string `json:"name,omitempty"` // says what the token is for
	// Namespaces are the namespaces that the token may use, or All. Empty means the namespace of the
	// request, but all for RoleOperator, RoleAdmin and Backup.
	Namespaces []string `json:"namespaces,omitempty"`
	// IDs are the ids that the token may write and whose mail it may read: exact ones, or
	// prefixes that end in *. Empty means all, and is refused for RoleService and RoleDevice.
	IDs         []string `json:"ids,omitempty"`
	ExpiresInMS int64    `json:"expires_in_ms,omitempty"` // 0: never
	// Backup lets the token take backups, which hold all leases and mail, but not restore them. It
	// needs RoleReader without bindings.
	Backup bool `json:"backup,omitempty"`
	// Services are the services whose leases the token may write: exact names, or prefixes that end
	// in *. Empty means none for RoleService and RoleDevice, and all for the other roles. A token may
	// always write leases without a service.
	Services []string `json:"services,omitempty"`
	// SendTo are the ids and owners to which a token of RoleDevice may send: exact ones, or prefixes
	// that end in *. Empty means none.
	SendTo []string `json:"send_to,omitempty"`
}

// CreatedToken is the answer to POST /v1/tokens, the only one that has the token's text.
type CreatedToken struct {
	ID         string `json:"id"`
	Token      string `json:"token"`
	NS         string `json:"ns,omitempty"`          // the token's namespace, if it is bound to exactly one
	NoServices bool   `json:"no_services,omitempty"` // the token may enter no service
}

// Token describes a token. It holds nothing secret.
type Token struct {
	ID         string   `json:"id"`
	Name       string   `json:"name,omitempty"`
	Role       string   `json:"role"`
	Backup     bool     `json:"backup,omitempty"` // see NewToken.Backup
	State      string   `json:"state"`
	Namespaces []string `json:"namespaces,omitempty"`
	IDs        []string `json:"ids,omitempty"`
	CreatedAt  Time     `json:"created_at,omitempty"`
	CreatedBy  string   `json:"created_by,omitempty"` // id of the token that created it
	ExpiresAt  Time     `json:"expires_at,omitempty"`
	RevokedAt  Time     `json:"revoked_at,omitempty"`
	// Warning is set only in the response to a revocation that leaves the cluster without a
	// lasting admin token.
	Warning string `json:"warning,omitempty"`

	Services   []string `json:"services,omitempty"`    // that the token may enter; empty: all, unless NoServices
	NoServices bool     `json:"no_services,omitempty"` // the token may enter no service
	SendTo     []string `json:"send_to,omitempty"`     // see NewToken.SendTo

	// UsedAt is when a client last sent the token to any node. It is set only in the list of tokens. A node forgets
	// the uses when it restarts.
	UsedAt Time `json:"used_at,omitempty"`
}

// Tokens is the answer to GET /v1/tokens.
type Tokens struct {
	Tokens []Token `json:"tokens"`
	// UsesComplete says that every node has reported its uses. Otherwise a token may have been used after its UsedAt.
	UsesComplete bool `json:"uses_complete,omitempty"`
}

// Access is the answer to GET /v1/access: what the node makes of the caller.
type Access struct {
	Mode        string   `json:"mode"`
	Token       *Token   `json:"token,omitempty"`  // nil without a token
	Ticket      *Ticket  `json:"ticket,omitempty"` // nil without a ticket
	Permissions []string `json:"permissions"`

	LocalOnly        bool `json:"local_only,omitempty"`          // the node has no secret, and serves only its own machine
	Rotating         bool `json:"rotating,omitempty"`            // the node has more than one secret
	TLSCertExpiresAt Time `json:"tls_cert_expires_at,omitempty"` // of the node's --tls-cert

	// ExpiringTokens has the tokens that clients of this node use, and that expire within 14 days or have
	// expired. Only operators and admins get it.
	ExpiringTokens []ExpiringToken `json:"expiring_tokens,omitempty"`
}

// ExpiringToken is an entry of Access.ExpiringTokens.
type ExpiringToken struct {
	ID        string `json:"id"`
	Name      string `json:"name,omitempty"`
	ExpiresAt Time   `json:"expires_at"`
	UsedAt    Time   `json:"used_at"` // when a client last sent it to this node
}

// UnsecuredClients is the answer to GET /v1/access/unsecured: the clients that this node
// would refuse if it required TLS and tokens.
type UnsecuredClients struct {
	Clients   []UnsecuredClient `json:"clients"`
	Truncated bool              `json:"truncated,omitempty"` // there are more than the node keeps

	// OldPins lists the clients whose tokens pin a secret of the node other than the signing one.
	OldPins          []UnsecuredClient `json:"old_pins,omitempty"`
	OldPinsTruncated bool              `json:"old_pins_truncated,omitempty"`
}

// UnsecuredClient is an address from which requests come in plain text, without a token, or
// with an old pin.
type UnsecuredClient struct {
	Address   string `json:"address"`
	ID        string `json:"id,omitempty"` // of the last lease or mailbox that it named
	PlainText bool   `json:"plain_text"`
	NoToken   bool   `json:"no_token"`
	Requests  uint64 `json:"requests"`
	LastAt    Time   `json:"last_at"`            // the present while a stream is open
	Streams   int    `json:"streams,omitempty"`  // open watches, sessions and blocking queries
	TokenID   string `json:"token_id,omitempty"` // only in OldPins
}

// Pin identifies a cluster's CA: the first 160 bits of the SHA-256 of its public key. The
// zero value is no pin.
type Pin [20]byte

// PinOf returns the pin of a CA certificate.
func PinOf(ca *x509.Certificate) Pin {
	sum := sha256.Sum256(ca.RawSubjectPublicKeyInfo)
	return Pin(sum[:len(Pin{})])
}

// IsZero reports whether there is no pin.
func (p Pin) IsZero() bool { return p == Pin{} }

// Credential holds the parts of a token's text, rc_ID_KEY_PIN_CHECKSUM. The pin may be
// missing. Printing or encoding a Credential shows only its id; Text returns the token.
type Credential struct {
	ID  string
	Key [32]byte `json:"-"`
	Pin Pin      `json:"-"`
}

// The form of a token's text.
const (
	TokenPrefix  = "rc_"
	MaxTokenID   = 16  // characters, a to z and digits
	MaxTokenText = 128 // bytes
)

// ErrMalformedToken is the error of ParseCredential. It never quotes the text.
var ErrMalformedToken = errors.New("the token is cut off or mistyped: copy the whole line that rollcall token create printed, with no quotes or other text around it")

var tokenEncoding = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// NewCredential returns a credential with a random id and key.
func NewCredential(pin Pin) Credential {
	var id [6]byte
	c := Credential{Pin: pin}
	_, _ = rand.Read(id[:]) // never fails
	_, _ = rand.Read(c.Key[:])
	c.ID = hex.EncodeToString(id[:])
	return c
}

// ParseCredential reads the text of a token.
func ParseCredential(text string) (Credential, error) {
	if len(text) > MaxTokenText {
		return Credential{}, ErrMalformedToken
	}
	parts := strings.Split(strings.TrimPrefix(text, TokenPrefix), "_")
	if len(parts) < 3 || !IsTokenID(parts[0]) {
		return Credential{}, ErrMalformedToken
	}
	// A part that does not decode, or has the wrong length, gives another text below.
	c := Credential{ID: strings.Clone(parts[0])}
	key, _ := tokenEncoding.DecodeString(parts[1])
	copy(c.Key[:], key)
	if len(parts) > 3 {
		pin, _ := tokenEncoding.DecodeString(parts[2])
		copy(c.Pin[:], pin)
	}
	if c.Text() != text {
		return Credential{}, ErrMalformedToken
	}
	return c, nil
}

// IsTokenID reports whether text has the form of a token's id.
func IsTokenID(text string) bool {
	return text != "" && len(text) <= MaxTokenID &&
		!strings.ContainsFunc(text, func(r rune) bool { return (r < 'a' || r > 'z') && (r < '0' || r > '9') })
}

// Text returns the token as clients send it.
func (c Credential) Text() string {
	text := append(append(make([]byte, 0, MaxTokenText), TokenPrefix...), c.ID...)
	text = tokenEncoding.AppendEncode(append(text, '_'), c.Key[:])
	if !c.Pin.IsZero() {
		text = tokenEncoding.AppendEncode(append(text, '_'), c.Pin[:])
	}
	return string(fmt.Appendf(text, "_%08x", crc32.ChecksumIEEE(text)))
}

// Hash returns what a cluster stores of the token. The pin is no part of it, so a token
// stays valid when it gets the pin of a new CA.
func (c Credential) Hash() [32]byte {
	var text [len(c.Key) + MaxTokenID]byte
	return sha256.Sum256(append(append(text[:0], c.Key[:]...), c.ID...))
}

// Format prints only the id, whatever the verb is.
func (c Credential) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, "token "+c.ID) }
