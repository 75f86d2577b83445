package consul

import (
	"strings"
	"testing"

	"github.com/rollcall/rollcall/registry/lease"
)

func TestEveryNodeHasWANAddress(t *testing.T) {
	n := newTestNode(t)
	n.grant("a", "web", 80)
	n.want(`PUT catalog/register {"Node":"far","Address":"10.1.0.1","Service":{"Service":"web"}}`, 200)
	n.want("GET health/service/web", 200, `"wan":"10.0.0.9"`, `"wan":"10.1.0.1"`)
	n.want("GET catalog/nodes", 200, `"wan":"127.0.0.1"`, `"wan":"10.1.0.1"`)
}

func TestDrainShowsOneMaintenanceCheck(t *testing.T) {
	runNode(t, func(n *testNode) {
		wantChecks := func(want int) {
			n.t.Helper()
			if body := n.send("GET health/state/critical").Body.String(); strings.Count(body, `"_service_maintenance:a"`) != want {
				n.t.Errorf("want %d maintenance checks in %s", want, body)
			}
		}
		n.want(registerWeb, 200)
		n.want(passWeb, 200)
		n.setState("a", lease.Draining)
		wantChecks(1)
		for _, enable := range []string{"true", "false"} {
			n.want("PUT agent/service/maintenance/a?enable="+enable, 200)
			wantChecks(1)
		}
		n.setState("a", lease.Alive)
		wantChecks(0)
	})
}
