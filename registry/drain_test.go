package registry_test

import (
	"strings"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/tables"
)

// Each script is a list of steps on one id, with the state that the last step leaves.
func TestDrainsAndChecks(t *testing.T) {
	for script, want := range map[string]string{
		"grant fail":                            "critical",
		"grant fail pass":                       "alive",
		"grant fail drain":                      "drained",
		"grant drain fail":                      "drained",
		"grant drain fail pass":                 "drained",
		"grant fail drain undo":                 "alive",
		"grant drain expire continue":           "drained",
		"grant drain expire reload continue":    "drained",
		"grant drain hold expire continue":      "drained",
		"grant drain continue":                  "drained",
		"grant drain continue expire continue":  "drained",
		"grant drain continue undo continue":    "alive",
		"grant drain expire grant":              "alive",
		"grant fail expire continue":            "alive",
		"keep grant":                            "drained",
		"keep grant expire reload grant":        "drained",
		"keep grant undo":                       "drained",
		"keep grant fail pass":                  "drained",
		"keep sick":                             "drained",
		"grant fail keep pass":                  "drained",
		"keep grant forget undo":                "alive",
		"keep grant expire forget grant":        "alive",
		"keep grant expire forget continue":     "alive",
		"keep ping":                             "alive",
		"keep contend":                          "alive",
		"old grant drain expire raise continue": "alive",
		"keep serve":                            "alive",
		"keep serve raise6 serve":               "drained",
		"raise6 keep serve":                     "drained",
		"raise6 keep serve undo":                "drained",
		"raise6 keep serve fail pass":           "drained",
		"raise6 keep serve crash ping":          "drained",
		"raise6 keep serve expire reload ping":  "drained",
		"raise6 keep serve crash forget ping":   "alive",
		"raise6 keep serve forget undo ping":    "alive",
		"raise6 keep ping":                      "alive",
		"raise6 keep ping serve":                "drained",
		"raise6 keep ping move":                 "drained",
		"raise6 keep contend":                   "alive",
		"old keep grant":                        "alive",
	} {
		t.Run(script, func(t *testing.T) {
			level := uint32(core.DrainRules)
			if strings.HasPrefix(script, "old") {
				level--
			}
			b := testbed.NewBenchAt(t, &SetRules{Level: level})
			var last lease.Lease
			key := tables.Key{Table: tables.Drains, NS: "ns", Name: "a"}
			for step := range strings.FieldsSeq(strings.TrimPrefix(script, "old")) {
				grant, expirations := Grant{NS: "ns", ID: "a", TTL: 1000}, []expiry.Expiration{{Epoch: last.Epoch}}
				patch := func(state *lease.State, check *lease.CheckResult) Command {
					return &Patch{NS: "ns", ID: "a", Epoch: last.Epoch, State: state, Check: check}
				}
				command := map[string]Command{
					"grant":    &grant,
					"continue": &Grant{NS: "ns", ID: "a", TTL: 1000, Continues: last.Epoch},
					"sick":     &Grant{NS: "ns", ID: "a", TTL: 1000, Draining: true, Spec: lease.Spec{Check: lease.CheckResult{Critical: true}}},
					"ping":     &Ping{NS: "ns", ID: "a", TTL: 1000},
					"serve":    &Ping{NS: "ns", ID: "a", TTL: 1000, Address: new("192.0.2.1")},
					"crash":    &Ping{NS: "ns", ID: "a", Failed: true},
					"move":     &Patch{NS: "ns", ID: "a", Epoch: last.Epoch, Port: new(uint16(80))},
					"raise6":   &SetRules{Level: core.PingedDrainRules},
					"contend":  &Contend{Grant: grant, Limit: 1},
					"drain":    patch(new(lease.Draining), &lease.CheckResult{}),
					"undo":     patch(new(lease.Alive), nil),
					"fail":     patch(nil, &lease.CheckResult{Critical: true, Output: "503"}),
					"pass":     patch(nil, &lease.CheckResult{}),
					"hold":     &Hold{Term: 1, NS: "ns", Reason: "many", Expirations: expirations},
					"expire":   &Expire{Term: 1, Expirations: expirations},
					"keep":     &WriteIncidents{Records: []tables.Record{{Key: key, Value: "{}"}}},
					"forget":   &WriteIncidents{Records: []tables.Record{{Key: key}}},
					"raise":    &SetRules{Level: core.DrainRules},
				}[step]
				if step == "reload" {
					b.Reload()
					b.Entry(&Serve{Term: 1, ClusterID: "c"})
					continue
				}
				b.WantCode(core.OK, command)
				l, alive := b.R.Leases().Get("ns", "a")
				if alive {
					last = l
				}
				if step == "expire" && alive || step == "hold" && l.State != lease.Held {
					t.Fatalf("%s had no effect", step)
				}
			}
			got := last.State.String()
			if last.State == lease.Draining {
				got = map[bool]string{true: "critical", false: "drained"}[last.Spec.Check.Critical]
			}
			if got != want {
				t.Errorf("the lease is %s, want %s", got, want)
			}
		})
	}
}
