package consul

import (
	"net/http"
	"slices"

	"github.com/rollcall/rollcall/internal/catalog"
)

func listResult[T any](rows []T, err error) (result, error) {
	return result{value: listOrEmpty(rows), empty: len(rows) == 0}, err
}

func listDatacenters(_ *request, v *view) (result, error) {
	return result{value: []string{v.cfg.Datacenter}}, nil
}

func listSegments(*request, *view) (result, error) { return result{value: []string{}}, nil }

// showMissingKey answers for the key-value store, which is always empty. Fabio watches it,
// and spins unless the answer blocks and has an index.
func showMissingKey(*request, *view) (result, error) {
	return result{value: "", status: http.StatusNotFound}, nil
}

func listNodes(r *request, v *view) (result, error) {
	return listResult(filterRows(r, slices.DeleteFunc(v.nodes(), func(n catalog.Node) bool { return !r.matchesNode(n) })))
}

// keepNode drops the instances of all other nodes from the view.
func (v *view) keepNode(name string) {
	v.instances = slices.DeleteFunc(v.instances, func(in *instance) bool { return v.nodeName(in.node) != name })
}

func servicesByID(services []catalog.Service) any {
	byID := make(map[string]catalog.Service, len(services))
	for _, s := range services {
		byID[s.ID] = s
	}
	return byID
}

func showNodeWithServiceMap(r *request, v *view) (result, error) {
	return showNodeWithServices(r, v, servicesByID)
}

func showNodeWithServiceList(r *request, v *view) (result, error) {
	return showNodeWithServices(r, v, func(services []catalog.Service) any { return services })
}

func showNodeWithServices(r *request, v *view, arrange func([]catalog.Service) any) (result, error) {
	for _, n := range v.nodes() {
		if n.Node == r.name || n.ID == r.name {
			v.keepNode(n.Node)
			services, err := selectInstances(r, v, v.serviceOf)
			return result{value: map[string]any{"Node": n, "Services": arrange(services)}, empty: len(services) == 0}, err
		}
	}
	return result{empty: true}, nil // null
}

func listServiceNames(r *request, v *view) (result, error) {
	names := v.names
	if names == nil { // the request selects instances
		rows, err := selectInstances(r, v, v.catalogServiceOf)
		if err != nil {
			return result{}, err
		}
		names = make(map[string][]string)
		for _, row := range rows {
			names[row.ServiceName] = append(names[row.ServiceName], row.ServiceTags...)
		}
	}
	for name, tags := range names {
		slices.Sort(tags)
		names[name] = listOrEmpty(slices.Compact(tags))
	}
	return result{value: names, empty: len(names) == 0}, nil
}

func listCatalogServices(r *request, v *view) (result, error) {
	return listResult(selectInstances(r, v, v.catalogServiceOf))
}

func listServiceEntries(r *request, v *view) (result, error) {
	onlyPassing, err := r.flag("passing")
	if err != nil {
		return result{}, err
	}
	entries, err := selectInstances(r, v, v.entryOf)
	if onlyPassing {
		entries = slices.DeleteFunc(entries, func(e serviceEntry) bool { return worstStatus(e.Checks) != catalog.Passing })
	}
	usable := slices.ContainsFunc(entries, func(e serviceEntry) bool { return worstStatus(e.Checks) != catalog.Critical })
	return result{value: entries, empty: !usable}, err
}

func listChecksOfService(r *request, v *view) (result, error) {
	v.instances = slices.DeleteFunc(v.instances, func(in *instance) bool { return !r.matchesNode(v.nodeOf(in)) })
	return listResult(filterRows(r, v.registeredChecks()))
}

func listChecksOfNode(r *request, v *view) (result, error) {
	return listChecks(r, v, func(c healthCheck) bool { return c.Node == r.name })
}

func listChecksInState(r *request, v *view) (result, error) {
	return listChecks(r, v, func(c healthCheck) bool { return r.name == "any" || c.Status == r.name })
}

// listChecks lists checks of nodes and services. The ModifyIndex of serfHealth is the index of
// the answer, so that Traefik also sees a difference when a service without checks changes.
func listChecks(r *request, v *view, wanted func(healthCheck) bool) (result, error) {
	nodes := make(map[string]bool)
	for _, n := range v.nodes() {
		nodes[n.Node] = r.matchesNode(n)
	}
	checks := append(v.serfCheck(v.index), v.registeredChecks()...)
	checks, err := filterRows(r, slices.DeleteFunc(checks, func(c healthCheck) bool { return !nodes[c.Node] || !wanted(c) }))
	return result{value: checks, empty: !slices.ContainsFunc(checks, func(c healthCheck) bool { return c.CheckID != serfHealth })}, err
}

func listAgentServices(r *request, v *view) (result, error) {
	v.keepNode(v.shared.Node)
	services, err := selectInstances(r, v, v.serviceOf)
	return result{value: servicesByID(services), empty: len(services) == 0}, err
}

func listAgentChecks(r *request, v *view) (result, error) {
	checks, err := filterRows(r, slices.DeleteFunc(v.registeredChecks(), func(c healthCheck) bool { return c.Node != v.shared.Node }))
	byID := make(map[string]healthCheck, len(checks))
	for _, c := range checks {
		byID[c.CheckID] = c
	}
	return result{value: byID, empty: len(checks) == 0}, err
}

func showAgentService(r *request, v *view) (result, error) {
	if v.keepNode(v.shared.Node); len(v.instances) == 0 {
		return result{value: unknownService(r.name).Error(), status: http.StatusNotFound, empty: true}, nil
	}
	return result{value: v.serviceOf(v.instances[0])}, nil
}

var healthCodes = map[string]int{catalog.Passing: http.StatusOK, catalog.Warning: http.StatusTooManyRequests, catalog.Critical: http.StatusServiceUnavailable}

func showHealthByName(r *request, v *view) (result, error) {
	if v.keepNode(v.shared.Node); len(v.instances) == 0 {
		return result{value: "Service " + r.name + " not found", status: http.StatusNotFound, empty: true}, nil
	}
	worst := worstStatus(v.registeredChecks())
	if r.wantsText() {
		return result{value: worst, status: healthCodes[worst], empty: worst == catalog.Critical}, nil
	}
	var list []serviceHealth
	for _, in := range v.instances {
		checks := v.checksOf(in)
		list = append(list, serviceHealth{worstStatus(checks), v.serviceOf(in), checks})
	}
	return result{value: list, status: healthCodes[worst], empty: worst == catalog.Critical}, nil
}

func showHealthByID(r *request, v *view) (result, error) {
	res, err := showHealthByName(r, v)
	if list, ok := res.value.([]serviceHealth); ok {
		res.value = list[0]
	}
	return res, err
}
