package consul

import (
	"net/http"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/internal/catalog"
)

func listResult[T any](rows []T, err error) (result, error) {
	return result{value: listOrEmpty(rows), empty: len(rows) == 0}, err
}

// listNothing answers for network segments and the service mesh.
func listNothing(*request, *view) (result, error) { return result{value: []string{}}, nil }

// showMissingKey answers for the key-value store, which is always empty. Fabio watches it,
// and spins unless the answer blocks and has an index.
func showMissingKey(*request, *view) (result, error) {
	return result{value: "", status: http.StatusNotFound}, nil
}

func listNodes(r *request, v *view) (result, error) {
	return listResult(filterRows(r, slices.DeleteFunc(v.nodes(), func(n catalog.Node) bool { return !r.matchesNode(n) })))
}

// keepNode drops the instances and hosts of all other nodes from the view.
func (v *view) keepNode(name string) {
	other := func(in *instance) bool { return v.nodeName(in) != name }
	v.instances, v.hosts = slices.DeleteFunc(v.instances, other), slices.DeleteFunc(v.hosts, other)
}

// selectServices returns the services of a view that match ?tag, ?node-meta and ?filter.
func selectServices(r *request, v *view) ([]catalog.Service, error) {
	var services []catalog.Service
	for _, in := range v.instances {
		if r.matchesService(v, in) {
			services = append(services, v.serviceOf(in))
		}
	}
	return filterRows(r, services)
}

func servicesByID(services []catalog.Service) any {
	byID := make(map[string]catalog.Service, len(services))
	for _, s := range services {
		byID[s.ID] = s
	}
	return byID
}

func showNodeWithServiceMap(r *request, v *view) (result, error) {
	return showNodeWithServices(r, v, nil, servicesByID)
}

func showNodeWithServiceList(r *request, v *view) (result, error) {
	unknown := map[string]any{"Node": nil, "Services": nil}
	return showNodeWithServices(r, v, unknown, func(services []catalog.Service) any { return services })
}

func showNodeWithServices(r *request, v *view, unknown any, arrange func([]catalog.Service) any) (result, error) {
	nodes := v.nodes()
	i := slices.IndexFunc(nodes, func(n catalog.Node) bool { return n.Node == r.name }) // stored names may differ only in case
	if i < 0 {
		i = slices.IndexFunc(nodes, func(n catalog.Node) bool { return strings.EqualFold(n.Node, r.name) || strings.EqualFold(n.ID, r.name) })
	}
	if i < 0 {
		return result{value: unknown, empty: true}, nil
	}
	v.keepNode(nodes[i].Node)
	services, err := selectServices(r, v)
	return result{value: map[string]any{"Node": nodes[i], "Services": arrange(services)}, empty: len(services) == 0}, err
}

var catalogRows rowsOf[catalogService] = func(r *request, v *view, in *instance) []catalogService {
	if !r.matchesService(v, in) {
		return nil
	}
	return []catalogService{v.catalogServiceOf(in)}
}

func listServiceNames(r *request, v *view) (result, error) {
	names := v.names
	if names == nil { // the request selects instances
		names = make(map[string][]string)
		for _, in := range v.instances {
			if s := &in.service; r.matchesService(v, in) {
				names[s.Service] = append(names[s.Service], s.Tags...)
			}
		}
	}
	for name, tags := range names {
		slices.Sort(tags)
		names[name] = listOrEmpty(slices.Compact(tags))
	}
	return result{value: names, empty: len(names) == 0}, nil
}

func listCatalogServices(r *request, v *view) (result, error) {
	return listResult(catalogRows.list(r, v), nil)
}

var entryRows rowsOf[serviceEntry] = func(r *request, v *view, in *instance) []serviceEntry {
	if !r.matchesService(v, in) {
		return nil
	}
	entry := v.entryOf(in)
	entry.setStandby(catalog.Passing)   // see demoteStandbys
	onlyPassing, _ := r.flag("passing") // listServiceEntries refuses a bad one
	if onlyPassing && worstStatus(entry.Checks) != catalog.Passing {
		return nil
	}
	return []serviceEntry{entry}
}

func listServiceEntries(r *request, v *view) (result, error) {
	onlyPassing, err := r.flag("passing")
	if err != nil {
		return result{}, err
	}
	entries := demoteStandbys(entryRows.list(r, v), onlyPassing)
	usable := slices.ContainsFunc(entries, func(e serviceEntry) bool { return worstStatus(e.Checks) != catalog.Critical })
	return result{value: entries, empty: !usable}, nil
}

var checkRows rowsOf[healthCheck] = func(r *request, v *view, in *instance) []healthCheck {
	if !r.matchesNode(v.nodeOf(in)) {
		return nil
	}
	return v.checksOf(in)
}

var nodeCheckRows rowsOf[healthCheck] = func(r *request, v *view, in *instance) []healthCheck {
	if !strings.EqualFold(v.nodeName(in), r.name) {
		return nil
	}
	return checkRows(r, v, in)
}

var stateCheckRows rowsOf[healthCheck] = func(r *request, v *view, in *instance) []healthCheck {
	return slices.DeleteFunc(checkRows(r, v, in), func(c healthCheck) bool { return r.name != "any" && c.Status != r.name })
}

// listChecks returns what lists checks of nodes and services. The ModifyIndex of serfHealth is the
// index of the answer, so that Traefik also sees a difference when a service without checks changes.
func listChecks(rows rowsOf[healthCheck]) func(*request, *view) (result, error) {
	return func(r *request, v *view) (result, error) {
		checks, empty := rows.list(r, v), true
		if r.URL.Path == "/v1/health/state/any" || strings.HasPrefix(r.URL.Path, "/v1/health/checks/") { // these have whole services
			v.promoteStandbys(checks)
		}
		for i, c := range checks {
			if c.CheckID == serfHealth {
				checks[i].ModifyIndex = v.index
			} else {
				empty = false
			}
		}
		return result{value: checks, empty: empty}, nil
	}
}
