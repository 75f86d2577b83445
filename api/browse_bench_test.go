package api

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/rollcall/rollcall/api/internal/backend/backendtest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// BenchmarkBrowse is one request beside a service of 300,000 leases (3,000 with -short), a third as
// many end records and a full event log.
func BenchmarkBrowse(b *testing.B) {
	count := 300_000
	if testing.Short() {
		count = 3000
	}
	node := backendtest.New(0)
	node.Apply(&registry.Serve{Term: 1, ClusterID: "c1"})
	for i := range 30 {
		node.Apply(&registry.Grant{NS: "quiet", ID: fmt.Sprint("q-", i), TTL: 10_000, Spec: lease.Spec{Service: "pay"}})
	}
	for i := range count + count/3 {
		id := fmt.Sprintf("checkout-frontend-production-eu-west-1-7d9c6b5f48-%d", uint32(i)*2_654_435_761)
		granted := node.Apply(&registry.Grant{NS: "default", ID: id, TTL: 10_000, Spec: lease.Spec{
			Service: "web", Address: fmt.Sprintf("10.%d.%d.%d", i>>16, byte(i>>8), byte(i)), Port: 8080,
			Tags: []string{"v2", "eu"}, Meta: []lease.Pair{{Key: "zone", Value: "a"}},
		}})
		if i%4 == 0 {
			node.Apply(&registry.Leave{NS: "default", ID: id, Epoch: granted.Results[0].Lease.Epoch})
		}
	}
	const since = "&since=2026-01-01T00:00:00Z"
	for _, c := range []struct{ name, path string }{
		{"instances/page=first", "/v1/instances?service=web" + since},
		{"instances/page=deep", fmt.Sprint("/v1/instances?service=web&offset=", count*2/3, since)},
		{"instances/ns=quiet", "/v1/instances?ns=quiet&service=pay" + since},
		{"events/type=any", "/v1/events"},
		{"events/type=died", "/v1/events?type=died"},
		{"events/type=critical", "/v1/events?type=critical"},
		{"events/ns=quiet", "/v1/events?ns=quiet"},
		{"search/q=address", "/v1/search?q=10.0.1.1:8080"},
		{"search/q=common", "/v1/search?q=checkout"},
		{"search/q=absent", "/v1/search?q=Nothing"},
		{"search/everywhere", "/v1/search?ns=quiet&q=q-1&everywhere=true"},
	} {
		b.Run(c.name, func(b *testing.B) { benchmark(b, node, inquiry{method: http.MethodGet, path: c.path}) })
	}
}
