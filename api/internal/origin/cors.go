package origin

import (
	"net/http"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

// Values of the CORS headers (Fetch standard, section 3.3). Credentials are not allowed: a
// page sends its token in Authorization, and nodes know no cookies.
var (
	corsMethods = []string{"GET, HEAD, POST, PUT, PATCH, DELETE"}
	corsHeaders = []string{strings.Join([]string{
		"Accept", "Authorization", "Baggage", "Cache-Control", "Content-Type", "Idempotency-Key", "If-None-Match",
		"Last-Event-ID", "Traceparent", "Tracestate", wire.HeaderBackground, wire.HeaderKeepalive, wire.HeaderPageBytes, wire.HeaderRequestID,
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
	if len(*g.shared.Load()) == 0 {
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
