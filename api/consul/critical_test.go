package consul

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

const failWeb = "PUT agent/check/fail/service:a?note="

// wantCheck compares the check of a draining lease with an output, or with "planned" for none.
func (n *testNode) wantCheck(id, want string) {
	n.t.Helper()
	got := "planned"
	if c := n.wantLease(id, lease.Draining).Spec.Check; c.Critical {
		got = c.Output
	}
	if got != want {
		n.t.Errorf("check %q, want %q", got, want)
	}
}

// advance lets cluster time pass, and waits for the upkeep.
func (n *testNode) advance(d time.Duration) {
	n.Advance(d.Milliseconds())
	time.Sleep(3 * upkeepEvery)
	synctest.Wait()
}

func TestCriticalCheckIsNoPlannedDrain(t *testing.T) {
	runNode(t, func(n *testNode) {
		n.want(registerWeb, 200)
		n.wantCheck("a", "")
		n.want(failWeb+"%0Adisk%0Afull%0A", 200)
		n.wantCheck("a", "disk full")
		n.want("PUT agent/service/maintenance/a?enable=true", 200)
		n.want(failWeb+strings.Repeat("x", 300), 200)
		n.wantCheck("a", "planned")
		n.want("PUT agent/service/maintenance/a?enable=false", 200)
		n.wantCheck("a", strings.Repeat("x", wire.MaxReason))

		n.want(passWeb, 200)
		l := n.wantLease("a", lease.Alive)
		if l.Spec.Check.Critical {
			n.t.Error("the check outlasts a pass")
		}
		n.apply(&registry.Patch{NS: l.NS, ID: l.ID, Epoch: l.Epoch, State: new(lease.Draining)})
		n.want(failWeb+"stopping", 200)
		n.wantCheck("a", "planned")
	})
}

func TestCheckOfANodeReachesItsServices(t *testing.T) {
	runNode(t, func(n *testNode) {
		const node = `PUT catalog/register {"Node":"n","Address":"192.0.2.7",`
		n.want(node+`"Service":{"Service":"db"},"Check":{"CheckID":"ping","Status":"critical","Output":"no route"}}`, 200)
		n.advance(0)
		n.wantCheck("db@n", "no route")
		n.want(node+`"Check":{"CheckID":"_node_maintenance","Status":"critical"}}`, 200)
		n.advance(0)
		n.wantCheck("db@n", "planned")
	})
}

func TestChangingOutputMakesFewEvents(t *testing.T) {
	runNode(t, func(n *testNode) {
		const report = `PUT catalog/register {"Node":"n","Address":"192.0.2.7","Service":{"Service":"a"},"Check":{"Name":"c","ServiceID":"a","Output":"%d"}}`
		for i := range 50 {
			n.want(fmt.Sprintf(report, i), 200)
		}
		n.wantCheck("a@n", fmt.Sprint(outputBurst))
		n.want("GET health/state/critical", 200, `"Output":"49"`)
		n.advance(outputEvery)
		n.want(fmt.Sprintf(report, 49), 200)
		n.want(fmt.Sprintf(report, 50), 200)
		n.wantCheck("a@n", "49")
	})
}

func TestDeregistrationAfterACriticalCheckIsAFailure(t *testing.T) {
	runNode(t, func(n *testNode) {
		for _, id := range []string{"broken", "stopped", "serviced"} {
			n.want(register+`{"Name":"`+id+`","Check":{"TTL":"10m","DeregisterCriticalServiceAfter":"1m"}}`, 200)
			n.want("PUT agent/check/fail/service:"+id+"?note=down", 200)
		}
		n.want("PUT agent/service/deregister/stopped", 200)
		n.want("PUT agent/service/maintenance/serviced?enable=true", 200)
		n.advance(2 * time.Minute)
		n.View(func(r *registry.Replica, _ time.Duration) {
			for id, failed := range map[string]bool{"broken": true, "stopped": false, "serviced": false} {
				if end, ended := r.History().EndRecord(wire.DefaultNS, id); !ended || end.Failed != failed {
					n.t.Errorf("%s: end record %+v", id, end)
				}
			}
		})
	})
}
