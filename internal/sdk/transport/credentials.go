package transport

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/lib/textfile"
	"github.com/rollcall/rollcall/internal/sdk/callback"
)

const (
	tokenFileEvery = time.Second // how often Config.TokenFile is read while the token is in use
	maxTokenFile   = 16 << 10    // bytes; the token of a proxy may be much longer than that of a cluster
	secretPrefix   = "rcsecret_" // of the nodes' secret, which a client must never send
	HiddenToken    = "[hidden]"
)

// Credentials hold the endpoints, the token and the trusted authorities, and follow changes of their
// files. They are safe for concurrent use.
type Credentials struct {
	Endpoints []*url.URL
	ca        *caFile // nil: the system's authorities
	file      string  // "" if the token never changes
	log       *slog.Logger
	token     atomic.Pointer[BearerToken]

	mu         sync.Mutex // guards the fields below, and is held while the file is read
	readAt     time.Time
	unreadable bool // the last read failed, and that was logged
}

// BearerToken is a token as it is sent. The zero value is no token.
type BearerToken struct {
	Text string
	pin  wire.Pin
}

// CredentialsConfig says where the credentials come from.
type CredentialsConfig struct {
	Endpoints        []string // as in clientsdk.Config
	Token, TokenFile string
	CAFile           string       // "" means the system's authorities
	SkipCAFile       bool         // the client opens no connection itself, so CAFile need not exist
	Log              *slog.Logger // nil logs nothing
}

// LoadCredentials reads and checks the credentials.
func LoadCredentials(c CredentialsConfig) (*Credentials, error) {
	if c.Token != "" && c.TokenFile != "" {
		return nil, errors.New("both a token and a token file are given: set only one of ROLLCALL_TOKEN and ROLLCALL_TOKEN_FILE")
	}

	cr := &Credentials{log: cmp.Or(c.Log, slog.New(slog.DiscardHandler)), readAt: time.Now()}
	err := cr.read(c)
	if err == nil {
		return cr, nil
	}

	// The token may have been given in place of a path or an endpoint.
	if hidden := hideTokens(err.Error()); hidden != err.Error() {
		return nil, errors.New(hidden)
	}
	return nil, err
}

func (cr *Credentials) read(c CredentialsConfig) (err error) {
	var token *BearerToken
	if c.TokenFile == "" {
		token, err = parseToken(c.Token)
	} else {
		token, err = readToken(c.TokenFile)
		if info, err := os.Stat(c.TokenFile); err == nil && info.Mode().IsRegular() {
			cr.file = c.TokenFile // a pipe can be read only once
		}
	}
	if err != nil {
		return err
	}
	cr.token.Store(token)
	if cr.Endpoints, err = c.endpoints(!token.pin.IsZero()); err != nil {
		return err
	}
	if c.SkipCAFile {
		c.CAFile = ""
	}
	if cr.ca, err = openCAFile(c.CAFile, cr.log); err != nil {
		return err
	}
	return cr.checkEncrypted(token)
}

// Last returns the token without reading its file, for a later call of WasReplaced.
func (cr *Credentials) Last() *BearerToken { return cr.token.Load() }

// Current returns the token. Now and then one caller reads the file for that. The others do
// not wait for it, so that a slow disk delays at most one request.
func (cr *Credentials) Current() *BearerToken {
	cr.refresh(tokenFileEvery)
	return cr.token.Load()
}

// refresh reads the file again, unless that was done less than maxAge ago. If the file is
// missing or half written, the last token stays in use.
func (cr *Credentials) refresh(maxAge time.Duration) {
	if cr.file == "" || !cr.mu.TryLock() {
		return
	}
	defer cr.mu.Unlock()
	if time.Since(cr.readAt) < maxAge {
		return
	}
	token, err := readToken(cr.file)
	if err == nil {
		err = cr.checkEncrypted(token)
	}
	if err == nil && *token != *cr.token.Load() {
		cr.token.Store(token)
		cr.log.Info("the client uses the new token of its token file", "file", cr.file)
	}
	if err != nil && !cr.unreadable {
		cr.log.Warn("the token file cannot be used, so the client keeps its last token", "error", err)
	}
	cr.readAt, cr.unreadable = time.Now(), err != nil
}

// checkEncrypted returns an error if the token of a secured cluster would leave this machine
// in plain text.
func (cr *Credentials) checkEncrypted(token *BearerToken) error {
	for _, endpoint := range cr.Endpoints {
		if !token.pin.IsZero() && endpoint.Scheme != "https" && !isLoopback(endpoint.Hostname()) {
			return fmt.Errorf("endpoint %q: the token is not sent in plain text to another machine: write https://%s%s", endpoint, endpoint.Host, endpoint.Path)
		}
	}
	return nil
}

