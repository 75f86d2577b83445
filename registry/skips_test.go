package registry_test

import (
	"testing"
	"time"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
)

var skipsBegan = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)

func newSkipBench(t *testing.T) *testbed.Bench {
	t.Helper()
	b := testbed.NewBench(t)
	b.Wall = skipsBegan.UnixMilli()
	b.Entry(&SetRules{Level: core.SkipRules, FirstRevision: FirstRevision(b.Wall)}, &Serve{Term: 1, ClusterID: "c"})
	return b
}

// startAt skips as a sole voter does that starts at that time.
func startAt(b *testbed.Bench, at time.Time) {
	b.T.Helper()
	before, index := b.R.Revision(), ShortIndex(b.R.Revision(), b.R.IndexOrigin())

	b.Wall = at.UnixMilli() - 1000 // entry adds a second
	b.Entry(&SkipRevisions{})

	if got := b.R.Revision(); got <= before || got >= 1<<53 {
		b.T.Fatalf("at %v: got revision %d, want one between %d and 2^53", at, got, before)
	}
	if got := ShortIndex(b.R.Revision(), b.R.IndexOrigin()); got <= index || got >= 1e14 {
		b.T.Fatalf("at %v: got the short index %d, want one between %d and 10^14", at, got, index)
	}
}

func TestSkipKeepsEventsLocksAndOffsets(t *testing.T) {
	b := newSkipBench(t)
	b.Grant("a")
	offset := b.Send(testbed.NewSend(1)).Offset
	holder := b.Contend(1, "x")
	b.Contend(1, "y")
	before, origin := b.R.Revision(), b.R.Origin()

	at := skipsBegan.AddDate(3, 0, 0)
	startAt(b, at)
	b.Reload()

	if got, want := b.Contend(1, "z"), FirstRevision(at.UnixMilli())+1; got != want {
		t.Errorf("got epoch %d, want %d", got, want)
	}
	if got := b.Send(testbed.NewSend(2)).Offset; got != offset+1 {
		t.Errorf("got offset %d, want %d", got, offset+1)
	}
	if events, kept := b.R.History().EventsAfter(holder-1, 10); !kept || len(events) != 3 {
		t.Errorf("got %d events (kept: %v), want the three contenders", len(events), kept)
	}
	if b.R.Origin() != origin || b.R.WasRestored() {
		t.Errorf("got the origin %d (restored: %v), want %d", b.R.Origin(), b.R.WasRestored(), origin)
	}
	for revision, want := range map[uint64]bool{before: false, before + 1: true, b.R.IndexOrigin() - 1: true, b.R.IndexOrigin(): false} {
		if got := b.R.WasSkipped(revision); got != want {
			t.Errorf("revision %d: got skipped %v, want %v", revision, got, want)
		}
	}
	b.WantLock("x | y z |")
}

// Two benches that get the same entries are a directory and its copy.
func TestAnOlderCopyRepeatsNoEpochWhateverTheClockWas(t *testing.T) {
	for name, once := range map[string]time.Time{
		"right":       skipsBegan.Add(time.Minute),
		"behind":      time.Unix(60, 0),
		"ahead":       skipsBegan.AddDate(50, 0, 0),
		"beyond 2^53": skipsBegan.AddDate(200, 0, 0),
	} {
		t.Run(name, func(t *testing.T) {
			original, older := newSkipBench(t), newSkipBench(t)
			for _, b := range []*testbed.Bench{original, older} {
				b.Grant("a")
				startAt(b, once)
				startAt(b, skipsBegan.Add(time.Hour))
				b.Grant("b")
			}
			original.Grant("c")
			startAt(original, skipsBegan.Add(2*time.Hour))
			lost := original.Grant("d")

			startAt(older, skipsBegan.Add(3*time.Hour))
			if got := older.Grant("d"); got <= lost {
				t.Errorf("got epoch %d, want more than %d", got, lost)
			}
		})
	}
}

func TestSkipsAloneLeaveAClusterUnchanged(t *testing.T) {
	b := newSkipBench(t)
	for day := range 2 * MaxSkips {
		startAt(b, skipsBegan.AddDate(0, 0, day+1))
	}
	if got := b.R.CountSkips(); !b.R.Unchanged() || got != MaxSkips {
		t.Errorf("got unchanged %v and %d skips, want true and %d", b.R.Unchanged(), got, MaxSkips)
	}

	b.Grant("a")
	if b.R.Unchanged() {
		t.Error("got an unchanged cluster after a grant, want a changed one")
	}
}
