package history_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/tables"
)

func TestDeclarationKeepsNoEndBelowItsLevel(t *testing.T) {
	b := testbed.NewEndsBench(t, core.FleetRules-1, 3)
	b.Entry(&WriteIncidents{Records: []tables.Record{testbed.Declaring("x", "{}")}})
	b.Come("ns", "x", lease.Spec{}, true)
	if b.PassTime(25 * time.Hour); keeps(b, "ns", "x") {
		t.Error("the end record is kept")
	}
}

// One replica restarts from its incrementally flushed records, and must stay equal to one that does not.
func TestDeclaredIDsKeepTheirNewestEnd(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		steady, b, d := testbed.NewEndsBench(t, core.FleetRules, 2), testbed.NewEndsBench(t, core.FleetRules, 2), &testbed.Disk{Records: map[string][]byte{}}
		both := func(step func(*testbed.Bench)) { step(steady); step(b) }
		declared, owed := map[string]bool{}, map[string]uint64{}
		r.Repeat(map[string]func(*rapid.T){
			"end": func(r *rapid.T) {
				id, spec := testbed.SomeID.Draw(r, "id"), rapid.SampledFrom([]lease.Spec{{Owner: "ann"}, {Service: "web"}, {Pinged: true}}).Draw(r, "spec")
				if both(func(b *testbed.Bench) { b.Come("ns", id, spec, true) }); declared[id] {
					owed[id] = b.R.Revision()
				}
			},
			"declare": func(r *rapid.T) {
				id := testbed.SomeID.Draw(r, "id")
				both(func(b *testbed.Bench) {
					b.Entry(&WriteIncidents{Records: []tables.Record{testbed.Declaring(id, ""), testbed.Declaring(id, "{}")}})
				})
				declared[id] = true
			},
			"withdraw": func(r *rapid.T) {
				id := testbed.SomeID.Draw(r, "id")
				both(func(b *testbed.Bench) { b.Entry(&WriteIncidents{Records: []tables.Record{testbed.Declaring(id, "")}}) })
				delete(declared, id)
				delete(owed, id)
			},
			"wait": func(r *rapid.T) {
				both(func(b *testbed.Bench) { b.PassTime(41 * 24 * time.Hour) })
				for _, c := range b.R.History().AllEnds() {
					if !declared[c.ID] || b.R.History().NewestEnd("ns", c.ID) != c {
						r.Fatalf("an end of %s is still kept", c.ID)
					}
				}
			},
			"restart": func(r *rapid.T) {
				d.Flush(b.R.State)
				var err error
				if b.R, err = d.Loaded(); err != nil {
					r.Fatal(err)
				}
			},
			"": func(r *rapid.T) {
				if err := testbed.Audit(b.R); err != nil || b.R.Digest() != steady.R.Digest() {
					r.Fatalf("the replicas differ, or the audit fails: %v", err)
				}
				for id, revision := range owed {
					if c, _ := b.R.History().EndRecord("ns", id); c.Revision != revision {
						r.Fatalf("%s has the end %d, want %d", id, c.Revision, revision)
					}
				}
			},
		})
	})
}

// An estimate from its renewals would turn most of a child's life into an outage.
func TestEndRecordKnowsWhenItsLeaseBegan(t *testing.T) {
	b := testbed.NewEndsBench(t, core.FleetRules, 3)
	parent := b.Grant("agent")
	l := b.MustGrant(&Grant{NS: "ns", ID: "web", Spec: lease.Spec{Parent: lease.Parent{ID: "agent", Epoch: parent}}})
	b.Beat(parent, 1)
	b.Entry(&Leave{NS: "ns", ID: "web", Epoch: l.Epoch})
	b.Reload()
	var ch history.Change
	if history.KeepEnd(b.R.History().End(l.Epoch)).Read(&ch); ch.Before.GrantedAt != l.GrantedAt {
		t.Errorf("granted at %d, want %d", ch.Before.GrantedAt, l.GrantedAt)
	}
}