// isLoopback reports whether host is this machine. net/http uses no proxy for these hosts.
func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback() && ip.Zone() == ""
}

// authorize adds the token to the header of a request.
func (t *BearerToken) authorize(header http.Header) {
	if t.Text != "" {
		header.Set("Authorization", "Bearer "+t.Text)
	}
}

// clusterToken matches the token of a cluster even if it is cut off, mistyped or in quotes:
// by its beginning, or by its key.
var clusterToken = regexp.MustCompile(`(^` + wire.TokenPrefix + `\w*_|\w*_[a-z2-7]{52})\w*`)

// hideTokens returns text without the tokens of clusters in it.
func hideTokens(text string) string { return clusterToken.ReplaceAllLiteralString(text, HiddenToken) }

// parseToken reads a token. One that does not look like the token of a cluster may be meant
// for a proxy, and is sent as it is.
func parseToken(text string) (*BearerToken, error) {
	trimmed := strings.TrimSpace(text)
	if strings.Contains(text, secretPrefix) {
		return nil, errors.New("this is the secret of the nodes, not a token: rollcall secret show admin-token prints the first token")
	}
	if !clusterToken.MatchString(trimmed) {
		return &BearerToken{Text: text}, nil
	}
	credential, err := wire.ParseCredential(trimmed)
	if err != nil {
		return nil, err
	}
	return &BearerToken{Text: trimmed, pin: credential.Pin}, nil
}

func readToken(path string) (*BearerToken, error) {
	content, err := textfile.Read(path, maxTokenFile)
	if err != nil {
		return nil, fmt.Errorf("read the token file: %w", err)
	}
	text := strings.TrimSpace(string(content))
	if strings.HasPrefix(wire.TokenPrefix, text) || strings.ContainsFunc(text, unicode.IsControl) {
		return nil, fmt.Errorf("token file %s: it must hold one line with the token", path)
	}
	token, err := parseToken(text)
	if err != nil {
		return nil, fmt.Errorf("token file %s: %w", path, err)
	}
	return token, nil
}

// caFile holds the certificate authorities of Config.CACert, and follows changes of the file.
type caFile struct {
	path    string
	regular bool // a pipe can be read only once
	log     *slog.Logger

	mu       sync.Mutex // guards the fields below
	pem      []byte     // the content that pool was parsed from
	pool     *x509.CertPool
	unusable bool // the last reload failed, and that was logged
}

// openCAFile reads the file at path. It returns nil if path is "".
func openCAFile(path string, log *slog.Logger) (*caFile, error) {
	if path == "" {
		return nil, nil
	}
	info, err := os.Stat(path)
	f := &caFile{path: path, regular: err == nil && info.Mode().IsRegular(), log: log}
	return f, f.load()
}

// roots reads the file again and returns its authorities. While the file is missing or has no
// certificate, it returns the previous ones. For a nil f it returns nil, which stands for the
// system's authorities.
func (f *caFile) roots() *x509.CertPool {
	if f == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.regular {
		err := f.load()
		if err != nil && !f.unusable {
			f.log.Warn("the CA file cannot be used, so the client keeps its previous certificates", "error", err)
		}
		f.unusable = err != nil
	}
	return f.pool
}

func (f *caFile) load() error {
	pem, err := textfile.Read(f.path, textfile.MaxSize)
	if err != nil {
		return fmt.Errorf("read CA certificates: %w", err)
	}
	if f.pool != nil && bytes.Equal(pem, f.pem) {
		return nil
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return fmt.Errorf("read CA certificates: %s contains no certificate", f.path)
	}
	f.pem, f.pool = pem, pool
	return nil
}

// TLSConfig returns the configuration for connections to host. It trusts the pinned CA and the CA file.
func (cr *Credentials) TLSConfig(host string) *tls.Config {
	host, _, _ = strings.Cut(host, "%") // a certificate has no IPv6 zone
	return &tls.Config{
		ServerName: host,
		MinVersion: tls.VersionTLS12,
		// crypto/tls needs the roots before the handshake, but the pinned one arrives in it. So
		// verifyChain makes all checks in its place. It cannot take the host from the state of
		// the connection, which has none for an IP address.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			if err := cr.verifyChain(host, state.PeerCertificates); err != nil {
				return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
			}
			return nil
		},
	}
}

