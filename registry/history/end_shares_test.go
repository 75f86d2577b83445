package history_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
)

func keeps(b *testbed.Bench, ns, id string) bool {
	_, kept := b.R.History().EndRecord(ns, id)
	return kept
}

func TestFloodsSpareTheDeathsOfAService(t *testing.T) {
	floods := map[string]func(b *testbed.Bench, ns, n string){
		"devices": func(b *testbed.Bench, ns, n string) { b.Come(ns, "tab"+n, lease.Spec{Owner: "u" + n}, false) },
		"dead devices": func(b *testbed.Bench, ns, n string) {
			b.Come(ns, "tab"+n, lease.Spec{Owner: "u" + n, Service: "pay"}, true)
		},
		"turns of a lock": func(b *testbed.Bench, ns, n string) { b.Come(ns, "lock:"+n, lease.Spec{}, false) },
		"failed turns":    func(b *testbed.Bench, ns, n string) { b.Come(ns, "lock"+n+":a", lease.Spec{}, true) },
		"runs of a job":   func(b *testbed.Bench, ns, n string) { b.Come(ns, "run"+n, lease.Spec{Service: "job"}, false) },
		"many jobs":       func(b *testbed.Bench, ns, n string) { b.Come(ns, "run"+n, lease.Spec{Service: "job" + n}, false) },
		"a crash loop":    func(b *testbed.Bench, ns, n string) { b.Come(ns, "web"+n, lease.Spec{Service: "web"}, true) },
	}
	for name, flood := range floods {
		for _, ns := range []string{"shop", "chat"} {
			for level, want := range map[uint32]bool{core.EndShareRules - 1: false, core.EndShareRules: true} {
				b := testbed.NewEndsBench(t, level, 20)
				b.Come("shop", "pay-1", lease.Spec{Service: "pay"}, true)
				b.Come("shop", "pay-2", lease.Spec{Service: "pay"}, false)
				b.Come("quiet", "tab", lease.Spec{Owner: "ann"}, false)
				for i := range 100 {
					if flood(b, ns, fmt.Sprint(i)); i == 50 {
						b.Reload()
					}
				}
				got := []bool{keeps(b, "shop", "pay-1"), keeps(b, "shop", "pay-2"), keeps(b, "quiet", "tab")}
				if b.Check(); slices.Contains(got, !want) || b.R.Query().IDCount() != 20 {
					t.Errorf("level %d, %s in %s: kept are %v, of %d records", level, name, ns, got, b.R.Query().IDCount())
				}
			}
		}
	}
}

func TestFloodsOfChildrenAndPingsSpareOtherDeaths(t *testing.T) {
	b := testbed.NewEndsBench(t, core.EndShareRules, 20)
	machine := b.MustGrant(&Grant{NS: "ns", ID: "agent:a", TTL: 1000})
	service := testbed.ChildOf(machine, "pay@a", "pay")
	service.Spec.Meta = []lease.Pair{testbed.ConsulMarker}
	b.Entry(service, &Evict{NS: "ns", ID: "pay@a"}, &Ping{NS: "ns", ID: "backup", TTL: 1000, Failed: true})
	for i := range 100 {
		id := fmt.Sprint("flag", i)
		b.Entry(testbed.ChildOf(machine, id, id), &Evict{NS: "ns", ID: id}, &Ping{NS: "other", ID: id, TTL: 1000, Failed: true})
	}
	if !keeps(b, "ns", "pay@a") || !keeps(b, "ns", "backup") {
		t.Errorf("kept: the agent's service %v, the job %v", keeps(b, "ns", "pay@a"), keeps(b, "ns", "backup"))
	}
}

func TestVisitsLeaveMostOfAListToTheDeathsOfAnotherNamespace(t *testing.T) {
	b := testbed.NewEndsBench(t, core.EndShareRules, 100)
	for i := range 70 {
		b.Come("shop", fmt.Sprint("pay", i), lease.Spec{Service: "pay"}, true)
	}
	for i := range 200 {
		b.Come("chat", fmt.Sprint("tab", i), lease.Spec{Owner: "ann"}, false)
	}
	if !keeps(b, "shop", "pay0") || !keeps(b, "chat", "tab199") {
		t.Error("the oldest death or the newest visit is gone")
	}
}

