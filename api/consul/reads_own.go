package consul

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"net/netip"
	"slices"

	"github.com/rollcall/rollcall/internal/catalog"
)

// This file has the reads under /v1/agent. They describe an agent's node, or else the shared one.

// ownNode is that node in a view.
type ownNode struct {
	shown             *catalog.Node
	isServer          bool
	checks            []catalog.Check // count for each of its services
	maintenanceStatus string          // the aggregated status of a service in maintenance
}

// keepOwn drops the instances and hosts of all other nodes from the view.
func (v *view) keepOwn() { v.keepNode(v.own.shown.Node) }

// showAgent has what Nomad reads, which wants an object under every key.
func showAgent(_ *request, v *view) (result, error) {
	const off = -1
	n, dnsPort, dnsAddrs := *v.own.shown, off, []string{}
	if addr, err := netip.ParseAddrPort(v.cfg.dnsAddr); err == nil {
		dnsPort, dnsAddrs = int(addr.Port()), []string{"tcp://" + v.cfg.dnsAddr, "udp://" + v.cfg.dnsAddr}
	}
	return result{value: map[string]any{
		"Config": map[string]any{
			"Datacenter": n.Datacenter, "PrimaryDatacenter": n.Datacenter, "NodeName": n.Node, "NodeID": n.ID,
			"Server": v.own.isServer, "Version": apiVersion, "Revision": apiRevision,
		},
		"DebugConfig": map[string]any{
			"Datacenter": n.Datacenter, "NodeName": n.Node, "AdvertiseAddrLAN": n.Address,
			"ConnectEnabled": false, "GRPCPort": off, "GRPCTLSPort": off, "DNSPort": dnsPort, "DNSAddrs": dnsAddrs,
		},
		"Member": memberOf(n, v.own.isServer),
		"Meta":   n.Meta,
		"Stats":  map[string]any{"build": map[string]string{"version": apiVersion, "revision": apiRevision}}, // `consul info` prints it
	}}, nil
}

func listAgentServices(r *request, v *view) (result, error) {
	v.keepOwn()
	services, err := selectServices(r, v)
	return result{value: servicesByID(services), empty: len(services) == 0}, err
}

func listAgentChecks(r *request, v *view) (result, error) {
	v.keepOwn()
	all := rowsOf[healthCheck](func(_ *request, v *view, in *instance) []healthCheck { return v.checksOf(in) })
	checks, err := filterRows(r, slices.DeleteFunc(all.list(r, v), func(c healthCheck) bool { return c.CheckID == serfHealth }))
	byID := make(map[string]healthCheck, len(checks))
	for _, c := range checks {
		byID[c.CheckID] = c
	}
	return result{value: byID, empty: len(checks) == 0}, err
}

func showAgentService(r *request, v *view) (result, error) {
	if v.keepOwn(); len(v.instances) == 0 {
		return result{value: unknownService(r.name).Error(), status: http.StatusNotFound, empty: true}, nil
	}
	content, err := json.Marshal(v.instances[0].service)
	sum := sha256.Sum256(content)
	shown := struct {
		catalog.Service
		ContentHash string
	}{v.serviceOf(v.instances[0]), hex.EncodeToString(sum[:8])}
	return result{value: shown, hash: shown.ContentHash}, err
}

var healthCodes = map[string]int{catalog.Passing: http.StatusOK, catalog.Warning: http.StatusTooManyRequests, catalog.Critical: http.StatusServiceUnavailable}

// aggregate returns the status and the HTTP code of checks.
func (v *view) aggregate(checks []healthCheck) (status string, code int) {
	status = worstStatus(checks)
	code = healthCodes[status]
	if slices.ContainsFunc(checks, func(c healthCheck) bool { return catalog.Check{ID: c.CheckID, Status: c.Status}.IsMaintenance() }) {
		status = v.own.maintenanceStatus
	}
	return status, code
}

// showHealth answers with the worst status of the instances of a view, and with what arrange makes
// of them. The checks of an agent's node count for each.
func showHealth(r *request, v *view, arrange func([]serviceHealth) any) (result, error) {
	list, all := []serviceHealth{}, []healthCheck(nil)
	for _, in := range v.instances {
		checks := append(v.checksOf(in), showChecks(v.own.checks, v.own.shown.Node, &catalog.Service{}, catalog.Indexes{})...)
		status, _ := v.aggregate(checks)
		list, all = append(list, serviceHealth{status, new(v.serviceOf(in)), checks}), append(all, checks...)
	}
	text, code := v.aggregate(all)
	if len(list) == 0 {
		text, code = "Service "+r.name+" not found", http.StatusNotFound
	}
	res := result{value: text, status: code, empty: code == http.StatusNotFound || code == http.StatusServiceUnavailable}
	if !r.wantsText() {
		res.value = arrange(list)
	}
	return res, nil
}

// showHealthByName minds the case of the name, as Consul does here.
func showHealthByName(r *request, v *view) (result, error) {
	v.keepOwn()
	v.instances = slices.DeleteFunc(v.instances, func(in *instance) bool { return in.service.Service != r.name })
	return showHealth(r, v, func(list []serviceHealth) any { return list })
}

func showHealthByID(r *request, v *view) (result, error) {
	v.keepOwn()
	return showHealth(r, v, func(list []serviceHealth) any {
		return append(list, serviceHealth{AggregatedStatus: catalog.Critical})[0]
	})
}
