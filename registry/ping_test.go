package registry

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/query"
)

func drawPing(t *rapid.T) Command {
	c := &Ping{NS: someNS.Draw(t, "ns"), ID: someID.Draw(t, "id"), TTL: rapid.SampledFrom([]uint32{0, 0, 500, 3000}).Draw(t, "ttl"), DefaultTTL: 1000}
	if rapid.Bool().Draw(t, "names values") {
		spec := someSpec.Draw(t, "spec")
		c.Address, c.Port, c.Tags, c.Meta.Set = &spec.Address, &spec.Port, &spec.Tags, spec.Meta
		if rapid.Bool().Draw(t, "names service") {
			c.Service = &spec.Service
		}
	}
	if c.Failed = rapid.IntRange(0, 4).Draw(t, "failed") == 4; c.Failed {
		c.Reason = "exit code 1"
	}
	return c
}

// pingBench is a serving replica whose entries carry the time that has passed, as a leader's do.
type pingBench struct {
	*tickingBench
	disk    disk
	stamped time.Duration // when the last entry was made
}

func newPingBench(t testing.TB) *pingBench {
	b := &pingBench{tickingBench: &tickingBench{bench: newBench(t)}, disk: disk{records: make(map[string][]byte)}}
	b.r.Expiry().Tick(0)
	b.elect()
	b.commit(&SetRules{Level: core.LatestRules})
	return b
}

func (b *pingBench) commit(commands ...Command) Outcome {
	b.at.Index++
	e := Entry{Wall: b.mono.Milliseconds(), Advance: uint32((b.mono - b.stamped) / ms), Proposer: b.node, Commands: commands}
	b.stamped = b.mono
	out := b.r.Apply(b.at, &e, b.mono)
	b.disk.log = append(b.disk.log, logged{b.at, e.Append(nil), b.r.Digest(), services(b.r.State)})
	return out
}

// ping pings the id job, and returns the result and the types of the events.
func (b *pingBench) ping(c Ping) (Result, string) {
	c.NS, c.ID, c.DefaultTTL = "ns", "job", 5000
	out := b.commit(&c)
	var types []string
	for _, ev := range out.Events {
		types = append(types, ev.Type.String())
	}
	b.check()
	return out.Results[0], "[" + strings.Join(types, " ") + "]"
}

// elect begins a new term.
func (b *pingBench) elect() {
	b.at.Term++
	b.r.Expiry().Lead(b.at.Term)
	b.commit(&Serve{Term: b.at.Term, ClusterID: "c"})
}

// restart loads the replica from the last flush and the log, and elects it.
func (b *pingBench) restart() {
	r, err := b.disk.load()
	if err != nil {
		b.t.Fatal(err)
	}
	b.r = r
	b.r.Expiry().Tick(b.mono)
	b.elect()
}

// follow applies the entries of another leader that ran for d, in no time, as after a partition.
func (b *pingBench) follow(d time.Duration) {
	b.r.Expiry().Depose()
	for ; d > 0; d -= advanceMax * ms {
		b.stamped = b.mono - min(d, advanceMax*ms)
		b.commit(&Check{})
	}
}

// lead serves for d with an entry every second, and stops early when a lease is due.
func (b *pingBench) lead(d time.Duration) (passed time.Duration, x *Expire) {
	for ; passed < d && x == nil; passed += expiry.TickEvery {
		if x = b.tick(); b.mono-b.stamped >= time.Second {
			b.commit(&Check{})
		}
	}
	return passed, x
}

