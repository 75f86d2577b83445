// Package testbed is what the tests of package registry and of its topics share: a [Bench] that applies
// entries through the codec, a [Disk] in memory, the [Audit] of a replica, and generators of commands.
//
// It imports package registry, so only external test packages can use it.
package testbed

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
)

// Bench drives one replica through the codec, as a log would.
type Bench struct {
	T    testing.TB
	R    *registry.Replica
	Node string
	At   registry.Position
	Wall int64
	Mono time.Duration
}

func NewBench(t testing.TB) *Bench {
	t.Helper()
	b := &Bench{T: t, R: registry.NewReplica("n1"), Node: "n1", At: registry.Position{Term: 1}, Wall: 1_000_000}
	return b
}

// Entry applies commands as one entry, one second of wall time later.
func (b *Bench) Entry(commands ...registry.Command) registry.Outcome {
	b.T.Helper()
	b.At.Index++
	b.Wall += 1000
	e := registry.Entry{Wall: b.Wall, Advance: 1000, Proposer: b.Node, Commands: commands}
	decoded, err := registry.DecodeEntry(e.Append(nil))
	if err != nil {
		b.T.Fatalf("decode: %v", err)
	}
	return b.R.Apply(b.At, &decoded, b.Mono)
}

// ApplyOne applies one command and returns its result and its event, if any.
func (b *Bench) ApplyOne(c registry.Command) (registry.Result, *history.Event) {
	b.T.Helper()
	out := b.Entry(c)
	switch len(out.Events) {
	case 0:
		return out.Results[0], nil
	case 1:
		return out.Results[0], &out.Events[0]
	}
	b.T.Fatalf("%d events of one command", len(out.Events))
	return registry.Result{}, nil
}

// Grant registers an id with defaults and returns its epoch.
func (b *Bench) Grant(id string) uint64 {
	b.T.Helper()
	r, _ := b.ApplyOne(&registry.Grant{NS: "ns", ID: id, TTL: 10_000})
	if r.Code != core.OK {
		b.T.Fatalf("grant %s: code %d", id, r.Code)
	}
	return r.Lease.Epoch
}

// Beat renews one epoch.
func (b *Bench) Beat(epoch, seq uint64) registry.BeatResult {
	b.T.Helper()
	r, ev := b.ApplyOne(&registry.Renew{Beats: registry.Beats{}.Append(epoch, seq)})
	if ev != nil {
		b.T.Fatalf("a renewal made an event")
	}
	return r.Beats[0]
}

// Check compares the incremental digest with one that is computed from the whole state.
func (b *Bench) Check() {
	b.T.Helper()
	if err := Audit(b.R); err != nil {
		b.T.Fatal(err)
	}
}

// AdvanceMax is the most cluster time that one entry adds, in milliseconds. It is part of the rules,
// and TestTimeOnlyGrows pins it.
const AdvanceMax = 10 * 60 * 1000

// ClusterMS returns the cluster time of the last entry.
func (b *Bench) ClusterMS() uint64 {
	now, _ := b.R.Now()
	return now
}

// NewBenchAt is NewBench for a cluster that is bootstrapped by SetRules.
func NewBenchAt(t testing.TB, c *registry.SetRules) *Bench {
	t.Helper()
	b := NewBench(t)
	if r := b.Entry(c, &registry.Serve{Term: 1, ClusterID: "c"}).Results[1]; r.Code != core.OK {
		t.Fatalf("serve: code %d", r.Code)
	}
	return b
}
