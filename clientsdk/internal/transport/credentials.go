package transport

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
	HiddenToken    = "[hidden]"
)

// Credentials hold the endpoints, the token and the trusted authorities, and follow changes of their
// files. They are safe for concurrent use after Load.
type Credentials struct {
	Endpoints []*url.URL
	ca        *caFile // nil: the system's authorities
	file      string  // "" if the token never changes
	log       *slog.Logger
	explain   func(err error, pinned bool) error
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
	Token, TokenFile string // at most one is set
	CAFile           string // "" means the system's authorities

	Endpoints func(pinned bool) ([]*url.URL, error) // pinned says that the token pins a CA
	Explain   func(err error, pinned bool) error    // adds advice to a failed verification
	Log       *slog.Logger
}

// Load reads and checks the credentials.
func (cr *Credentials) Load(c CredentialsConfig) error {
	cr.log, cr.explain, cr.readAt = c.Log, c.Explain, time.Now()
	err := cr.read(c)

	// The token may have been given in place of a path or an endpoint.
	if err != nil && hideTokens(err.Error()) != err.Error() {
		return errors.New(hideTokens(err.Error()))
	}
	return err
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
	if cr.Endpoints, err = c.Endpoints(!token.pin.IsZero()); err != nil {
		return err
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
