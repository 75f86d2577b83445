package api

import (
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

// pathHints name the right request for paths that people guess, or know from Consul and etcd.
// The first row that matches counts. A guess is a pattern of [path.Match], in which a final **
// matches the rest of the path. A method before it limits it to that method.
var pathHints = []struct {
	guesses []string
	hint    string
}{
	{
		[]string{"GET /v1/leases", "GET /v1/lease", "/v3/lease/leases", "/v1/agent/services"},
		"GET /v1/alive lists the leases",
	},
	{
		[]string{"PUT /v1/leases", "POST /v1/leases/*", "/v1/register", "/v1/leases/*/register", "/v3/lease/grant", "/v1/agent/service/register", "/v1/catalog/register"},
		"PUT /v1/leases/{id} registers a lease",
	},
	{
		[]string{"/v1/heartbeat", "/v1/heartbeat/*", "/v1/leases/*/renew", "/v1/leases/*/keepalive", "/v3/lease/keepalive", "/v1/agent/check/pass/**"},
		"POST /v1/leases/{id}/heartbeat renews a lease",
	},
	{
		[]string{"DELETE /v1/leases", "/v1/deregister", "/v1/leases/*/deregister", "/v1/leases/*/leave", "/v1/leases/*/revoke", "/v3/lease/revoke", "/v1/agent/service/deregister/**", "/v1/catalog/deregister"},
		"DELETE /v1/leases/{id}?epoch={epoch} ends a lease",
	},
	{
		[]string{"GET /v1/lease/*", "GET /v1/instances/*", "/v3/lease/timetolive"},
		"GET /v1/leases/{id} shows a lease",
	},
	{
		[]string{"GET /v1/services/*", "GET /v1/alive/*", "/v1/health/service/*", "/v1/catalog/service/*"},
		"GET /v1/alive?service={service} lists the leases of a service",
	},
	{[]string{"/v1/catalog/services"}, "GET /v1/services lists the services"},
	{
		[]string{"/v1/members", "/v1/nodes", "/v1/status", "/v1/cluster/members", "/v1/cluster/nodes", "/v1/cluster/status", "/v3/cluster/member/list", "/v3/maintenance/status", "/v1/agent/members", "/v1/status/*"},
		"GET /v1/cluster shows the nodes and the leader",
	},
	{[]string{"/v3/watch"}, "GET /v1/watch follows changes"},
	{[]string{"/health", "/livez", "/ready", "/v1/health"}, "GET /healthz says whether the node runs, and GET /readyz whether it is ready"},
	{[]string{"/v1/kv", "/v1/kv/**", "/v2/keys/**", "/v3/kv/**"}, "rollcall has no key-value store"},
}

// consulPaths belong to the Consul API, which has a port of its own.
var consulPaths = []string{
	"/v1/agent/**", "/v1/health/**", "/v1/status/*", "/v1/session/**", "/v1/catalog/service/*", "/v1/catalog/services",
	"/v1/catalog/register", "/v1/catalog/deregister", "/v1/catalog/node/*", "/v1/catalog/nodes", "/v1/catalog/datacenters",
}

// withPathHint adds the right request to the refusal of one that has no route, if it is a known guess.
func withPathHint(p *wire.Problem, r *http.Request) *wire.Problem {
	for _, row := range pathHints {
		if matchesAny(r, row.guesses) {
			p.Detail += "; " + row.hint
			break
		}
	}

	if matchesAny(r, consulPaths) {
		p.Detail += "; the Consul API has its own port, which the setting consul-addr opens"
	}
	return p
}

// matchesAny reports whether a request, with or without a final slash, matches one of the guesses.
func matchesAny(r *http.Request, guesses []string) bool {
	asked := strings.TrimSuffix(r.URL.RawPath, "/")
	for _, guess := range guesses {
		guess = strings.TrimPrefix(guess, r.Method+" ")
		if prefix, ok := strings.CutSuffix(guess, "**"); ok && strings.HasPrefix(asked, prefix) {
			return true
		}
		if matches, _ := path.Match(guess, asked); matches { // fails for malformed patterns only
			return true
		}
	}
	return false
}

// queryHint continues the refusal of an unknown query parameter, which may be a field of the body.
func (r *Route) queryHint() string {
	hasBody := r.Body == optionalBody || r.Body == requiredBody
	hasParameters := slices.ContainsFunc(r.Query, func(name string) bool { return name != "ns" })
	if !hasBody || hasParameters { // the name may be a misspelled parameter
		return ""
	}
	return "; fields go in the body, where the name of a duration ends in _ms"
}