func TestPingKeepsWhatItLeavesOut(t *testing.T) {
	b := newPingBench(t)
	want := lease.Spec{Service: "cron", Address: "h", Port: 1, Tags: []string{"t"}, Meta: []lease.Pair{{Key: "a", Value: "1"}}, Pinged: true}
	step := func(name string, c Ping, events string, ttl uint32) *lease.Lease {
		t.Helper()
		r, got := b.ping(c)
		if got != events || !r.Lease.Spec.Equal(&want) || r.Lease.TTL != ttl || r.RemainingMS != int64(ttl) || r.Created != (events == "[registered]") {
			t.Fatalf("%s: events %s, %+v, %+v", name, got, r, r.Lease)
		}
		b.lead(time.Second)
		return r.Lease
	}
	all := Ping{Service: &want.Service, Address: &want.Address, Port: &want.Port, Tags: &want.Tags, Meta: lease.MetaMerge{Set: want.Meta}}
	first := step("first", all, "[registered]", 5000)
	step("the same", all, "[]", 5000)
	step("bare", Ping{}, "[]", 5000)
	want.Meta = []lease.Pair{{Key: "a", Value: "1"}, {Key: "b", Value: "2"}}
	if l := step("changed", Ping{TTL: 9000, Meta: lease.MetaMerge{Set: want.Meta[1:]}}, "[updated]", 9000); l.Epoch != first.Epoch || l.Renewals != 3 {
		t.Errorf("after three renewals: %+v", l)
	}
	b.commit(&Patch{NS: "ns", ID: "job", Epoch: first.Epoch, State: new(lease.Draining)})
	if l := step("drained", Ping{}, "[]", 9000); l.State != lease.Draining {
		t.Error("a ping undid a drain")
	}
	want.Service = "nightly"
	if l := step("moved", Ping{Service: &want.Service}, "[replaced]", 9000); l.State != lease.Draining {
		t.Error("a change of service undid a drain")
	}
	b.commit(&Evict{NS: "ns", ID: "job"})
	step("after its end", Ping{}, "[registered]", 9000)

	b.commit(&Grant{NS: "ns", ID: "job", TTL: 700, Spec: lease.Spec{Owner: "ann", Service: "web"}}, &Evict{NS: "ns", ID: "job"})
	want = lease.Spec{Pinged: true}
	step("after a lease with an epoch", Ping{}, "[registered]", 5000)
}

func TestEveryFailedPingMakesAnEvent(t *testing.T) {
	b := newPingBench(t)
	fail := func(c Ping, want string) {
		t.Helper()
		c.Failed, c.Reason = true, "exit code 7"
		r, events := b.ping(c)
		if end := r.EndRecord; events != want || !end.Died() || end.Reason != c.Reason || end.Service != "cron" || end.TTL != 9000 || b.r.Leases().HasPinged() {
			t.Fatalf("events %s, want %s; %+v", events, want, end)
		}
	}
	fail(Ping{Service: new("cron"), TTL: 9000}, "[registered left]")
	fail(Ping{}, "[registered left]")
	b.ping(Ping{})
	fail(Ping{}, "[left]")

	b.commit(&SetQuotas{policy.Quotas{Leases: 1}}, &Grant{NS: "ns", ID: "other", TTL: 1000})
	if r, _ := b.ping(Ping{}); r.Code != core.OverQuota {
		t.Errorf("a new lease beyond the quota: code %d", r.Code)
	}
	fail(Ping{}, "[registered left]")
}

func TestEndRecordOfAJobIsKeptLonger(t *testing.T) {
	const day = 24 * time.Hour
	for age, want := range map[time.Duration]time.Duration{day: 40 * day, 50 * day: 50 * day} {
		b := newPingBench(t)
		b.ping(Ping{Service: new("cron"), Failed: true})
		b.disk.flush(b.r.State)
		b.restart()
		b.commit(&Serve{Term: b.at.Term, ClusterID: "c", Retention: Retention{History: history.Limits{EndMS: uint64(age / ms), EndMax: 2}}})
		for range 3 {
			b.commit(&Grant{NS: "busy", ID: "a", TTL: 1000}, &Evict{NS: "busy", ID: "a"})
		}
		b.follow(want - time.Minute)
		if traces := b.r.Query().AppendEndedInstances(nil); len(traces) != 1 || b.r.lastPinged("ns", "job").Spec.Service != "cron" {
			t.Errorf("certificate-age %v: the job is forgotten before %v: %+v", age, want, traces)
		}
		b.follow(2 * time.Minute)
		if _, kept := b.r.History().EndRecord("ns", "job"); kept {
			t.Errorf("certificate-age %v: the job is kept after %v", age, want)
		}
	}
}

