package origin

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/rollcall/rollcall/api/internal/params"
)

// pattern is a parsed origin, or an entry of allowed-origins.
type pattern struct {
	scheme, hostport string
	wildcard         bool // it stands for the subdomains of the host, at any depth, and not for the host
}

// wildcardDomain matches the host after a wildcard: neither a top-level domain nor an IP address.
var wildcardDomain = regexp.MustCompile(`^(localhost|([\w-]+\.)+[a-z][\w-]*)$`)

// CheckOrigin returns an error unless text may stand in Config.AllowedOrigins.
func CheckOrigin(text string) error {
	_, err := parsePattern(text)
	return err
}

// parsePattern takes any scheme that can serve a page, because app shells let an app choose its own.
func parsePattern(text string) (p pattern, err error) {
	const want = "want scheme://host or scheme://host:port, such as https://app.example.com, https://*.example.com or capacitor://localhost"
	text = strings.TrimSuffix(strings.TrimSpace(text), "/")
	plain := strings.Replace(text, "://*.", "://", 1)
	wildcard := plain != text
	u, err := url.Parse(plain)
	switch {
	case err != nil || u.Hostname() == "" || slices.Contains([]string{"", "ws", "wss", "ftp", "file"}, u.Scheme):
		return p, fmt.Errorf("%q is not the origin of a site or an app: %s", text, want)
	case !strings.EqualFold(plain, u.Scheme+"://"+u.Host):
		return p, fmt.Errorf("the origin %q has a user, path, query or fragment: %s", u.Redacted(), want)
	case strings.Contains(plain, "*") || wildcard && !wildcardDomain.MatchString(plainHost(u.Hostname())):
		return p, fmt.Errorf("the origin %q has an invalid wildcard: want *. and then your domain in ASCII, such as https://*.example.com", text)
	case !params.HostAlphabet.ContainsOnlyBytes([]byte(u.Host)):
		return p, fmt.Errorf("browsers do not send the origin %q: write its host in ASCII (Punycode)", text)
	}
	if port := u.Port(); port != "" {
		if _, err := strconv.ParseUint(port, 10, 16); err != nil || port[0] == '0' {
			return p, fmt.Errorf("the origin %q has an invalid port: want 1 to 65535", text)
		}
	}
	return pattern{u.Scheme, withDefaultPort(u.Host, u.Scheme), wildcard}, nil
}

// SetOrigins replaces the other origins whose pages the gate and its copies let in. It ignores
// those that CheckOrigin refuses, and may be called while the gate is in use.
func (g Gate) SetOrigins(origins []string) {
	var patterns []pattern
	for _, origin := range origins {
		if p, err := parsePattern(origin); err == nil {
			patterns = append(patterns, p)
		}
	}
	g.shared.Store(&patterns)
}

// sharesWith tells whether allowed-origins covers origin.
func (g Gate) sharesWith(origin string) bool {
	o, err := parsePattern(origin)
	return err == nil && !o.wildcard && slices.ContainsFunc(*g.shared.Load(), func(p pattern) bool {
		return p == o || p.wildcard && p.scheme == o.scheme && strings.HasSuffix(o.hostport, "."+p.hostport)
	})
}
