package registry

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/registry/core"
)

var skipsBegan = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)

func newSkipBench(t *testing.T) *bench {
	t.Helper()
	b := newBench(t)
	b.wall = skipsBegan.UnixMilli()
	b.entry(&SetRules{Level: core.SkipRules, FirstRevision: FirstRevision(b.wall)}, &Serve{Term: 1, ClusterID: "c"})
	return b
}

// startAt skips as a sole voter does that starts at that time.
func (b *bench) startAt(at time.Time) {
	b.t.Helper()
	before, index := b.r.Revision(), ShortIndex(b.r.Revision(), b.r.IndexOrigin())

	b.wall = at.UnixMilli() - 1000 // entry adds a second
	b.entry(&SkipRevisions{})

	if got := b.r.Revision(); got <= before || got >= 1<<53 {
		b.t.Fatalf("at %v: got revision %d, want one between %d and 2^53", at, got, before)
	}
	if got := ShortIndex(b.r.Revision(), b.r.IndexOrigin()); got <= index || got >= 1e14 {
		b.t.Fatalf("at %v: got the short index %d, want one between %d and 10^14", at, got, index)
	}
}

func TestSkipKeepsEventsLocksAndOffsets(t *testing.T) {
	b := newSkipBench(t)
	b.grant("a")
	offset := b.send(newSend(1)).Offset
	holder := b.contend(1, "x")
	b.contend(1, "y")
	before, origin := b.r.Revision(), b.r.Origin()

	at := skipsBegan.AddDate(3, 0, 0)
	b.startAt(at)
	b.reload()

	if got, want := b.contend(1, "z"), FirstRevision(at.UnixMilli())+1; got != want {
		t.Errorf("got epoch %d, want %d", got, want)
	}
	if got := b.send(newSend(2)).Offset; got != offset+1 {
		t.Errorf("got offset %d, want %d", got, offset+1)
	}
	if events, kept := b.r.History().EventsAfter(holder-1, 10); !kept || len(events) != 3 {
		t.Errorf("got %d events (kept: %v), want the three contenders", len(events), kept)
	}
	if b.r.Origin() != origin || b.r.WasRestored() {
		t.Errorf("got the origin %d (restored: %v), want %d", b.r.Origin(), b.r.WasRestored(), origin)
	}
	for revision, want := range map[uint64]bool{before: false, before + 1: true, b.r.IndexOrigin() - 1: true, b.r.IndexOrigin(): false} {
		if got := b.r.WasSkipped(revision); got != want {
			t.Errorf("revision %d: got skipped %v, want %v", revision, got, want)
		}
	}
	b.wantLock("x | y z |")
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
			for _, b := range []*bench{original, older} {
				b.grant("a")
				b.startAt(once)
				b.startAt(skipsBegan.Add(time.Hour))
				b.grant("b")
			}
			original.grant("c")
			original.startAt(skipsBegan.Add(2 * time.Hour))
			lost := original.grant("d")

			older.startAt(skipsBegan.Add(3 * time.Hour))
			if got := older.grant("d"); got <= lost {
				t.Errorf("got epoch %d, want more than %d", got, lost)
			}
		})
	}
}

func TestSkipsAloneLeaveAClusterUnchanged(t *testing.T) {
	b := newSkipBench(t)
	for day := range 2 * maxSkips {
		b.startAt(skipsBegan.AddDate(0, 0, day+1))
	}
	if got := len(b.r.skips.newest); !b.r.Unchanged() || got != maxSkips {
		t.Errorf("got unchanged %v and %d skips, want true and %d", b.r.Unchanged(), got, maxSkips)
	}

	b.grant("a")
	if b.r.Unchanged() {
		t.Error("got an unchanged cluster after a grant, want a changed one")
	}
}
