package api_test

import (
	"fmt"
	"testing"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
)

func TestALaggingNodeUndoesNoKeptDrain(t *testing.T) {
	testGuarded(t, api.Config{Access: api.AccessConfig{Mode: api.AccessOptional}}, func(t *testing.T, g *guardedServer) {
		g.node.do(&registry.SetRules{Level: registry.DrainRules})
		epoch := g.addLease("web-1")

		g.node.lagBehind(ledger.KeepDrain(wire.DefaultNS, "web-1", &wire.Drain{ID: "web-1"}))
		g.do("PATCH", "/v1/leases/web-1", fmt.Sprintf(`{"epoch":%d,"state":"alive"}`, epoch)).invalid("state")
	})
}
