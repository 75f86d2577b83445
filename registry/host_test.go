package registry

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/registry/core"
)

func TestReplacedMetaKeepsTheHost(t *testing.T) {
	host, otherHost := Pair{hostname.MetaKey, "db1"}, Pair{hostname.MetaKey, "db2"}
	rack, zone := Pair{"rack", "1"}, Pair{"zone", "a"}
	removal := &MetaMerge{Remove: []string{hostname.MetaKey}}

	var full []Pair
	for i := range MaxMetaPairs {
		full = append(full, Pair{fmt.Sprintf("k%02d", i), "v"})
	}

	for _, tc := range []struct {
		name  string
		level uint32
		patch Patch
		want  []Pair
	}{
		{"replaced", core.KeptHostRules, Patch{Meta: &[]Pair{rack, zone}}, []Pair{rack, host, zone}},
		{"emptied", core.KeptHostRules, Patch{Meta: &[]Pair{}}, []Pair{host}},
		{"named", core.KeptHostRules, Patch{Meta: &[]Pair{otherHost}}, []Pair{otherHost}},
		{"removed", core.KeptHostRules, Patch{Merge: removal}, []Pair{zone}},
		{"replaced and removed", core.KeptHostRules, Patch{Meta: &[]Pair{rack}, Merge: removal}, []Pair{rack}},
		{"last free place", core.KeptHostRules, Patch{Meta: new(full[1:])}, slices.Concat(full[1:], []Pair{host})},
		{"full", core.KeptHostRules, Patch{Meta: &full}, full},
		{"earlier level", core.KeptHostRules - 1, Patch{Meta: &[]Pair{rack}}, []Pair{rack}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			b := newBenchAt(t, &SetRules{Level: tc.level})
			l := b.entry(&Grant{NS: "ns", ID: "w", TTL: 5000, Spec: Spec{Meta: []Pair{host, zone}}}).Results[0].Lease

			tc.patch.NS, tc.patch.ID, tc.patch.Epoch = l.NS, l.ID, l.Epoch
			got := b.entry(&tc.patch).Results[0].Lease.Spec.Meta

			if !slices.Equal(got, tc.want) {
				t.Errorf("meta: got %v, want %v", got, tc.want)
			}
		})
	}
}

func TestKeepingTheHostIsNoChange(t *testing.T) {
	meta := []Pair{{hostname.MetaKey, "db1"}, {"zone", "a"}}
	b := newBenchAt(t, &SetRules{Level: core.KeptHostRules})
	l := b.entry(&Grant{NS: "ns", ID: "w", TTL: 5000, Spec: Spec{Meta: meta}}).Results[0].Lease

	b.entry(&Patch{NS: l.NS, ID: l.ID, Epoch: l.Epoch, Meta: new(meta[1:])})

	if got := b.r.Revision(); got != l.Revision {
		t.Errorf("revision: got %d, want %d", got, l.Revision)
	}
}
