package policy_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/record"
)

// maxNamespaceTicketKeys is how many keys a namespace keeps. It is part of the rules.
const maxNamespaceTicketKeys = 32

// churnKeys adds and revokes keys until the namespace has forgotten its earlier revoked ones.
func churnKeys(b *testbed.Bench, ns string) {
	for i := range maxNamespaceTicketKeys {
		b.WantCode(core.OK, testbed.AddKey(ns, fmt.Sprint(i)), &RevokeTicketKey{NS: ns, ID: fmt.Sprint(i)})
	}
}

func TestTicketKeysAreBounded(t *testing.T) {
	b := testbed.NewKeyBench(t)
	b.WantCode(core.OK, testbed.AddKey("ns", "a"))
	churnKeys(b, "ns")
	if _, kept := b.R.Policy().TicketKey("ns", "a"); !kept || len(b.R.Policy().TicketKeys("ns")) != maxNamespaceTicketKeys {
		t.Errorf("the keys are %v", b.R.Policy().TicketKeys("ns"))
	}
	for i := range policy.MaxTicketKeys - 1 { // the last ones replace the revoked keys
		b.WantCode(core.OK, testbed.AddKey(fmt.Sprint("ns", i/policy.MaxActiveTicketKeys), fmt.Sprint(i)))
	}
	b.WantCode(core.TooManyTokens, testbed.AddKey("ns", "b"))
}

func TestRestoreBringsBackNoRevokedTicketKey(t *testing.T) {
	b := testbed.NewKeyBench(t)
	b.WantCode(core.OK, testbed.AddKey("ns", "forgotten"), testbed.AddKey("x", "revoked"), testbed.AddKey("x", "valid"))
	backup := b.Saved()
	b.WantCode(core.OK, &RevokeTicketKey{NS: "ns", ID: "forgotten"}, &RevokeTicketKey{NS: "x", ID: "revoked"}, testbed.AddKey("x", "young"))
	churnKeys(b, "ns")
	want := fmt.Sprint(b.R.Policy().AllTicketKeys())
	for range 2 {
		b.Restart(backup, Restoration{Policy: b.R.Policy().Snapshot()})
		if got := fmt.Sprint(b.R.Policy().AllTicketKeys()); got != want || strings.Contains(got, "forgotten") {
			t.Fatalf("the keys are %s, want %s", got, want)
		}
	}
}

func TestNewClusterGetsTheTicketKeysOfABackup(t *testing.T) {
	lost, b := testbed.NewKeyBench(t), testbed.NewKeyBench(t)
	lost.WantCode(core.OK, testbed.AddKey("ns", "a"), testbed.AddKey("ns", "b"), &RevokeTicketKey{NS: "ns", ID: "b"})
	b.PassDays(1)
	b.WantCode(core.OK, testbed.AddKey("ns", "b"), testbed.AddKey("ns", "own"))
	b.Restart(lost.Saved(), Restoration{Policy: b.R.Policy().Snapshot()})
	active := slices.DeleteFunc(b.R.Policy().AllTicketKeys(), func(k policy.TicketKey) bool { return k.RevokedAt != 0 })
	if got, _ := b.R.Policy().TicketKey("ns", "b"); got.RevokedAt == 0 || len(active) != 2 {
		t.Errorf("the keys are %v", b.R.Policy().TicketKeys("ns"))
	}
}

func TestLostTicketKeysAreNoticed(t *testing.T) {
	b := testbed.NewKeyBench(t)
	b.WantCode(core.OK, testbed.AddKey("ns", "a"))
	d := b.Saved()
	delete(d.Records, string(rune(record.KindMeta))+"ticketkeysns")
	if _, err := d.Load(); !errors.Is(err, record.ErrInconsistent) {
		t.Errorf("got %v", err)
	}
}
