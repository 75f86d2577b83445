package consul

import (
	"net/http"

	"github.com/rollcall/rollcall/internal/catalog"
)

// newMux returns the table of routes. The rest of a path is one name, which may have slashes.
func (s *Server) newMux() *http.ServeMux {
	mux := http.NewServeMux()
	for path, q := range queries {
		mux.Handle("GET /v1/"+path, s.handlerOf(func(r *request) error { return s.serveQuery(r, q) }))
	}
	for path, serve := range map[string]handler{
		"status/leader":       s.getLeader,
		"status/peers":        s.getPeers,
		"agent/members":       s.getMembers,
		"catalog/datacenters": s.getDatacenters,
	} {
		mux.Handle("GET /v1/"+path, s.handlerOf(serve))
	}
	for _, route := range []struct {
		path    string
		serve   handler
		alsoGet bool // old clients, such as python-consul, send GET
	}{
		{"agent/service/register", s.registerService, false},
		{"agent/service/deregister/{name...}", s.deregisterService, true},
		{"agent/service/maintenance/{name...}", s.setServiceMaintenance, false},
		{"agent/maintenance", s.setNodeMaintenance, false},
		{"agent/force-leave/{name...}", s.forceLeave, false},
		{"agent/check/register", s.registerCheck, false},
		{"agent/check/deregister/{name...}", s.deregisterCheck, true},
		{"agent/check/pass/{name...}", s.reportWithNote(catalog.Passing), true},
		{"agent/check/warn/{name...}", s.reportWithNote(catalog.Warning), true},
		{"agent/check/fail/{name...}", s.reportWithNote(catalog.Critical), true},
		{"agent/check/update/{name...}", s.updateCheck, false},
		{"catalog/register", s.registerInCatalog, false},
		{"catalog/deregister", s.deregisterFromCatalog, false},
		{"session/create", s.createSession, false},
		{"session/renew/{name...}", s.renewSession, false},
		{"session/destroy/{name...}", s.destroySession, false},
	} {
		h := s.handlerOf(func(r *request) error { return s.serveWrite(r, route.serve) })
		mux.Handle("PUT /v1/"+route.path, h)
		if route.alsoGet {
			mux.Handle("GET /v1/"+route.path, h)
		}
	}
	noStore := s.handlerOf(func(*request) error { return refuse(http.StatusNotImplemented, "rollcall has no key-value store") })
	mux.Handle("PUT /v1/kv/", noStore)
	mux.Handle("DELETE /v1/kv/", noStore)
	mux.Handle(otherRoutes, s.handlerOf(func(r *request) error { return refuseRoute(mux, r) }))
	return mux
}

// queries are the routes that answer from the mirror, or from an agent's own records.
var queries = map[string]query{
	"catalog/nodes":                       {topic: topicNodes, render: listNodes},
	"catalog/node/{name...}":              {topic: topicAll, part: (*mirror).copyNode, render: showNodeWithServiceMap},
	"catalog/node-services/{name...}":     {topic: topicAll, part: (*mirror).copyNode, render: showNodeWithServiceList},
	"catalog/services":                    {topic: topicNames, rows: catalogRows, byListing: true, render: listServiceNames},
	"catalog/service/{name...}":           {rows: catalogRows, part: (*mirror).copyService, render: listCatalogServices},
	"catalog/connect/{name...}":           {topic: topicNothing, render: listNothing},
	"health/service/{name...}":            {rows: entryRows, part: (*mirror).copyService, render: listServiceEntries},
	"health/checks/{name...}":             {rows: checkRows, render: listChecks(checkRows)},
	"health/node/{name...}":               {topic: topicAll, rows: nodeCheckRows, part: (*mirror).copyNode, render: listChecks(nodeCheckRows)},
	"health/state/{name...}":              {topic: topicAll, rows: stateCheckRows, part: (*mirror).copyState, render: listChecks(stateCheckRows)},
	"health/connect/{name...}":            {topic: topicNothing, render: listNothing},
	"agent/self":                          {topic: topicNothing, own: true, render: showAgent},
	"agent/services":                      {topic: topicAll, own: true, render: listAgentServices},
	"agent/checks":                        {topic: topicAll, own: true, deferred: true, render: listAgentChecks},
	"agent/service/{name...}":             {topic: topicAll, own: true, byID: true, part: (*mirror).copyInstance, render: showAgentService},
	"agent/health/service/id/{name...}":   {topic: topicAll, own: true, byID: true, deferred: true, part: (*mirror).copyInstance, render: showHealthByID},
	"agent/health/service/name/{name...}": {own: true, deferred: true, render: showHealthByName},
	"session/list":                        {topic: topicSessions, render: listSessions},
	"session/info/{name...}":              {topic: topicSessions, part: (*mirror).copySession, render: listSessionWithID},
	"session/node/{name...}":              {topic: topicSessions, render: listSessionsOfNode},
	"operator/segment":                    {topic: topicNothing, render: listNothing},
	"kv/":                                 {topic: topicNothing, render: showMissingKey},
}
