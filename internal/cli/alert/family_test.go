package alert

import (
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// startMachine registers the lease of an agent, and its services as children.
func (w *world) startMachine(node string, services ...string) {
	w.put(wire.Lease{ID: "agent:" + node, Service: "rollcall-agent"})
	for _, name := range services {
		w.put(wire.Lease{ID: name + "@" + node, Service: name, Parent: &wire.Parent{ID: "agent:" + node}})
	}
}

func (w *world) killMachine(node string, services ...string) {
	w.end(expiry, "agent:"+node)
	for _, name := range services {
		w.end(wire.Certificate{Cause: "expired", WithParent: true, Parent: &wire.Parent{ID: "agent:" + node}}, name+"@"+node)
	}
}

func TestADeadMachineIsOneMessageThatNamesItsServices(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		services := numbered("s%02d", 20)
		w.startMachine("n1", services...)
		w.start()
		w.killMachine("n1", services...)
		text := w.expect(soon, "machine n1 is dead, and with it s00, s01, s02 and 17 more services are down")
		w.checkContains(text, "without a heartbeat. With it: "+strings.Join(services, "@n1, ")+"@n1")
		if strings.Count(text, "\n") != 2 {
			t.Errorf("want a title, the services and one line, got:\n%s", text)
		}
		w.startMachine("n1", services[1:]...)
		w.checkContains(w.expect(soon, "machine n1 is up again; s01, s02, s03 and 16 more services are up again"), "machine n1 is up again after", "With it: s01@n1, ")
		w.startMachine("n1", "s00")
		w.expect(soon, "s00 is up again")

		failing := critical("s00@n1", "connection refused")
		failing.Service, failing.Parent = "s00", &wire.Parent{ID: "agent:n1"}
		w.put(failing)
		w.checkContains(w.expect(soon, "s00 is down"), "connection refused")
	})
}

func TestManyDeadMachinesAreSummedUp(t *testing.T) {
	inWorld(t, Ntfy, func(w *world) {
		nodes := numbered("n%d", 8)
		for _, node := range nodes {
			w.startMachine(node, "web", "db")
		}
		w.start()
		for _, node := range nodes {
			w.killMachine(node, "web", "db")
		}
		w.checkContains(w.expect(soon, "machines n0, n1, n2 and 5 more are dead; db and web are down [high]"), "n6, n7", "With it: db@n0, web@n0")
	})
}

func TestANewMachineReplacesAServiceButNoMachine(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.startMachine("alpha", "web")
		w.start()
		w.killMachine("alpha", "web")
		w.expect(soon, "machine alpha is dead, and with it web is down")
		w.startMachine("beta", "web")
		w.expect(time.Hour, "web is up again")
	})
}

func TestAlertmanagerHearsOfChildrenThatStayDead(t *testing.T) {
	const machine, db = "RollcallInstanceDied agent:n1 default rollcall-agent critical", "RollcallInstanceDied db@n1 default db critical"
	inWorld(t, Alertmanager, func(w *world) {
		w.startMachine("n1", "web", "db")
		w.start()
		w.killMachine("n1", "web", "db")
		w.expectFiring(time.Minute, machine)
		w.checkContains(w.mock.Annotation(machine, "summary"), "With it: db@n1, web@n1")
		_ = w.stop()
		w.start()
		w.expectFiring(time.Minute, machine)

		w.startMachine("n1")
		w.expectFiring(40*time.Second, machine) // it stands for its services while they start
		w.startMachine("n1", "web")
		w.expectFiring(time.Minute, db)
		w.killMachine("n1", "web")
		w.expectFiring(10*time.Minute, machine, db)
	})
}

func TestChildrenOfOtherParentsKeepTheirAlerts(t *testing.T) {
	inWorld(t, Alertmanager, func(w *world) {
		parent := &wire.Parent{ID: "host"}
		w.put(wire.Lease{ID: "host", Service: "hosts"})
		w.put(wire.Lease{ID: "pg", Service: "db", Parent: parent})
		w.start()
		w.end(expiry, "host")
		w.end(wire.Certificate{Cause: "expired", WithParent: true, Parent: parent}, "pg")
		w.expectFiring(time.Minute, "RollcallInstanceDied host default hosts critical", "RollcallInstanceDied pg default db critical")
	})
}
