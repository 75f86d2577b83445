package status

import (
	"fmt"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/presence"
)

func (w *world) description(kind, name string) wire.Description {
	d, _, _ := w.snapshot().Describe(w.ns, kind, name, &Query{Caller: anybody{}, Limit: 10})
	return d
}

func TestInvisiblePersonIsOnlineOnlyInTheRoom(t *testing.T) {
	w := newWorld(t)
	w.play("tab t0 bob; leave t0") // unlike ann, he was seen
	for tab, owner := range map[string]string{"t1": "ann", "t2": "bob"} {
		grant := w.command("tab", tab, owner, "").(*registry.Grant)
		grant.Choice = &presence.Choice{Status: lease.StatusInvisible}
		w.apply(grant)
	}
	w.play("join m1 lobby t1; join m2 lobby t2")

	if d := w.description(thing.Room, "lobby"); d.Count != 2 || brief(d.Parts) != "person ann online, person bob online" {
		t.Errorf("the room counts %d, and lists %q", d.Count, brief(d.Parts))
	}
	for _, name := range []string{"ann", "bob"} {
		if d := w.description(thing.Person, name); d.State != thing.Offline || len(d.Parts) > 0 {
			t.Errorf("%s is %s, and has the parts %q", name, d.State, brief(d.Parts))
		}
	}
}

func TestDeviceIsUnhealthySinceItsCheckFailed(t *testing.T) {
	w := newWorld(t)
	w.play("device valve; expect instance valve; 1m; critical valve; 1m")

	if d := w.description(thing.Device, "valve"); d.State != thing.Unhealthy || d.Since != dawn+60_000 {
		t.Errorf("it is %s since %d ms after its start", d.State, d.Since-dawn)
	}
}

func TestServiceHasTheOutagesOfItsPingedInstances(t *testing.T) {
	for script, want := range map[string]int{
		"beat a web; 1s; fail a; 1m":                                          1,
		"beat a web; beat b web; 1s; fail a; 1m":                              0,
		"serve a web; leave a; 1m; dismiss; ping backup web; fail backup; 1m": 1, // that of the stop
	} {
		w := newWorld(t)
		w.play(script)
		if got := w.description(thing.Service, "web").History; got.Count != want {
			t.Errorf("%s: got %+v, want %d outages", script, got, want)
		}
	}
}

func TestMachineThatDiesInAFullNamespaceIsListed(t *testing.T) {
	w := newWorld(t)
	w.play("boot db1; boot old; expire agent:old; 1s; dismiss; 1m")
	for i := range incident.DefaultMaxOpenPer + 1 {
		w.apply(w.command("work", fmt.Sprint("w", i), "", ""))
		w.apply(w.command("fail", fmt.Sprint("w", i), "", ""))
	}
	w.play("1m; expire agent:db1; 1m")

	if got, want := brief(w.list(Query{Kinds: []string{thing.Namespace, thing.Machine}, Limit: 10})), "namespace default full!, machine db1 dead!"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
