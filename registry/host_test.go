package registry_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rollcall/rollcall/internal/protocol/hostname"
	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
)

func TestReplacedMetaKeepsTheHost(t *testing.T) {
	host, otherHost := lease.Pair{Key: hostname.MetaKey, Value: "db1"}, lease.Pair{Key: hostname.MetaKey, Value: "db2"}
	rack, zone := lease.Pair{Key: "rack", Value: "1"}, lease.Pair{Key: "zone", Value: "a"}
	removal := &lease.MetaMerge{Remove: []string{hostname.MetaKey}}

	var full []lease.Pair
	for i := range lease.MaxMetaPairs {
		full = append(full, lease.Pair{Key: fmt.Sprintf("k%02d", i), Value: "v"})
	}

	for _, tc := range []struct {
		name  string
		level uint32
		patch Patch
		want  []lease.Pair
	}{
		{"replaced", core.KeptHostRules, Patch{Meta: &[]lease.Pair{rack, zone}}, []lease.Pair{rack, host, zone}},
		{"emptied", core.KeptHostRules, Patch{Meta: &[]lease.Pair{}}, []lease.Pair{host}},
		{"named", core.KeptHostRules, Patch{Meta: &[]lease.Pair{otherHost}}, []lease.Pair{otherHost}},
		{"removed", core.KeptHostRules, Patch{Merge: removal}, []lease.Pair{zone}},
		{"replaced and removed", core.KeptHostRules, Patch{Meta: &[]lease.Pair{rack}, Merge: removal}, []lease.Pair{rack}},
		{"last free place", core.KeptHostRules, Patch{Meta: new(full[1:])}, slices.Concat(full[1:], []lease.Pair{host})},
		{"full", core.KeptHostRules, Patch{Meta: &full}, full},
		{"earlier level", core.KeptHostRules - 1, Patch{Meta: &[]lease.Pair{rack}}, []lease.Pair{rack}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			b := testbed.NewBenchAt(t, &SetRules{Level: tc.level})
			l := b.Entry(&Grant{NS: "ns", ID: "w", TTL: 5000, Spec: lease.Spec{Meta: []lease.Pair{host, zone}}}).Results[0].Lease

			tc.patch.NS, tc.patch.ID, tc.patch.Epoch = l.NS, l.ID, l.Epoch
			got := b.Entry(&tc.patch).Results[0].Lease.Spec.Meta

			if !slices.Equal(got, tc.want) {
				t.Errorf("meta: got %v, want %v", got, tc.want)
			}
		})
	}
}

func TestKeepingTheHostIsNoChange(t *testing.T) {
	meta := []lease.Pair{{Key: hostname.MetaKey, Value: "db1"}, {Key: "zone", Value: "a"}}
	b := testbed.NewBenchAt(t, &SetRules{Level: core.KeptHostRules})
	l := b.Entry(&Grant{NS: "ns", ID: "w", TTL: 5000, Spec: lease.Spec{Meta: meta}}).Results[0].Lease

	b.Entry(&Patch{NS: l.NS, ID: l.ID, Epoch: l.Epoch, Meta: new(meta[1:])})

	if got := b.R.Revision(); got != l.Revision {
		t.Errorf("revision: got %d, want %d", got, l.Revision)
	}
}
