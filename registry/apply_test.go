package registry_test

import (
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/internal/testbed"
)

// TestReusedIsTheSame: outcomes are correct in memory that had other outcomes before.
func TestReusedIsTheSame(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		fresh, reusing, epochs := twoBenches(t)
		for range rapid.IntRange(1, 12).Draw(rt, "entries") {
			e := Entry{Commands: drawCommands(rt, epochs)}
			fresh.At.Index++
			a, b := fresh.R.Apply(fresh.At, &e, 0), reusing.R.Apply(fresh.At, &e, 0)
			if !reflect.DeepEqual(a, b) {
				rt.Fatalf("%+v, in its own memory %+v", b, a)
			}
			if rapid.Bool().Draw(rt, "reuse") {
				reusing.R.Reuse(&b)
			}
		}
	})
}

func drawCommands(rt *rapid.T, epochs []uint64) (commands []Command) {
	for range rapid.IntRange(0, 4).Draw(rt, "commands") {
		switch id := rapid.SampledFrom([]string{"a", "b", "d"}).Draw(rt, "id"); rapid.IntRange(0, 3).Draw(rt, "kind") {
		case 0:
			commands = append(commands, &Grant{NS: "ns", ID: id, TTL: 1000, IfAbsent: rapid.Bool().Draw(rt, "if absent")})
		case 1:
			commands = append(commands, &Evict{NS: "ns", ID: id})
		default:
			commands = append(commands, &Renew{NS: drawNS(rt), Beats: drawBeats(rt, epochs)})
		}
	}
	return commands
}

// TestUnheardIsTheSame: ApplyUnheard changes the state like Apply, and the next Apply
// returns the results of beats again.
func TestUnheardIsTheSame(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		heard, unheard, epochs := twoBenches(t)
		for range rapid.IntRange(1, 8).Draw(rt, "entries") {
			e := Entry{Commands: []Command{&Renew{NS: drawNS(rt), Beats: drawBeats(rt, epochs)}}}
			heard.At.Index++
			a := heard.R.Apply(heard.At, &e, 0)
			b := unheard.R.ApplyUnheard(heard.At, &e, 0)
			if len(b.Results) != 1 || b.Results[0].Beats != nil || a.Revision != b.Revision {
				rt.Fatalf("unheard: %+v, heard: %+v", b, a)
			}
			if heard.R.Digest() != unheard.R.Digest() {
				rt.Fatal("the states differ")
			}
		}
		unheard.At = heard.At
		if out := unheard.Entry(&Renew{Beats: Beats{}.Append(epochs[0], MaxJump)}); len(out.Results[0].Beats) != 1 {
			rt.Fatal("the entry after an unheard one has no results")
		}
	})
}

// twoBenches returns two replicas with the same three leases, and their epochs.
func twoBenches(t *testing.T) (one, other *testbed.Bench, epochs []uint64) {
	t.Helper()
	one, other = testbed.NewBench(t), testbed.NewBench(t)
	for _, id := range []string{"a", "b", "c"} {
		epochs = append(epochs, one.Grant(id))
		other.Grant(id)
	}
	return one, other, epochs
}

func drawNS(rt *rapid.T) string { return rapid.SampledFrom([]string{"", "ns", "other"}).Draw(rt, "ns") }

func drawBeats(rt *rapid.T, epochs []uint64) (beats Beats) {
	for range rapid.IntRange(0, 5).Draw(rt, "beats") {
		epoch := rapid.SampledFrom(append([]uint64{0, 99}, epochs...)).Draw(rt, "epoch")
		beats = beats.Append(epoch, rapid.Uint64Range(0, 20).Draw(rt, "seq"))
	}
	return beats
}

// allocations fails the test if f allocates more than a limit after its first runs.
func allocations(t *testing.T, what string, most float64, f func()) {
	t.Helper()
	if got := testing.AllocsPerRun(100, f); got > most {
		t.Errorf("%s allocates %v times, want at most %v", what, got, most)
	}
}

// TestHotPathsDoNotAllocate: the allocations of an entry do not grow with the number of
// its heartbeats.
func TestHotPathsDoNotAllocate(t *testing.T) {
	l := testbed.NewPopulated(t, 10_000)
	for _, n := range []int{1, 16, 1000, 8000} {
		beats := make(Beats, 0, n*BeatSize)
		renew := &Renew{}
		e := &Entry{Proposer: "n1", Commands: []Command{renew}}
		// The results of the entry, and those of its beats.
		allocations(t, "an entry of renewals", 2, func() {
			renew.Beats = appendBeats(l, beats[:0], n)
			l.Apply(Position{Index: l.Index() + 1, Term: 1}, e, 0)
		})
		data := e.Append(nil)
		allocations(t, "encoding an entry", 0, func() { data = e.Append(data[:0]) })
		// The list of commands, the command, and the name of the proposer.
		allocations(t, "decoding an entry", 3, func() { _, _ = DecodeEntry(data) })
		results := []Result{{Beats: make([]BeatResult, n)}}
		packed := AppendResults(nil, results)
		allocations(t, "encoding results", 0, func() { packed = AppendResults(packed[:0], results) })
	}
	allocations(t, "finding the holder of an epoch", 0, func() { l.Leases().Holder(l.Epochs[0]) })
	mono := time.Duration(0)
	allocations(t, "a tick", 0, func() {
		mono += expiry.TickEvery
		l.Expiry().Tick(mono)
	})
}
