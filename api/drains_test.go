package api_test

import (
	"fmt"
	"testing"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

func TestChecksAndDrainsDoNotUndoEachOther(t *testing.T) {
	testGuarded(t, api.Config{Access: api.AccessConfig{Mode: api.AccessOptional}}, func(t *testing.T, g *guardedServer) {
		const fail, pass = `"check":{"status":"critical","output":"503"}`, `"check":{"status":"passing"}`
		const drain, undo = `"state":"draining"`, `"state":"alive"`
		epoch := g.register("web-1", `{"continues":1}`).Epoch // an older rules level ignores it
		patch := func(member string) *reply {
			return g.do("PATCH", "/v1/leases/web-1", fmt.Sprintf(`{"epoch":%d,%s}`, epoch, member))
		}
		patch(fail).invalid("check")
		g.do("PUT", "/v1/leases/web-2", "{"+fail+"}").invalid("check")
		g.do("PUT", "/v1/drains/web-1", "").refuses(wire.CodeInvalidRequest)

		g.node.do(&registry.SetRules{Level: registry.DrainRules})
		wantState := func(after, want string) {
			t.Helper()
			l := g.alive("").Alive[0]
			if l.Check != nil {
				l.State += " " + l.Check.Output
			}
			if l.State != want {
				t.Errorf("after %s the lease is %q, want %q", after, l.State, want)
			}
		}
		for _, step := range [][2]string{
			{fail, "draining 503"},
			{undo, "draining 503"},
			{pass, "alive"},
			{fail, "draining 503"},
			{drain, "draining"},
			{pass, "draining"},
			{undo, "alive"},
		} {
			patch(step[0]).is(200)
			wantState(step[0], step[1])
		}
		patch(fail + "," + drain).invalid("check")
		patch(`"check":{"status":"warning"}`).invalid("check.status")

		epoch = g.register("web-1", "{"+fail+"}").Epoch
		wantState("a critical registration", "draining 503")
		g.do("PUT", "/v1/drains/web-1", `{"reason":"bad disk"}`).is(200)
		patch(undo).invalid("state")
		wantState("a kept drain", "draining")
		g.do("GET", "/v1/drains", "").is(200)
		g.do("DELETE", "/v1/drains/web-1", "").is(200)
		wantState("its end", "alive")
		g.do("DELETE", "/v1/drains/web-1", "").refuses(wire.CodeNotFound)
	})
}
