package origin

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/wire"
)

// CheckOrigin returns an error unless text may stand in Config.AllowedOrigins: http or https,
// a host, and perhaps a port.
func CheckOrigin(text string) error {
	const want = "want scheme://host or scheme://host:port, such as https://app.example.com"
	text = strings.TrimSuffix(strings.TrimSpace(text), "/")
	if strings.Contains(text, "*") {
		return fmt.Errorf("the origin %q has a wildcard: list each origin, such as https://app.example.com", text)
	}
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https":
		return fmt.Errorf("%q is not an http or https origin: %s", text, want)
	case !strings.EqualFold(text, u.Scheme+"://"+u.Host):
		return fmt.Errorf("the origin %q has a user, path, query or fragment: %s", u.Redacted(), want)
	case !params.HostAlphabet.ContainsOnlyBytes([]byte(u.Host)):
		return fmt.Errorf("browsers do not send the origin %q: write its host in ASCII (Punycode)", text)
	}
	if port := u.Port(); port != "" {
		if _, err := strconv.ParseUint(port, 10, 16); err != nil || port[0] == '0' {
			return fmt.Errorf("the origin %q has an invalid port: want 1 to 65535", text)
		}
	}
	return nil
}

// WithOrigins returns a gate that also lets in pages of these other origins. It ignores
// those that CheckOrigin refuses.
func (g Gate) WithOrigins(origins []string) Gate {
	g.shared = make(map[string]bool)
	for _, origin := range origins {
		if scheme, host, ok := parseOrigin(strings.TrimSpace(origin)); ok && CheckOrigin(origin) == nil {
			g.shared[originKey(scheme, host)] = true
		}
	}
	return g
}

// sharesWith tells whether origin is one of allowed-origins.
func (g Gate) sharesWith(origin string) bool {
	scheme, host, ok := parseOrigin(origin)
	return ok && g.shared[originKey(scheme, host)] && CheckOrigin(origin) == nil
}

// Values of the CORS headers (Fetch standard, section 3.3). Credentials are not allowed: a
// page sends its token in Authorization, and nodes know no cookies.
var (
	corsMethods = []string{"GET, HEAD, POST, PUT, PATCH, DELETE"}
	corsHeaders = []string{strings.Join([]string{
		"Accept", "Authorization", "Baggage", "Cache-Control", "Content-Type", "Idempotency-Key", "If-None-Match",
		"Last-Event-ID", "Traceparent", "Tracestate", wire.HeaderKeepalive, wire.HeaderRequestID,
	}, ", ")}
	corsExposed = []string{strings.Join([]string{
		"Allow", "Date", "ETag", "Location", "Retry-After", "WWW-Authenticate", wire.HeaderConsistency,
		wire.HeaderLeader, wire.HeaderNode, wire.HeaderRevision, wire.HeaderStaleness, wire.HeaderRequestID,
	}, ", ")}
	corsMaxAge = []string{"600"} // seconds for which a browser may keep the answer to a preflight
	corsVary   = []string{"Accept, Origin"}
)

// AnswerCORS sets the headers that let a page of an allowed origin read the answer. It answers
// a preflight itself, since that carries no token, and then returns true.
func (g Gate) AnswerCORS(w http.ResponseWriter, r *http.Request) (done bool) {
	if len(g.shared) == 0 {
		return false
	}
	h, origins := w.Header(), r.Header["Origin"]
	if len(origins) > 0 || r.Method == http.MethodGet || r.Method == http.MethodHead {
		h["Vary"] = corsVary // a cache must not give a page the answer to a request without Origin
	}
	if len(origins) != 1 || !g.sharesWith(origins[0]) {
		return false
	}
	h.Set("Access-Control-Allow-Origin", origins[0])
	if r.Method != http.MethodOptions || r.Header.Get("Access-Control-Request-Method") == "" {
		h["Access-Control-Expose-Headers"] = corsExposed
		return false
	}
	h["Access-Control-Allow-Methods"] = corsMethods
	h["Access-Control-Allow-Headers"] = corsHeaders
	h["Access-Control-Max-Age"] = corsMaxAge
	w.WriteHeader(http.StatusNoContent)
	return true
}
