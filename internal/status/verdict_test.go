package status

import (
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func (w *world) verdict(voters wire.Voters, namespaces ...string) string {
	v := w.snapshot().Verdict(namespaces, Cluster{Voters: voters}, anybody{})
	return strings.TrimSuffix(v.Level+": "+v.Headline+"; "+v.Details, "; ")
}

func TestVerdictSaysWhatIsKnown(t *testing.T) {
	const machine = "boot db1; serve pg pg db1; serve redis redis db1; 1m; "
	for script, want := range map[string]string{
		"1s": "notice: No incident is open",
		"serve a web; ping b; lock c host; tab d ann; device e; leave e": "ok: All is well",
		"serve a web; serve b web; drain a":                              "ok: All is well",
		"batch a report; leave a":                                        "ok: All is well",
		"batch a report; leave a; work b report; leave b":                "notice: No incident is open; 1 service is stopped",
		"work a report; rest report; leave a":                            "ok: All is well",

		"serve a web; leave a":                    "notice: No incident is open; 1 service is stopped",
		machine + "leave agent:db1":               "notice: No incident is open; 1 machine and 2 services are stopped",
		"serve a web; drain a":                    "notice: No incident is open; 1 service is draining",
		"start a web":                             "notice: No incident is open; 1 service is starting",
		"ping a; pause a":                         "notice: No incident is open; 1 job is paused",
		"expect service web; 1s":                  "notice: No incident is open; 1 service is down",
		"serve a web; 1m; fail a; 1m; dismiss":    "notice: No incident is open; 1 service is down",
		"serve a web; silence web; fail a; 1m":    "notice: 1 incident is silenced; 1 service is down",
		"tab a ann; hold a":                       "notice: No incident is open; 1 silent lease is held",
		"device a; expect instance a; leave a;1s": "notice: No incident is open; 1 device is offline",

		"serve a web; hold a":                                  "warning: Service web is down",
		"serve a web; serve b web; 1m; fail a; 1s":             "warning: Service web is degraded",
		"serve a web; 1m; fail a; 1m; serve a web; 1s":         "warning: Service web is recovering",
		"serve a web; 1m; fail a; 1s":                          "critical: Service web is down",
		machine + "expire agent:db1; 1m":                       "critical: Machine db1 is dead",
		machine + "ping b; fail b; expire agent:db1; 1m":       "critical: Machine db1 is dead; 1 more incident",
		"serve a web; serve b pay; 1m; fail a; 1m; fail b; 1s": "critical: Service web is down; 1 more incident",
	} {
		w := newWorld(t)
		w.play(script)
		if got := w.verdict(wire.Voters{}, w.ns); got != want {
			t.Errorf("%s:\n got %s\nwant %s", script, got, want)
		}
	}
}

func TestVerdictCoversItsNamespacesAndTheVoters(t *testing.T) {
	w := newWorld(t)
	w.play("serve a web")
	w.ns = "shop"
	w.play("serve a cart; 1m; fail a; 1s")

	for want, got := range map[string]string{
		"ok: All is well":                    w.verdict(wire.Voters{}, "default"),
		"critical: Service cart is down":     w.verdict(wire.Voters{}, "default", "shop"),
		"warning: The cluster lacks 1 voter": w.verdict(wire.Voters{Total: 3, Missing: 1}, "default"),
	} {
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