func TestEndRecordsAreForgotten(t *testing.T) {
	b := testbed.NewBench(t)
	end := func(n int) (epochs []uint64) {
		for i := range n {
			id := fmt.Sprint("id", i)
			epochs = append(epochs, b.Grant(id))
			b.ApplyOne(&Evict{NS: "ns", ID: id})
		}
		return epochs
	}
	b.ApplyOne(&Serve{Term: 1, Retention: Retention{History: history.Limits{EndMax: 3, EndMS: 60_000}}})
	epochs := end(5)
	for i, epoch := range epochs {
		if _, kept := b.R.History().EndRecordOf(epoch); kept != (i >= 2) {
			t.Errorf("number %d of 5 is kept: %v", i, kept)
		}
		if got := b.Beat(epoch, 1).Code; (got == core.Ended) != (i >= 2) {
			t.Errorf("a beat of number %d: code %d", i, got)
		}
	}
	for range 70 { // a second each
		b.Entry()
	}
	if _, kept := b.R.History().EndRecord("ns", "id4"); kept {
		t.Error("kept beyond its age")
	}
	b.Check()
}

func TestForgettingIsBounded(t *testing.T) {
	b := testbed.NewBench(t)
	const n = 2*history.ForgetFloor + 10
	for i := range n {
		b.Entry(&Grant{NS: "ns", ID: fmt.Sprint(i), TTL: 1}, &Evict{NS: "ns", ID: fmt.Sprint(i)})
	}
	b.ApplyOne(&Serve{Term: 1, Retention: Retention{History: history.Limits{EndMax: 1}}})
	if left := b.R.History().CountEnds(); left != n-history.ForgetFloor {
		t.Errorf("%d of %d are left after one entry", left, n)
	}
	b.Entry()
	b.Entry()
	if left := b.R.History().CountEnds(); left != 1 {
		t.Errorf("%d are left", left)
	}
	b.Check()
}

func TestOldDeathsOfAJobGoWithTheNewerEndOfItsID(t *testing.T) {
	b := testbed.NewPingBench(t)
	for _, id := range []string{"job", "other", "job", "last", "job"} {
		b.Commit(&Ping{NS: "ns", ID: id, TTL: 1000, Failed: true})
	}
	b.Commit(&Grant{NS: "ns", ID: "job", TTL: 1000}, &Evict{NS: "ns", ID: "job"})
	b.Disk.Flush(b.R.State)
	b.Restart()
	b.Follow(25 * time.Hour)
	b.Disk.Flush(b.R.State)
	b.Check()
	b.Restart()
	if c, kept := b.R.History().EndRecord("ns", "job"); kept || b.R.Query().IDCount() != 2 {
		t.Errorf("%d end records are kept, of the job %+v", b.R.Query().IDCount(), c)
	}
}

func TestScanOfEndsContinuesAfterAForgottenJob(t *testing.T) {
	b := testbed.NewPingBench(t)
	for i := range history.ScanStep + 2 {
		b.Commit(&Ping{NS: "ns", ID: fmt.Sprint(i), TTL: 1000, Failed: true})
	}
	sc, visits := history.ScanOfPinged(), 0
	visit := func(*history.End, bool) { visits++ }
	b.R.History().ScanEnds(&sc, visit)
	next := fmt.Sprint(history.ScanStep)
	b.Commit(&Grant{NS: "ns", ID: next, TTL: 1000}, &Evict{NS: "ns", ID: next})
	b.Follow(25 * time.Hour)
	for b.R.History().ScanEnds(&sc, visit) {
	}
	if visits != history.ScanStep+1 {
		t.Errorf("%d visits of %d end records", visits, history.ScanStep+1)
	}
}

func TestLargeEndRecordsGiveWay(t *testing.T) {
	b := testbed.NewPresenceBench(t)
	b.R.History().SetPlainDetailBytes(history.MaxDetailBytes - 250)
	for _, id := range []string{"a", "b", "c"} {
		b.Entry(&Grant{NS: "ns", ID: id, TTL: 1000, Spec: lease.Spec{Address: strings.Repeat("x", 100)}}, &Evict{NS: "ns", ID: id})
	}
	if _, kept := b.R.History().EndRecord("ns", "a"); kept || b.R.History().CountEnds() != 2 {
		t.Errorf("%d end records are kept", b.R.History().CountEnds())
	}
}