// verifyChain checks the certificates that host has sent, its own first. A CA is public, so
// its presence proves nothing: signatures must lead from it to the first certificate.
func (cr *Credentials) verifyChain(host string, chain []*x509.Certificate) error {
	if host == "" || len(chain) == 0 {
		return errors.New("the host or its certificate is missing")
	}
	cr.refresh(0) // costs far less than the handshake
	pin := cr.token.Load().pin
	options := x509.VerifyOptions{DNSName: host, Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
	hasPinned := false
	for _, cert := range chain[1:] {
		options.Intermediates.AddCert(cert)
		if !pin.IsZero() && cert.IsCA && wire.PinOf(cert) == pin {
			options.Roots.AddCert(cert)
			hasPinned = true
		}
	}
	_, pinErr := chain[0].Verify(options)
	if pinErr == nil {
		return nil
	}
	options.Roots = cr.ca.roots()
	_, err := chain[0].Verify(options)
	if err == nil {
		return nil
	}
	if hasPinned {
		err = pinErr
	}
	return explainCertificate(err, !pin.IsZero())
}

// ticketRetry spaces the calls of Config.Ticket while they fail.
var ticketRetry = Retry{Base: 2 * time.Second, Max: 30 * time.Second}

const (
	minTicketAge = time.Second      // a ticket is not replaced sooner, even if a node refuses it
	maxTicketAge = 30 * time.Minute // half of the longest lifetime that a node accepts
)

// ticketKeeper keeps a ticket from Config.Ticket in the client's credentials. It has a goroutine
// of its own, so that a slow backend delays no heartbeat. A nil ticketKeeper does nothing.
type ticketKeeper struct {
	client *Client
	begin  sync.Once
	wake   chan struct{} // of capacity 1: replace the ticket now

	mu      sync.Mutex    // guards the fields below
	fetched chan struct{} // closed when the call for which requests wait has returned
	at      time.Time     // when the last call returned
	err     error         // of the last call
}

// await waits for the first ticket, or for the replacement of one that was refused.
func (t *ticketKeeper) await(ctx context.Context) error {
	if t == nil {
		return nil
	}
	t.begin.Do(func() {
		if !t.client.Spawn(t.run) {
			t.finishCall(ErrClosed)
		}
	})
	t.mu.Lock()
	fetched := t.fetched
	t.mu.Unlock()
	select {
	case <-fetched:
	case <-t.client.Base.Done():
	case <-ctx.Done():
		return noAnswer("Config.Ticket", context.Cause(ctx))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.err != nil && t.client.Credentials.Current().Text == "" {
		return noAnswer("Config.Ticket", t.err)
	}
	return nil
}

// discard asks for another ticket, because a node has refused one. The credentials count as
// replaced at once, so that the refused request is repeated, and waits for the new ticket.
func (t *ticketKeeper) discard() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if notify.Closed(t.fetched) && t.err == nil && time.Since(t.at) >= minTicketAge {
		t.fetched = make(chan struct{})
		t.client.Credentials.token.Store(new(*t.client.Credentials.token.Load()))
		notify.Wake(t.wake)
	}
}

func (t *ticketKeeper) run() {
	c := t.client
	for failures := 0; c.Base.Err() == nil; {
		ticket, err := t.fetch()
		if err == nil {
			c.Credentials.token.Store(&BearerToken{Text: ticket})
		}
		t.finishCall(err)
		if err != nil {
			if failures++; failures == 1 && c.Base.Err() == nil {
				c.Log.Warn("Config.Ticket has failed; retrying", "error", err)
			}
			backoff.Sleep(c.Base, ticketRetry.PauseBefore(failures))
			continue
		}
		failures = 0
		Await(c.Base, t.wake, ticketHalfLife(ticket))
	}
}

func (t *ticketKeeper) fetch() (ticket string, err error) {
	c := t.client
	ctx, cancel := context.WithTimeout(c.Base, c.RequestTimeout)
	defer cancel()
	err = callback.Run(c.Log, "Ticket", func() (err error) {
		ticket, err = c.Ticket(ctx)
		return err
	})
	if ticket = strings.TrimSpace(ticket); err == nil && strings.Count(ticket, ".") != 2 {
		err = errors.New("it returned no JWT")
	}
	return ticket, err
}

// finishCall lets waiting requests continue.
func (t *ticketKeeper) finishCall(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.at, t.err = time.Now(), err
	if !notify.Closed(t.fetched) {
		close(t.fetched)
	}
	select {
	case <-t.wake: // this call has served it
	default:
	}
}

// ticketHalfLife returns half of the time until a JWT expires. It verifies nothing.
func ticketHalfLife(ticket string) time.Duration {
	var claims struct {
		Exp float64 `json:"exp"`
	}
	payload, _ := base64.RawURLEncoding.DecodeString(strings.Split(ticket, ".")[1])
	_ = json.Unmarshal(payload, &claims) // the node reports what is wrong with a ticket
	return min(max(time.Until(time.Unix(int64(claims.Exp), 0))/2, minTicketAge), maxTicketAge)
}
