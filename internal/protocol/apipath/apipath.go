// Package apipath tells which requests of the HTTP API belong to a namespace, marks those that name none,
// and gives some routes an alias.
package apipath

import "strings"

// HeaderImplicitNS is "true" if the user has named no namespace, so that the command will move to the only
// namespace of its token after a refusal. A node does not audit that refusal.
const HeaderImplicitNS = "Rollcall-Implicit-Namespace"

// IsNamespaced reports whether a path belongs to a namespace. That is so for all paths
// under /v1, except those of tokens, ticket keys, sessions, the node and the cluster. Of
// these, only the release of held leases always has a namespace.
func IsNamespaced(path string) bool {
	for _, prefix := range []string{"/v1/tokens", "/v1/access", "/v1/ticket-keys", "/v1/session", "/v1/node", "/v1/cluster"} {
		if strings.HasPrefix(path, prefix) {
			return path == "/v1/cluster/release"
		}
	}
	return strings.HasPrefix(path, "/v1/")
}

// Alias returns the second path of a route, or "". Proxies expose the dashboard by a list of prefixes that
// operators have copied from the manual, so a route that is younger than the list is also served below one of them.
// Clients do not need /v1/overview, and no older route matches a path below it.
func Alias(path string) string {
	switch path {
	case "/v1/things", "/v1/describe", "/v1/receivers":
		return "/v1/overview" + strings.TrimPrefix(path, "/v1")
	}
	return ""
}
