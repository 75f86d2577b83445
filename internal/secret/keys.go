package secret

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"log/slog"
	"math/big"
	"slices"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// The labels for HKDF. They are a stored format, like the fields of the CA: after a change,
// nodes of different versions would refuse each other, and all tokens' pins would be wrong.
const (
	labelCA     = "rollcall/v1/ca/" // and the number of the attempt
	labelGossip = "rollcall/v1/gossip"
	labelAdmin  = "rollcall/v1/admin-token"
)

const (
	// lifetime is how long a node's certificate is valid after it was signed.
	lifetime = 30 * 24 * time.Hour
	// clockSkew is how long a certificate is valid before it was signed, and so how far
	// the clock of another machine may be behind.
	clockSkew = 24 * time.Hour
	// renewAfter is the age at which a certificate is replaced.
	renewAfter = 24 * time.Hour
)

// Keys holds what is derived from the secrets of a file. It never changes. Printing,
// logging or encoding it shows nothing secret.
type Keys struct {
	cas   []*x509.Certificate // one for each secret, the signing one first
	roots *x509.CertPool      // the same certificates
	chain [][]byte            // follows the leaf in HTTPS; see crossSign
	// private is a function because fmt cannot look into one. fmt does not call Format on
	// a Keys in an unexported field of another struct.
	private func() []*privateKeys
}

// privateKeys are the keys of one secret.
type privateKeys struct {
	ca     *ecdsa.PrivateKey
	gossip []byte
	admin  []byte
}

func deriveKeys(seeds []*seed) (*Keys, error) {
	var private []*privateKeys
	k := &Keys{roots: x509.NewCertPool(), private: func() []*privateKeys { return private }}
	for _, s := range seeds {
		p, err := derivePrivateKeys(s)
		if err != nil {
			return nil, fmt.Errorf("derive keys: %w", err)
		}
		ca, err := signCA(p.ca, p.ca)
		if err != nil {
			return nil, fmt.Errorf("derive the CA: %w", err)
		}
		private, k.cas = append(private, p), append(k.cas, ca)
		k.roots.AddCert(ca)
	}
	var err error
	if k.chain, err = crossSign(private); err != nil {
		return nil, fmt.Errorf("cross-sign the CAs: %w", err)
	}
	return k, nil
}

func derivePrivateKeys(s *seed) (p *privateKeys, err error) {
	derive := func(label string) ([]byte, error) { return hkdf.Key(sha256.New, s[:], nil, label, 32) }
	p = new(privateKeys)
	if p.gossip, err = derive(labelGossip); err != nil {
		return nil, err
	}
	if p.admin, err = derive(labelAdmin); err != nil {
		return nil, err
	}
	// One of 2^32 numbers is too large for P-256.
	for attempt := range 8 {
		var scalar []byte
		if scalar, err = derive(labelCA + strconv.Itoa(attempt)); err != nil {
			return nil, err
		}
		if p.ca, err = ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar); err == nil {
			return p, nil
		}
	}
	return nil, err
}

// caTemplate returns the fields of a CA, which depend on its key only. There is no limit
// on the path length, because the CA signs its successors during a rotation.
func caTemplate(key *ecdsa.PrivateKey) (*x509.Certificate, error) {
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return nil, err
	}
	id := sha256.Sum256(public)
	return &x509.Certificate{
		SerialNumber:          new(big.Int).SetBytes(id[:16]),
		Subject:               pkix.Name{CommonName: fmt.Sprintf("rollcall CA %x", id[:6])},
		SubjectKeyId:          id[:20],
		NotBefore:             time.Date(1990, 1, 1, 0, 0, 0, 0, time.UTC),
		NotAfter:              time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC),
		KeyUsage:              x509.KeyUsageCertSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
	}, nil
}

// signCA returns the CA certificate for subject, signed by issuer. Without a source of
// randomness ECDSA signs deterministically, so every node gets the same bytes.
func signCA(subject, issuer *ecdsa.PrivateKey) (*x509.Certificate, error) {
	template, err := caTemplate(subject)
	if err != nil {
		return nil, err
	}
	parent, err := caTemplate(issuer)
	if err != nil {
		return nil, err
	}
	der, err := x509.CreateCertificate(nil, template, parent, subject.Public(), issuer)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

// crossSign returns a chain in which each CA is signed by the next one, and the last by
// itself. A client that trusts any of them finds it on that path. The path must not fork,
// since OpenSSL follows only the first issuer that fits.
func crossSign(private []*privateKeys) ([][]byte, error) {
	chain := make([][]byte, len(private))
	for i, p := range private {
		ca, err := signCA(p.ca, private[min(i+1, len(private)-1)].ca)
		if err != nil {
			return nil, err
		}
		chain[i] = ca.Raw
	}
	return chain, nil
}

// CAPEM returns the CA certificates of all secrets, the signing one first.
func (k *Keys) CAPEM() []byte {
	var text []byte
	for _, ca := range k.cas {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Raw})...)
	}
	return text
}

// Pin returns the pin of the signing CA.
func (k *Keys) Pin() wire.Pin { return wire.PinOf(k.cas[0]) }

// OldPins returns the pins of the CAs that do not sign.
func (k *Keys) OldPins() (pins []wire.Pin) {
	for _, ca := range k.cas[1:] {
		if pin := wire.PinOf(ca); pin != k.Pin() {
			pins = append(pins, pin)
		}
	}
	return pins
}

// AdminTokens returns the admin token of each secret, in the order of the file. Each pins
// the CA of its own secret, so its text does not depend on the other secrets.
func (k *Keys) AdminTokens() []wire.Credential {
	tokens := make([]wire.Credential, len(k.cas))
	for i, p := range k.private() {
		tokens[i] = wire.Credential{ID: wire.FirstTokenID, Key: [32]byte(p.admin), Pin: wire.PinOf(k.cas[i])}
	}
	return tokens
}

// GossipKeys returns the AES-256 key of each secret, in the order of the file. It returns
// nil if k is nil.
func (k *Keys) GossipKeys() [][]byte {
	if k == nil {
		return nil
	}
	var keys [][]byte
	for _, p := range k.private() {
		keys = append(keys, slices.Clone(p.gossip))
	}
	return keys
}

// Format prints the names of the CAs, whatever the verb is. They are public, and show
// whether two nodes have the same secrets in the same order.
func (k Keys) Format(f fmt.State, _ rune) {
	for i, ca := range k.cas {
		if i > 0 {
			fmt.Fprint(f, ", ")
		}
		fmt.Fprint(f, ca.Subject.CommonName)
	}
}

// LogValue implements slog.LogValuer with the text of Format.
func (k Keys) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(k)) }

// signLeaf completes template and signs it, with a new key.
func (k *Keys) signLeaf(template *x509.Certificate, now time.Time) (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("create the key of a certificate: %w", err)
	}
	template.NotBefore, template.NotAfter = now.Add(-clockSkew), now.Add(lifetime)
	template.KeyUsage, template.BasicConstraintsValid = x509.KeyUsageDigitalSignature, true
	der, err := x509.CreateCertificate(rand.Reader, template, k.cas[0], key.Public(), k.private()[0].ca)
	if err != nil {
		return nil, fmt.Errorf("sign a certificate: %w", err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("read a new certificate: %w", err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, nil
}

// isFresh reports whether c, which may be nil, can be used again. It counts by the wall
// clock, so a certificate is also replaced after the clock was set, in either direction.
func isFresh(c *tls.Certificate, now time.Time) bool {
	if c == nil {
		return false
	}
	age := now.Sub(c.Leaf.NotBefore.Add(clockSkew))
	return age > -time.Minute && age < renewAfter
}
