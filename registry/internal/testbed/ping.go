package testbed

import (
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
)

// PingBench is a serving replica whose entries carry the time that has passed, as a leader's do.
type PingBench struct {
	*TickingBench
	Disk    Disk
	stamped time.Duration // when the last entry was made
}

func NewPingBench(t testing.TB) *PingBench {
	b := &PingBench{TickingBench: &TickingBench{Bench: NewBench(t)}, Disk: Disk{Records: make(map[string][]byte)}}
	b.R.Expiry().Tick(0)
	b.Elect()
	b.Commit(&registry.SetRules{Level: core.LatestRules})
	return b
}

func (b *PingBench) Commit(commands ...registry.Command) registry.Outcome {
	b.At.Index++
	e := registry.Entry{Wall: b.Mono.Milliseconds(), Advance: uint32((b.Mono - b.stamped) / time.Millisecond), Proposer: b.Node, Commands: commands}
	b.stamped = b.Mono
	out := b.R.Apply(b.At, &e, b.Mono)
	b.Disk.Log = append(b.Disk.Log, Logged{b.At, e.Append(nil), b.R.Digest(), Services(b.R)})
	return out
}

// Ping pings the id job, and returns the result and the types of the events.
func (b *PingBench) Ping(c registry.Ping) (registry.Result, string) {
	c.NS = "ns"
	c.ID = "job"
	c.DefaultTTL = 5000

	out := b.Commit(&c)
	var types []string
	for _, ev := range out.Events {
		types = append(types, ev.Type.String())
	}
	b.Check()
	return out.Results[0], "[" + strings.Join(types, " ") + "]"
}

// Elect begins a new term.
func (b *PingBench) Elect() {
	b.At.Term++
	b.R.Expiry().Lead(b.At.Term)
	b.Commit(&registry.Serve{Term: b.At.Term, ClusterID: "c"})
}

// Restart loads the replica from the last flush and the log, and elects it.
func (b *PingBench) Restart() {
	r, err := b.Disk.Load()
	if err != nil {
		b.T.Fatal(err)
	}
	b.R = r
	b.R.Expiry().Tick(b.Mono)
	b.Elect()
}

// Follow applies the entries of another leader that ran for d, in no time, as after a partition.
func (b *PingBench) Follow(d time.Duration) {
	b.R.Expiry().Depose()
	for ; d > 0; d -= AdvanceMax * time.Millisecond {
		b.stamped = b.Mono - min(d, AdvanceMax*time.Millisecond)
		b.Commit(&registry.Check{})
	}
}

// Lead serves for d with an entry every second, and stops early when a lease is due.
func (b *PingBench) Lead(d time.Duration) (passed time.Duration, x *registry.Expire) {
	for ; passed < d && x == nil; passed += expiry.TickEvery {
		if x = b.Tick(); b.Mono-b.stamped >= time.Second {
			b.Commit(&registry.Check{})
		}
	}
	return passed, x
}
