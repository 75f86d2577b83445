package consul

import (
	"net/http"

	"github.com/rollcall/rollcall/internal/catalog"
)

// This file has what the port of an agent still serves while it is closed; see AgentConfig.RefuseWrite.

// exemption is the reason why a closed port serves a route.
type exemption int

const (
	// notExempt is the zero value, so a closed port refuses every route that exemptions lacks.
	notExempt exemption = iota
	// harmless routes change no registration.
	harmless
	// ifUnchanged routes succeed if the agent has exactly that registration already, so that a program
	// can still start while its service is listed.
	ifUnchanged
)

// exemptions has the routes that a closed port serves, by pattern.
var exemptions = listExemptions()

func listExemptions() map[string]exemption {
	routes := map[string]exemption{
		"GET /v1/agent/members":       harmless,
		"GET /v1/catalog/datacenters": harmless,
		"GET /v1/status/leader":       harmless,
		"GET /v1/status/peers":        harmless,

		// The files decide what a reload changes.
		"PUT /v1/agent/reload": harmless,

		// The results of existing TTL checks.
		"PUT /v1/agent/check/pass/{name...}":   harmless,
		"GET /v1/agent/check/pass/{name...}":   harmless,
		"PUT /v1/agent/check/warn/{name...}":   harmless,
		"GET /v1/agent/check/warn/{name...}":   harmless,
		"PUT /v1/agent/check/fail/{name...}":   harmless,
		"GET /v1/agent/check/fail/{name...}":   harmless,
		"PUT /v1/agent/check/update/{name...}": harmless,

		// These only say that rollcall lacks the route, which no token would change.
		otherRoutes:      harmless,
		"PUT /v1/kv/":    harmless,
		"DELETE /v1/kv/": harmless,

		"PUT /v1/agent/service/register": ifUnchanged,
		"PUT /v1/agent/check/register":   ifUnchanged,
	}
	for path := range queries {
		routes["GET /v1/"+path] = harmless
	}
	return routes
}

func (a *Agent) isClosed() bool { return a.own.RefuseWrite != nil }

// refuseIfClosed responds to a request that a closed port does not serve, and reports whether it did.
func (a *Agent) refuseIfClosed(w http.ResponseWriter, r *http.Request) bool {
	if !a.isClosed() {
		return false
	}

	pattern := a.findPattern(r)
	if exemptions[pattern] != notExempt {
		return false
	}

	routed := *r
	routed.Pattern = pattern // the log has a limit for each route
	a.writeError(&request{Request: &routed, w: w}, a.own.RefuseWrite())
	return true
}

// findPattern returns the pattern of the route that serves a request.
func (a *Agent) findPattern(r *http.Request) string {
	_, pattern := a.outer.Handler(r)
	if pattern == otherRoutes {
		_, pattern = a.mux.Handler(r)
	}
	return pattern
}

// mayOnlyRepeat reports whether a request is served only if it changes nothing.
func (a *Agent) mayOnlyRepeat(r *request) bool {
	return a.isClosed() && exemptions[r.Pattern] == ifUnchanged
}

// refuseChange returns nil if change leaves a record as it is. It never edits the record.
func (a *Agent) refuseChange(key string, change func(*catalog.Edit) error) error {
	if a.own.Local.IsUnchangedBy(key, change) {
		return nil
	}
	return a.own.RefuseWrite()
}
