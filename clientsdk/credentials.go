package clientsdk

import (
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
	"github.com/rollcall/rollcall/internal/lib/textfile"
)

const (
	tokenFileEvery = time.Second // how often Config.TokenFile is read while the token is in use
	maxTokenFile   = 16 << 10    // bytes; the token of a proxy may be much longer than that of a cluster
	secretPrefix   = "rcsecret_" // of the nodes' secret, which a client must never send
	hiddenToken    = "[hidden]"
)

// Credentials are the token of a [Config] and the authorities that it trusts, for programs
// that open their own connections to the nodes. They are safe for concurrent use, and hold
// nothing that must be closed.
type Credentials struct {
	endpoints []*url.URL
	ca        *caFile // nil: the system's authorities
	file      string  // "" if the token never changes
	log       *slog.Logger
	token     atomic.Pointer[bearerToken]

	mu         sync.Mutex // guards the fields below, and is held while the file is read
	readAt     time.Time
	unreadable bool // the last read failed, and that was logged
}

// bearerToken is a token as it is sent. The zero value is no token.
type bearerToken struct {
	text string
	pin  wire.Pin
}

// Credentials reads and checks the token, the CA certificates and the endpoints, as [New]
// does.
func (c Config) Credentials() (*Credentials, error) { return c.credentials(c.CACert) }

// credentials is Credentials with the CA file at caPath, or with none if that is "".
func (c Config) credentials(caPath string) (*Credentials, error) {
	cr := &Credentials{log: c.withDefaults().Logger, readAt: time.Now()}
	if err := cr.load(c, caPath); err != nil {
		// The token may have been given in place of a path or an endpoint.
		if text := hideTokens(err.Error()); text != err.Error() {
			err = errors.New(text)
		}
		return nil, err
	}
	return cr, nil
}

func (cr *Credentials) load(c Config, caPath string) (err error) {
	var token *bearerToken
	switch {
	case c.Ticket != nil && (c.Token != "" || c.TokenFile != ""):
		err = errors.New("both a ticket and a token are given: with Config.Ticket, leave Token and TokenFile empty")
	case c.TokenFile == "":
		token, err = parseToken(c.Token)
	case c.Token == "":
		token, err = readToken(c.TokenFile)
		if info, err := os.Stat(c.TokenFile); err == nil && info.Mode().IsRegular() {
			cr.file = c.TokenFile // a pipe can be read only once
		}
	default:
		err = errors.New("both a token and a token file are given: set only one of " + EnvToken + " and " + EnvTokenFile)
	}
	if err != nil {
		return err
	}
	cr.token.Store(token)
	if cr.endpoints, err = c.endpoints(!token.pin.IsZero()); err != nil {
		return err
	}
	if cr.ca, err = openCAFile(caPath, cr.log); err != nil {
		return err
	}
	return cr.checkEncrypted(token)
}

// Endpoints returns the base URLs of the nodes, each with its scheme. The token may be sent
// to these.
func (cr *Credentials) Endpoints() []string {
	list := make([]string, len(cr.endpoints))
	for i, endpoint := range cr.endpoints {
		list[i] = endpoint.String()
	}
	return list
}

// Token returns the current token, or "" if there is none.
func (cr *Credentials) Token() string { return cr.current().text }

// current returns the token. Now and then one caller reads the file for that. The others do
// not wait for it, so that a slow disk delays at most one request.
func (cr *Credentials) current() *bearerToken {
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
func (cr *Credentials) checkEncrypted(token *bearerToken) error {
	for _, endpoint := range cr.endpoints {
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
func (t *bearerToken) authorize(header http.Header) {
	if t.text != "" {
		header.Set("Authorization", "Bearer "+t.text)
	}
}

// clusterToken matches the token of a cluster even if it is cut off, mistyped or in quotes:
// by its beginning, or by its key.
var clusterToken = regexp.MustCompile(`(^` + wire.TokenPrefix + `\w*_|\w*_[a-z2-7]{52})\w*`)

// hideTokens returns text without the tokens of clusters in it.
func hideTokens(text string) string { return clusterToken.ReplaceAllLiteralString(text, hiddenToken) }

// parseToken reads a token. One that does not look like the token of a cluster may be meant
// for a proxy, and is sent as it is.
func parseToken(text string) (*bearerToken, error) {
	trimmed := strings.TrimSpace(text)
	if strings.Contains(text, secretPrefix) {
		return nil, errors.New("this is the secret of the nodes, not a token: rollcall secret show admin-token prints the first token")
	}
	if !clusterToken.MatchString(trimmed) {
		return &bearerToken{text: text}, nil
	}
	credential, err := wire.ParseCredential(trimmed)
	if err != nil {
		return nil, err
	}
	return &bearerToken{text: trimmed, pin: credential.Pin}, nil
}

func readToken(path string) (*bearerToken, error) {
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

// Format prints the configuration without its token.
func (c Config) Format(f fmt.State, verb rune) {
	type fields Config // has no methods
	if c.Token != "" {
		c.Token = hiddenToken
	}
	fmt.Fprintf(f, fmt.FormatString(f, verb), fields(c))
}

// LogValue logs the configuration without its token.
func (c Config) LogValue() slog.Value { return slog.StringValue(fmt.Sprintf("%+v", c)) }
