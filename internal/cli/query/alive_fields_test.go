package query

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

// keepFields returns a lease as a node lists it with the parameter fields.
func keepFields(t *testing.T, whole wire.Lease, fields string) (kept wire.Lease) {
	t.Helper()

	var members map[string]json.RawMessage
	text, _ := json.Marshal(whole)
	if err := json.Unmarshal(text, &members); err != nil {
		t.Fatal(err)
	}

	maps.DeleteFunc(members, func(name string, _ json.RawMessage) bool { return !slices.Contains(strings.Split(fields, ","), name) })
	text, _ = json.Marshal(members)
	if err := json.Unmarshal(text, &kept); err != nil {
		t.Fatal(err)
	}
	return kept
}

func TestTableFieldsGiveTheTableOfWholeLeases(t *testing.T) {
	whole := []wire.Lease{
		{ID: "a", Service: "web", Address: "h", Port: 80, Tags: []string{"eu"}, Epoch: 2, Seq: 3, TTLMS: 9000, ExpiresInMS: 4000, Pinged: true},
		{ID: "b", State: "held", HeldReason: "outage", GrantedAt: 1000},
		{ID: "c", State: "draining", Check: &wire.Check{Status: wire.CheckCritical, Output: "refused"}},
	}

	for _, c := range []aliveCommand{{}, {pastMoment: pastMoment{at: "10m"}}} {
		format := func(leases []wire.Lease) string {
			var table strings.Builder
			if c.pastMoment.isSet() {
				_ = printPastLeases(&table, &wire.AlivePage{Alive: leases}, true)
			} else {
				_ = printLeases(&table, leases, true)
			}
			return table.String()
		}

		whole[1].Late = !c.pastMoment.isSet() // the past has no hints
		whole[1].Flapping = whole[1].Late

		var kept []wire.Lease
		for _, l := range whole {
			kept = append(kept, keepFields(t, l, c.tableFields()))
		}
		if got, want := format(kept), format(whole); got != want {
			t.Errorf("got\n%swant\n%s", got, want)
		}
	}
}