func TestOldDeathsOfAJobGoWithTheNewerEndOfItsID(t *testing.T) {
	b := newPingBench(t)
	for _, id := range []string{"job", "other", "job", "last", "job"} {
		b.commit(&Ping{NS: "ns", ID: id, TTL: 1000, Failed: true})
	}
	b.commit(&Grant{NS: "ns", ID: "job", TTL: 1000}, &Evict{NS: "ns", ID: "job"})
	b.disk.flush(b.r.State)
	b.restart()
	b.follow(25 * time.Hour)
	b.disk.flush(b.r.State)
	b.check()
	b.restart()
	if c, kept := b.r.History().EndRecord("ns", "job"); kept || b.r.Query().IDCount() != 2 {
		t.Errorf("%d end records are kept, of the job %+v", b.r.Query().IDCount(), c)
	}
}

func TestScanOfEndsContinuesAfterAForgottenJob(t *testing.T) {
	b := newPingBench(t)
	for i := range query.browseStep + 2 {
		b.commit(&Ping{NS: "ns", ID: fmt.Sprint(i), TTL: 1000, Failed: true})
	}
	sc, visits := history.EndScan{list: history.pingedEnds}, 0
	visit := func(*history.End, bool) { visits++ }
	b.r.history.ScanEnds(&sc, visit)
	next := fmt.Sprint(query.browseStep)
	b.commit(&Grant{NS: "ns", ID: next, TTL: 1000}, &Evict{NS: "ns", ID: next})
	b.follow(25 * time.Hour)
	for b.r.history.ScanEnds(&sc, visit) {
	}
	if visits != query.browseStep+1 {
		t.Errorf("%d visits of %d end records", visits, query.browseStep+1)
	}
}

func TestPingsAndEpochsDoNotMix(t *testing.T) {
	b := newPingBench(t)
	b.commit(&Grant{NS: "ns", ID: "job", TTL: 1000})
	for _, c := range []Ping{{}, {Failed: true}, {Service: new("cron")}} {
		if r, events := b.ping(c); r.Code != core.Taken || events != "[]" || r.Lease.Seq != 0 {
			t.Errorf("%+v on a lease with an epoch: %+v, events %s", c, r, events)
		}
	}
	b.commit(&Evict{NS: "ns", ID: "job"})
	r, _ := b.ping(Ping{})
	epoch := r.Lease.Epoch
	out := b.commit(
		&RenewNamed{"ns", "job", epoch, 1},
		&Grant{NS: "ns", ID: "child", Spec: lease.Spec{Parent: lease.Parent{ID: "job", Epoch: epoch}}},
		&Hold{Term: b.at.Term, NS: "ns", MaxMS: 1000, Expirations: []expiry.Expiration{{Epoch: epoch}}},
	)
	if out.Results[0].Code != core.NeedsPing || out.Results[1].Code != core.BadParent || len(out.Events) > 0 {
		t.Errorf("a heartbeat, a child and a hold: %+v", out)
	}
}

func TestPingBeforeItsExpireWins(t *testing.T) {
	b := newPingBench(t)
	b.ping(Ping{})
	_, x := b.lead(time.Minute)
	b.ping(Ping{})
	if out := b.commit(x); len(out.Events) > 0 {
		t.Fatalf("expired after a ping: %+v", out.Events)
	}
	passed, x := b.lead(time.Minute)
	b.checkBetween(passed, 5100*ms, slack)
	if out := b.commit(x); len(out.Events) != 1 || expiry.Audit(b.r.expiry).Pings > 0 {
		t.Errorf("events %+v", out.Events)
	}
}

// A job is silent for up to 1,000 hours, while this node follows, restarts and leads in turn.
func TestPingedLeaseKeepsItsAge(t *testing.T) {
	for _, ttl := range []time.Duration{7 * 24 * time.Hour, 1000 * time.Hour} {
		b := newPingBench(t)
		b.ping(Ping{TTL: uint32(ttl / ms)})
		b.follow(time.Hour)
		b.elect()
		b.disk.flush(b.r.State)
		r, _ := b.ping(Ping{})
		const days, rest = 7, 3 * time.Minute
		for day := range days {
			if b.follow((ttl - rest).Truncate(days*time.Second) / days); day%2 == 0 {
				b.disk.flush(b.r.State)
				b.disk.renewals = b.r.Renewals()
			}
			b.restart()
		}
		left := rest + (ttl-rest)%(days*time.Second)
		if l, _ := b.r.Leases().Get("ns", "job"); b.r.Expiry().Remaining(l.Slot, b.mono) != left.Milliseconds() || l.Seq != 1 || l.RenewedAt != r.Lease.RenewedAt {
			t.Errorf("TTL %v: %d ms remain of %+v", ttl, b.r.Expiry().Remaining(l.Slot, b.mono), l)
		}
		passed, x := b.lead(time.Hour)
		b.checkBetween(passed, left+100*ms, slack)
		if got := x.Expirations[0]; got.OverdueMS > 200 || got.AgeMS != uint32(ttl/ms)+got.OverdueMS {
			t.Errorf("TTL %v: %+v", ttl, got)
		}
	}
}

