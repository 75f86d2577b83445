package consul

import (
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/consul/internal/filter"
	"github.com/rollcall/rollcall/internal/catalog"
)

// filterWithin is how long a filter may take for all rows of one response.
const filterWithin = 2 * time.Second

var errSlowFilter = refuse(http.StatusInternalServerError, "the filter took more than %v: simplify it, or select by service and tag", filterWithin)

type (
	meshConnect struct{ Native bool }
	meshProxy   struct {
		DestinationServiceName, DestinationServiceID, LocalServiceAddress, Mode string
		LocalServicePort                                                        int
	}
)

// absentFields has fields of Consul's mesh and peering, which are zero in every row.
var absentFields = filter.ZeroFields{
	reflect.TypeFor[catalog.Service](): {"Connect": meshConnect{}, "Proxy": meshProxy{}, "PeerName": ""},
	reflect.TypeFor[catalogService]():  {"ServiceConnect": meshConnect{}, "ServiceProxy": meshProxy{}, "PeerName": ""},
	reflect.TypeFor[catalog.Node]():    {"PeerName": ""},
	reflect.TypeFor[healthCheck]():     {"PeerName": ""},
}

func (r *request) isFiltered() bool { return r.params.Get("filter") != "" }

// filterRows returns the rows that match the request's filter. It reuses rows, and never
// returns nil without an error.
func filterRows[T any](r *request, rows []T) ([]T, error) {
	if !r.isFiltered() {
		return listOrEmpty(rows), nil
	}
	f, err := r.parseFilter(reflect.TypeFor[T]())
	if err != nil {
		return nil, err
	}
	kept, began := rows[:0], time.Now()
	for i := range rows {
		if f.Matches(&rows[i]) {
			kept = append(kept, rows[i])
		}
		if time.Since(began) > filterWithin {
			return nil, errSlowFilter
		}
	}
	return listOrEmpty(kept), nil
}

func (r *request) parseFilter(row reflect.Type) (filter.Filter, error) {
	f, err := filter.Parse(r.params.Get("filter"), row, absentFields)
	if err != nil {
		return f, badRequest("Failed to create boolean expression evaluator: %v", err)
	}
	return f, nil
}

func (r *request) nodeMeta() []string {
	return slices.Concat(r.params["node-meta"], r.params["node_meta"])
}

// matchesNode tells whether a node has every ?node-meta.
func (r *request) matchesNode(n catalog.Node) bool {
	for _, pair := range r.nodeMeta() {
		key, want, _ := strings.Cut(pair, ":")
		if value, ok := n.Meta[key]; !ok || value != want {
			return false
		}
	}
	return true
}

// matchesService tells whether an instance is a service with every ?tag and ?node-meta.
func (r *request) matchesService(v *view, in *instance) bool {
	for _, want := range r.params["tag"] {
		if want != "" && !slices.ContainsFunc(in.service.Tags, func(tag string) bool { return strings.EqualFold(tag, want) }) {
			return false
		}
	}
	return !in.isHost() && r.matchesNode(v.nodeOf(in))
}
