package status

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

func TestReasonAndSinceOfTrouble(t *testing.T) {
	const relapse = "serve a web; 1m; fail a; 1m; serve a web; 1m; fail a; 1m; serve a web; 40s"
	for _, c := range []struct {
		script, state, reason string
		seconds               wire.Time
	}{
		{"serve a web; 1m; expire a; 1s", thing.Down, "0 of 1 instance healthy; a expired after 10s without a heartbeat", 60},
		{"serve a web; 1m; fail a; 1m; serve a web; 5s", thing.Recovering, "healthy again; its outage ends once it has stayed healthy for 30s", 120},
		{relapse, thing.Recovering, "healthy again; after a relapse, its outage ends once it has stayed healthy for 1m", 240},
		{
			strings.Repeat("ping a; 1m; fail a; 1m; ", 3) + "ping a; 5s; ping a; 5s",
			thing.Flapping, "healthy again; after repeated failures, its incident ends once it has stayed healthy for 10m", 360,
		},
	} {
		w := newWorld(t)
		w.play(c.script)
		if got := w.list(Query{Limit: 1})[0]; got.State != c.state || got.Reason != c.reason || got.Since != dawn+1000*c.seconds {
			t.Errorf("%s: it is %s since %d ms: %s", c.script, got.State, got.Since-dawn, got.Reason)
		}
	}
}

// record stores a record of the agent of db1.
func (w *world) record(key string, record catalog.Record) {
	record.ByAgent, record.OnNode = true, "db1"
	text, _ := json.Marshal(record)
	w.apply(&registry.Grant{NS: catalog.RecordNS(w.ns), ID: key, TTL: ttl, Spec: lease.Spec{Address: string(text)}})
}

func TestDrainsHaveTheirReasons(t *testing.T) {
	w := newWorld(t)
	w.play("boot db1; serve pg pg db1; serve redis redis db1; serve a web; drain pg; drain redis; drain a")
	w.apply(ledger.KeepDrain(w.ns, "a", &wire.Drain{ID: "a", Author: "ann", Reason: "slow disk"}))
	w.record(catalog.NodeKey("db1"), catalog.Record{Checks: []catalog.Check{{ID: catalog.NodeMaintenance, Status: catalog.Critical, Notes: "new disks"}}})
	w.record(catalog.ServicePrefix+"redis", catalog.Record{Checks: []catalog.Check{{ID: catalog.MaintenancePrefix + "redis", Status: catalog.Critical, Notes: "upgrade"}}})

	for _, c := range [][3]string{
		{thing.Machine, "db1", "in maintenance: new disks"},
		{thing.Instance, "pg", "its machine db1 is in maintenance: new disks"},
		{thing.Instance, "redis", "in maintenance: upgrade"},
		{thing.Instance, "a", "ann keeps it out of traffic: slow disk"},
	} {
		if d := w.description(c[0], c[1]); d.State != thing.Draining || d.Reason != c[2] {
			t.Errorf("%s is %s: %s", c[1], d.State, d.Reason)
		}
	}
	if checks := w.description(thing.Machine, "db1").Checks; len(checks) != 2 || checks[0].Status != checkMaintenance || checks[1].Status != checkMaintenance {
		t.Errorf("the checks are %+v", checks)
	}
}

func TestChecksAreUnknownWithoutTheirAgent(t *testing.T) {
	for script, want := range map[string]string{"1s": "passing", "expire agent:db1": checkUnknown, "leave agent:db1": checkUnknown} {
		w := newWorld(t)
		w.play("boot db1")
		w.record(catalog.NodeKey("db1"), catalog.Record{Checks: []catalog.Check{{ID: "disk", Status: "passing"}}})
		w.play(script)

		if checks := w.description(thing.Machine, "db1").Checks; len(checks) != 1 || checks[0].Status != want {
			t.Errorf("%s: the checks are %+v", script, checks)
		}
	}
}

func TestMachineHasOneName(t *testing.T) {
	w := newWorld(t)
	w.play("boot db1 vm; boot pi1 pi; boot pi2 pi; work a web vm; work b web pi")
	w.record(catalog.NodeKey("db1"), catalog.Record{Node: &catalog.Node{Address: "192.0.2.1"}})

	for _, step := range []string{"1s", "expire agent:db1"} {
		w.play(step)
		if parts := w.description(thing.Service, "web").Parts; parts[0].Machine != "db1" || parts[1].Machine != "pi" {
			t.Errorf("%s: the instances are %+v", step, parts)
		}
		if got := w.list(Query{Name: "vm", Limit: 1}); len(got) != 1 || got[0].Name != "db1" || got[0].Address != "192.0.2.1" {
			t.Errorf("%s: the host finds %+v", step, got)
		}
	}
}

func TestMachineWithServicesNamesItsCriticalCheck(t *testing.T) {
	w := newWorld(t)
	w.play("boot db1; serve pg pg db1")
	w.record(catalog.NodeKey("db1"), catalog.Record{Checks: []catalog.Check{{ID: "disk", Status: catalog.Critical, Output: "99 % full"}}})

	if got := w.list(Query{Kinds: []string{thing.Machine}, Limit: 1})[0]; got.State != thing.Up || got.Severity != "" || got.Reason != "its check disk fails: 99 % full" {
		t.Errorf("the machine is %+v", got)
	}
}

func TestDrainDoesNotHideAFailingCheck(t *testing.T) {
	w := newWorld(t)
	w.apply(&registry.Grant{NS: w.ns, ID: "a", TTL: ttl, Draining: true, Spec: lease.Spec{Meta: []lease.Pair{{Key: catalog.MetaFailedChecks, Value: "503"}}}})

	if got := w.description(thing.Instance, "a").Reason; got != "it takes no new work; its check fails: 503" {
		t.Errorf("the reason is %q", got)
	}
}