func TestLargeEndRecordsPushOutTheirOwnKind(t *testing.T) {
	b := testbed.NewEndsBench(t, core.EndShareRules, 0)
	b.R.History().SetPlainDetailBytes(history.MaxDetailBytes - 100_000)
	for i := range 20 {
		b.Come("shop", fmt.Sprint("pay", i), lease.Spec{Service: "pay"}, true)
	}
	for i := range 20 {
		b.Come("other", fmt.Sprint("web", i), lease.Spec{Service: "web", Address: strings.Repeat("x", 20_000)}, true)
	}
	if !keeps(b, "shop", "pay0") || keeps(b, "other", "web0") {
		t.Error("the small records gave way")
	}
}

func TestOlderEndsOfAnIDGoWithItsNewerEnd(t *testing.T) {
	b := testbed.NewEndsBench(t, core.EndShareRules, 5)
	b.Come("ns", "a", lease.Spec{Service: "pay"}, true)
	b.Come("ns", "a", lease.Spec{Owner: "ann"}, false)
	for i := range 10 {
		b.Come("ns", fmt.Sprint(i), lease.Spec{Owner: "ann"}, false)
	}
	if b.Reload(); keeps(b, "ns", "a") {
		t.Error("an old death is the newest end of its id again")
	}
}

// weighedEnd is an end record in the model of endShares.
type weighedEnd struct {
	ns, id, queue string
	epoch, size   uint64
	died          bool
}

// modelVictim returns the index of the record that gives way, by weighing all records.
func modelVictim(ends []weighedEnd) int {
	weigh := func(of weighedEnd, wholeNS bool, routine uint64) (sum uint64) {
		for _, e := range ends {
			if e.ns != of.ns || !wholeNS && e.queue != of.queue {
				continue
			}
			if slices.ContainsFunc(ends, func(o weighedEnd) bool {
				return o.ns == e.ns && o.queue == e.queue && o.queue != history.Visits && o.died
			}) {
				sum += e.size
			} else {
				sum += e.size * routine
			}
		}
		return sum
	}
	var candidates []weighedEnd // one for each namespace, oldest first
	for _, e := range ends {
		own := slices.DeleteFunc(slices.Clone(ends), func(o weighedEnd) bool { return o.ns != e.ns })
		if e == slices.MaxFunc(own, func(a, b weighedEnd) int {
			return cmp.Compare(weigh(a, false, history.RoutineWithin), weigh(b, false, history.RoutineWithin))
		}) {
			candidates = append(candidates, e)
		}
	}
	return slices.Index(ends, slices.MaxFunc(candidates, func(a, b weighedEnd) int {
		return cmp.Compare(weigh(a, true, history.RoutineAcross), weigh(b, true, history.RoutineAcross))
	}))
}

func TestEndRecordsGiveWayAsInTheModel(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		most := rapid.IntRange(1, 12).Draw(rt, "most")
		b := testbed.NewEndsBench(t, core.EndShareRules, uint32(most))
		var ends []weighedEnd
		reloadAt := rapid.IntRange(0, 39).Draw(rt, "reload")
		for i := range 40 {
			spec := lease.Spec{
				Service: rapid.SampledFrom([]string{"pay", "web", "job"}).Draw(rt, "service"),
				Owner:   rapid.SampledFrom([]string{"", "", "ann"}).Draw(rt, "owner"),
				Address: rapid.SampledFrom([]string{"", "", "10.0.0.1"}).Draw(rt, "address"),
			}
			e := weighedEnd{
				ns: rapid.SampledFrom([]string{"a", "b", "c"}).Draw(rt, "ns"), id: fmt.Sprint(rapid.IntRange(0, 9).Draw(rt, "id")),
				queue: spec.Service, epoch: b.R.Revision() + 1, died: rapid.Bool().Draw(rt, "died"),
				size: uint64(history.EndWeight + len(spec.Details())),
			}
			if spec.Owner != "" {
				e.queue = history.Visits
			}
			b.Come(e.ns, e.id, spec, e.died)
			if ends = append(ends, e); len(ends) > most {
				victim := ends[modelVictim(ends)]
				ends = slices.DeleteFunc(ends, func(o weighedEnd) bool { return o.ns == victim.ns && o.id == victim.id && o.epoch <= victim.epoch })
			}
			if i == reloadAt {
				b.Reload()
			}
			lost := slices.ContainsFunc(ends, func(e weighedEnd) bool { _, kept := b.R.History().EndRecordOf(e.epoch); return !kept })
			if lost || b.R.Query().IDCount() != len(ends) {
				rt.Fatalf("%d records are kept, want %+v", b.R.Query().IDCount(), ends)
			}
		}
		b.Check()
	})
}
