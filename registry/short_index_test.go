package registry_test

import (
	"testing"
	"time"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
)

func TestShortIndexesGrowAcrossJumps(t *testing.T) {
	var last uint64
	for year := 2026; year <= 2167; year++ {
		origin := FirstRevision(time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli())
		for _, revision := range []uint64{origin, origin + 1, origin + 15_000*365*24*3600} {
			index := ShortIndex(revision, origin)
			if index <= last || index >= 1e14 || ShortIndex(origin-1, origin) > index {
				t.Fatalf("%d: the index is %d after %d", year, index, last)
			}
			last = index
		}
	}
}

func TestTheIndexOriginIsReplicated(t *testing.T) {
	const began, restored = 1_800_000_000_000, 1_800_100_000_000
	for _, c := range []struct {
		name     string
		rules    uint32
		restores bool
		want     int64
	}{
		{"upgraded", 2, false, began},
		{"restored, then upgraded", 2, true, restored},
		{"restored", core.LatestRules, true, restored},
	} {
		r, d := NewReplica("n1"), &testbed.Disk{Records: make(map[string][]byte)}
		apply := func(wall int64, commands ...Command) {
			r.Apply(Position{Index: r.Index() + 1, Term: 1}, &Entry{Wall: wall, Commands: commands}, 0)
		}
		apply(began, &SetRules{Level: c.rules, FirstRevision: FirstRevision(began)}, &Grant{NS: "ns", ID: "a", TTL: 1000})
		if c.restores {
			r.Restart(Restoration{At: Position{Index: 5, Term: 1}, Revision: FirstRevision(restored), Wall: restored})
		}
		apply(restored, &SetRules{Level: core.LatestRules})
		d.Flush(r.State)
		loaded, err := d.Loaded()
		if err != nil {
			t.Fatal(err)
		}
		if want := FirstRevision(c.want); r.IndexOrigin() != want || loaded.IndexOrigin() != want || loaded.Digest() != r.Digest() {
			t.Errorf("%s: the origin is %d, and %d after a load, want %d", c.name, r.IndexOrigin(), loaded.IndexOrigin(), want)
		}
	}
}
