package consul

import (
	"net/http"

	"github.com/rollcall/rollcall/internal/catalog"
)

// newMux returns the table of routes. The rest of a path is one name, which may have slashes.
func (f *frontend) newMux() *http.ServeMux {
	mux := http.NewServeMux()
	for path, q := range queries {
		mux.Handle("GET /v1/"+path, f.handlerOf(f.backend.queryHandler(q)))
	}
	mux.Handle("GET /v1/agent/members", f.handlerOf(f.getMembers))
	for _, route := range []struct {
		path    string
		serve   handler
		alsoGet bool // old clients, such as python-consul, send GET
	}{
		{"agent/service/register", f.registerService, false},
		{"agent/service/deregister/{name...}", f.deregisterService, true},
		{"agent/service/maintenance/{name...}", f.setServiceMaintenance, false},
		{"agent/check/register", f.registerCheck, false},
		{"agent/check/deregister/{name...}", f.deregisterCheck, true},
		{"agent/check/pass/{name...}", f.reportWithNote(catalog.Passing), true},
		{"agent/check/warn/{name...}", f.reportWithNote(catalog.Warning), true},
		{"agent/check/fail/{name...}", f.reportWithNote(catalog.Critical), true},
		{"agent/check/update/{name...}", f.updateCheck, false},
	} {
		h := f.writeHandlerOf(route.serve)
		mux.Handle("PUT /v1/"+route.path, h)
		if route.alsoGet {
			mux.Handle("GET /v1/"+route.path, h)
		}
	}
	f.backend.addRoutes(mux)
	noStore := f.handlerOf(func(*request) error { return refuse(http.StatusNotImplemented, "rollcall has no key-value store") })
	mux.Handle("PUT /v1/kv/", noStore)
	mux.Handle("DELETE /v1/kv/", noStore)
	mux.Handle(otherRoutes, f.handlerOf(func(r *request) error { return refuseRoute(mux, r) }))
	return mux
}

func (f *frontend) writeHandlerOf(serve handler) http.HandlerFunc {
	return f.handlerOf(func(r *request) error { return f.serveWrite(r, serve) })
}

// queries are the routes that answer from the mirror, or from an agent's own records.
var queries = map[string]queryRoute{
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
