package expiry_test

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
)

func TestPingBeforeItsExpireWins(t *testing.T) {
	b := testbed.NewPingBench(t)
	b.Ping(Ping{})
	_, x := b.Lead(time.Minute)
	b.Ping(Ping{})
	if out := b.Commit(x); len(out.Events) > 0 {
		t.Fatalf("expired after a ping: %+v", out.Events)
	}
	passed, x := b.Lead(time.Minute)
	checkBetween(b.TickingBench, passed, 5100*ms, slack)
	if out := b.Commit(x); len(out.Events) != 1 || b.R.Expiry().CountPings() > 0 {
		t.Errorf("events %+v", out.Events)
	}
}

// A job is silent for up to 1,000 hours, while this node follows, restarts and leads in turn.
func TestPingedLeaseKeepsItsAge(t *testing.T) {
	for _, ttl := range []time.Duration{7 * 24 * time.Hour, 1000 * time.Hour} {
		b := testbed.NewPingBench(t)
		b.Ping(Ping{TTL: uint32(ttl / ms)})
		b.Follow(time.Hour)
		b.Elect()
		b.Disk.Flush(b.R.State)
		r, _ := b.Ping(Ping{})
		const days, rest = 7, 3 * time.Minute
		for day := range days {
			if b.Follow((ttl - rest).Truncate(days*time.Second) / days); day%2 == 0 {
				b.Disk.Flush(b.R.State)
				b.Disk.Renewals = b.R.Renewals()
			}
			b.Restart()
		}
		left := rest + (ttl-rest)%(days*time.Second)
		if l, _ := b.R.Leases().Get("ns", "job"); b.R.Expiry().Remaining(l.Slot, b.Mono) != left.Milliseconds() || l.Seq != 1 || l.RenewedAt != r.Lease.RenewedAt {
			t.Errorf("TTL %v: %d ms remain of %+v", ttl, b.R.Expiry().Remaining(l.Slot, b.Mono), l)
		}
		passed, x := b.Lead(time.Hour)
		checkBetween(b.TickingBench, passed, left+100*ms, slack)
		if got := x.Expirations[0]; got.OverdueMS > 200 || got.AgeMS != uint32(ttl/ms)+got.OverdueMS {
			t.Errorf("TTL %v: %+v", ttl, got)
		}
	}
}

func TestGraceOfPingedLeaseIsBounded(t *testing.T) {
	const ttl = time.Hour
	for name, c := range map[string]struct {
		disturb func(*testbed.PingBench)
		want    time.Duration
	}{
		"one failover": {func(*testbed.PingBench) {}, time.Minute},
		"failovers":    {(*testbed.PingBench).Elect, 2 * time.Minute},
		"restarts":     {(*testbed.PingBench).Restart, 2 * time.Minute},
		"stalls": {func(b *testbed.PingBench) {
			b.R.Expiry().SetCommitStall(b.Mono, true)
			b.R.Expiry().SetCommitStall(b.Mono, false)
		}, 2 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			b := testbed.NewPingBench(t)
			b.Ping(Ping{TTL: uint32(ttl / ms)})
			b.Follow(ttl)
			b.Elect()
			began := b.Mono
			for _, x := b.Lead(7 * time.Second); x == nil && b.Mono-began < 5*time.Minute; _, x = b.Lead(7 * time.Second) {
				c.disturb(b)
			}
			checkBetween(b.TickingBench, b.Mono-began, c.want, slack)
		})
	}
}

func TestPingedLeasesAreNeitherHeldNorSilent(t *testing.T) {
	f := newFleet(t, 20, third)
	f.apply(&SetRules{Level: core.LatestRules})
	for i := range 40 {
		f.apply(&Ping{NS: "ns", ID: fmt.Sprint("job-", i), TTL: 400, Service: new("web")})
	}
	if living, _ := f.R.Expiry().CountScope(third.NS, third.Service); living != 20 {
		t.Errorf("the protected population is %d", living)
	}
	runFor(f.TickingBench, 300*ms)
	if silent, _, _ := f.R.Query().ScanSilent(0, f.Mono, nil); len(silent) > 0 {
		t.Errorf("silent before their TTL has passed: %+v", silent)
	}
	_, x := runUntilDue(f.TickingBench, time.Second) // fails on a hold
	if f.apply(x); f.R.Leases().HasPinged() {
		t.Errorf("%d of 40 expired", len(x.Expirations))
	}
	for _, epoch := range f.epochs[1:] {
		f.apply(&Renew{Beats: Beats{}.Append(epoch, 1)})
	}
	if _, x := runUntilDue(f.TickingBench, time.Second); len(x.Expirations) != 1 { // the jobs do not count as its silent peers
		t.Errorf("due: %+v", x)
	}
}

// Whatever pings, heartbeats and other commands come, a restart restores the state, and every
// pinged lease has its deadline.
func TestPingsSurviveRestarts(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		b := testbed.NewPingBench(t)
		for range rapid.IntRange(1, 30).Draw(rt, "entries") {
			b.Mono += time.Duration(rapid.IntRange(0, 900).Draw(rt, "pause")) * ms
			b.Commit(testbed.DrawPing(rt), testbed.DrawCommand(rt, b.R.Revision()))
			switch rapid.IntRange(0, 3).Draw(rt, "then") {
			case 1:
				b.Disk.Flush(b.R.State)
			case 2:
				b.Disk.Flush(b.R.State)
				b.Disk.Renewals = b.R.Renewals()
			}
		}
		again, err := b.Disk.Load()
		if err != nil {
			rt.Fatal(err)
		}
		for _, r := range []*Replica{b.R, again} {
			if r.Expiry().CountPings() != len(b.R.Leases().Pings()) {
				rt.Fatalf("%d deadlines of %d pinged leases", r.Expiry().CountPings(), len(b.R.Leases().Pings()))
			}
		}
	})
}
