package api_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

func TestALaggingNodeUndoesNoKeptDrain(t *testing.T) {
	testGuarded(t, api.Config{Access: api.AccessConfig{Mode: api.AccessOptional}}, func(t *testing.T, g *guardedServer) {
		epoch := g.addLease("web-1")

		g.node.lagBehind(ledger.KeepDrain(wire.DefaultNS, "web-1", &wire.Drain{ID: "web-1"}))
		g.do("PATCH", "/v1/leases/web-1", fmt.Sprintf(`{"epoch":%d,"state":"alive"}`, epoch)).invalid("state")
	})
}

func TestALaggingNodeKnowsTheLeaseThatItPatches(t *testing.T) {
	testGuarded(t, api.Config{Access: api.AccessConfig{Mode: api.AccessOptional}}, func(t *testing.T, g *guardedServer) {
		epoch := g.addLease("other") + 1

		meta := []lease.Pair{{Key: "registered-by", Value: "consul"}}
		g.node.lagBehind(&registry.Grant{NS: wire.DefaultNS, ID: "web-1", TTL: 60_000, Spec: lease.Spec{Meta: meta}})
		g.do("PATCH", "/v1/leases/web-1", fmt.Sprintf(`{"epoch":%d,"check":{"status":"critical"}}`, epoch)).invalid("check")
	})
}

// Clients leave a node that is too stale, but stay with one that is overloaded.
func TestAStaleNodeSendsRenewalsAwayWhenTooManyWait(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		beat := fmt.Sprintf(`{"epoch":%d,"seq":1}`, g.addLease("web-1"))

		g.node.becomes(api.Status{StalenessKnown: true, Staleness: time.Minute})
		g.node.failAwait(api.ErrOverloaded)
		g.do("POST", "/v1/leases/web-1/heartbeat", beat, showing(g.first)).refuses(wire.CodeTooStale)
	})
}
