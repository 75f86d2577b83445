package job

import (
	"reflect"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

func TestListerFollowsEveryChange(t *testing.T) {
	r := newReplica()
	var kept Lister
	check := func(state string) wire.Job {
		t.Helper()
		got, fresh := kept.List(r.View, "a", "", ""), new(Lister).List(r.View, "a", "", "")
		if !reflect.DeepEqual(got, fresh) || got[0].State != state {
			t.Fatalf("got %+v, want %+v in the state %s", got, fresh, state)
		}
		return got[0]
	}

	var success, start, failure Report
	success.Output, start.Start, failure.Ping.Failed = "done", true, true

	r.apply(1000, r.plan(t, "backup", success))
	succeededAt := check(wire.JobOK).SucceededAt
	r.apply(1000, r.plan(t, "backup", start))
	check(wire.JobRunning)

	for range 2 * maxRuns {
		r.apply(1000, r.plan(t, "backup", failure))
		if got := check(wire.JobFailed).SucceededAt; got != succeededAt || got == 0 {
			t.Fatalf("the last success was at %d, want %d", got, succeededAt)
		}
	}
}

func TestPlainJobKeepsItsLastSuccess(t *testing.T) {
	r := newReplica()
	success, failure := Report{Plain: true}, Report{Plain: true}
	failure.Ping.Failed = true

	r.apply(1000, r.plan(t, "plain", success))
	r.apply(1000, r.plan(t, "plain", success))
	want := wire.Time(r.Wall)

	for i := range maxFailuresBack {
		r.apply(1000, r.plan(t, "plain", failure))
		if j := Load(r.View, "a", "plain"); j.Wire(false).SucceededAt != want || j.State != wire.JobFailed || !j.IsPlain() {
			t.Fatalf("after %d failures: got %+v, want a success at %d", i+1, j.Wire(true), want)
		}
	}
}

func TestListHasTheJobsOfOneNamespace(t *testing.T) {
	r := newReplica()
	for _, ns := range []string{"a", "b"} {
		r.Apply(&registry.Ping{NS: ns, ID: ns + "-alive", TTL: 60_000})
		r.Apply(&registry.Ping{NS: ns, ID: ns + "-dead", TTL: 60_000, Failed: true})
		r.Apply(&registry.Grant{NS: ns, ID: ns + "-instance", TTL: 60_000})
	}
	r.Apply(declare("a-declared"))
	r.Apply(r.plan(t, "a-recorded", Report{}))

	var got []string
	for _, j := range new(Lister).List(r.View, "a", "", "") {
		got = append(got, j.ID)
	}
	if want := []string{"a-dead", "a-declared", "a-alive", "a-recorded"}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