func TestGraceOfPingedLeaseIsBounded(t *testing.T) {
	const ttl = time.Hour
	for name, c := range map[string]struct {
		disturb func(*pingBench)
		want    time.Duration
	}{
		"one failover": {func(*pingBench) {}, time.Minute},
		"failovers":    {(*pingBench).elect, 2 * time.Minute},
		"restarts":     {(*pingBench).restart, 2 * time.Minute},
		"stalls": {func(b *pingBench) {
			b.r.Expiry().SetCommitStall(b.mono, true)
			b.r.Expiry().SetCommitStall(b.mono, false)
		}, 2 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			b := newPingBench(t)
			b.ping(Ping{TTL: uint32(ttl / ms)})
			b.follow(ttl)
			b.elect()
			began := b.mono
			for _, x := b.lead(7 * time.Second); x == nil && b.mono-began < 5*time.Minute; _, x = b.lead(7 * time.Second) {
				c.disturb(b)
			}
			b.checkBetween(b.mono-began, c.want, slack)
		})
	}
}

func TestPingedLeasesAreNeitherHeldNorSilent(t *testing.T) {
	f := newFleet(t, 20, third)
	f.apply(&SetRules{Level: core.LatestRules})
	for i := range 40 {
		f.apply(&Ping{NS: "ns", ID: fmt.Sprint("job-", i), TTL: 400, Service: new("web")})
	}
	if living, _ := expiry.AuditScope(f.r.expiry, third.NS, third.Service); living != 20 {
		t.Errorf("the protected population is %d", living)
	}
	f.tickingBench.runFor(300 * ms)
	if silent, _, _ := f.r.Query().ScanSilent(0, f.mono, nil); len(silent) > 0 {
		t.Errorf("silent before their TTL has passed: %+v", silent)
	}
	_, x := f.runUntilDue(time.Second) // fails on a hold
	if f.apply(x); f.r.Leases().HasPinged() {
		t.Errorf("%d of 40 expired", len(x.Expirations))
	}
	for _, epoch := range f.epochs[1:] {
		f.apply(&Renew{Beats: Beats{}.Append(epoch, 1)})
	}
	if _, x := f.runUntilDue(time.Second); len(x.Expirations) != 1 { // the jobs do not count as its silent peers
		t.Errorf("due: %+v", x)
	}
}

// Whatever pings, heartbeats and other commands come, a restart restores the state, and every
// pinged lease has its deadline.
func TestPingsSurviveRestarts(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		b := newPingBench(t)
		for range rapid.IntRange(1, 30).Draw(rt, "entries") {
			b.mono += time.Duration(rapid.IntRange(0, 900).Draw(rt, "pause")) * ms
			b.commit(drawPing(rt), drawCommand(rt, b.r.Revision()))
			switch rapid.IntRange(0, 3).Draw(rt, "then") {
			case 1:
				b.disk.flush(b.r.State)
			case 2:
				b.disk.flush(b.r.State)
				b.disk.renewals = b.r.Renewals()
			}
		}
		again, err := b.disk.load()
		if err != nil {
			rt.Fatal(err)
		}
		for _, r := range []*Replica{b.r, again} {
			if expiry.Audit(r.expiry).Pings != len(b.r.leases.Pings()) {
				rt.Fatalf("%d deadlines of %d pinged leases", expiry.Audit(r.expiry).Pings, len(b.r.leases.Pings()))
			}
		}
	})
}
