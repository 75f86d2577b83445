package render

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/lease"
)

// A field that is added to wire.Lease and forgotten in mapLease would always be empty.
func TestEveryFieldOfALeaseIsMapped(t *testing.T) {
	l := lease.Lease{
		NS: "ns", ID: "id", State: lease.Held, HeldReason: "many", Resumes: lease.Draining, Epoch: 1, Seq: 1, TTL: 1,
		GrantedAt: 1, RenewedAt: 1, Renewals: 1, Missed: 1, Revision: 1,
		Spec: lease.Spec{
			Service: "web", Address: "a", Port: 1, Tags: []string{"t"}, Owner: "ann", Parent: lease.Parent{ID: "p", Epoch: 1},
			Check: lease.CheckResult{Critical: true}, Pinged: true, Contends: true,
			Person: lease.Person{Status: lease.StatusBusy, Idle: true, Profile: `{"name":"Ann"}`},
		},
	}
	timely, late := reflect.ValueOf(Lease(&l, 1, &wire.RTT{})), reflect.ValueOf(Lease(&l, -1, nil))
	for _, c := range leaseColumns {
		if timely.Field(c.index).IsZero() && late.Field(c.index).IsZero() && c.name != "flapping" { // a hint of the node
			t.Errorf("set %s in mapLease", c.name)
		}
	}
}

func TestProjectionOmitsEmptyFieldsUnlessTheyAreNamed(t *testing.T) {
	page := wire.AlivePage{Alive: []wire.Lease{{ID: "a", Seq: 7, WasDraining: true}}}
	keys := func(projection any) string {
		return strings.Join(slices.Sorted(maps.Keys(projection.(projected).Alive[0])), " ")
	}
	for got, want := range map[string]string{
		keys(Project(page, []string{"held_reason", "seq"})): "held_reason seq",
		keys(ProjectPast(page, []string{"id", "seq"})):      "id",
		keys(ProjectPast(page, nil)):                        "address epoch granted_at id meta ns port revision service state tags ttl_ms was_draining",
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
