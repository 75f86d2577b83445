package registry

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/record"
)

// maxNamespaceTicketKeys is how many keys a namespace keeps. It is part of the rules.
const maxNamespaceTicketKeys = 32

func newKeyBench(t testing.TB) *bench {
	b := newBench(t)
	b.entry(&SetRules{Level: core.TicketRules})
	return b
}

func addKey(ns, id string) *AddTicketKey {
	return &AddTicketKey{policy.TicketKey{ID: id, NS: ns, Algorithm: "EdDSA", Public: "der"}}
}

// wantKeys compares the ids of all keys, with a minus before the revoked ones.
func (b *bench) wantKeys(want string) {
	b.t.Helper()
	var ids []string
	for _, k := range b.r.Policy().AllTicketKeys() {
		if k.RevokedAt != 0 {
			k.ID = "-" + k.ID
		}
		ids = append(ids, k.ID)
	}
	if got := strings.Join(ids, " "); got != want {
		b.t.Fatalf("the keys are %q, want %q", got, want)
	}
	if loaded, err := b.saved().load(); err != nil || loaded.Digest() != b.r.Digest() {
		b.t.Fatalf("the image has another digest: %v", err)
	}
}

// churnKeys adds and revokes keys until the namespace has forgotten its earlier revoked ones.
func (b *bench) churnKeys(ns string) {
	for i := range maxNamespaceTicketKeys {
		b.wantCode(core.OK, addKey(ns, fmt.Sprint(i)), &RevokeTicketKey{ns, fmt.Sprint(i)})
	}
}

func TestRevokedTicketKeyStaysRevoked(t *testing.T) {
	b := newKeyBench(t)
	b.wantCode(core.OK, addKey("ns", "a"), addKey("ns", "b"), addKey("ns", "c"), addKey("ns", "d"), addKey("other", "e"))
	b.wantCode(core.Duplicate, addKey("ns", "a"))
	b.wantCode(core.TooManyTokens, addKey("ns", "f"))
	b.wantCode(core.NotFound, &RevokeTicketKey{"other", "a"})
	valid := b.r.core.Sum
	b.wantCode(core.OK, &RevokeTicketKey{"ns", "a"}, &RevokeTicketKey{"other", "e"})
	if b.r.core.Sum == valid || !b.r.Unchanged() || b.r.isAdHoc("ns") || !b.r.isAdHoc("other") {
		t.Errorf("digest %x, %d bound namespaces", b.r.core.Sum, b.r.Policy().BoundNamespaces())
	}
	b.wantCode(core.Duplicate, &RevokeTicketKey{"ns", "a"})
	b.wantCode(core.Ended, addKey("ns", "a"))
	b.wantCode(core.OK, addKey("ns", "f"))
	b.wantKeys("-a b c d -e f")
}

func TestTicketKeysAreBounded(t *testing.T) {
	b := newKeyBench(t)
	b.wantCode(core.OK, addKey("ns", "a"))
	b.churnKeys("ns")
	if _, kept := b.r.Policy().TicketKey("ns", "a"); !kept || len(b.r.Policy().TicketKeys("ns")) != maxNamespaceTicketKeys {
		t.Errorf("the keys are %v", b.r.Policy().TicketKeys("ns"))
	}
	for i := range policy.MaxTicketKeys - 1 { // the last ones replace the revoked keys
		b.wantCode(core.OK, addKey(fmt.Sprint("ns", i/policy.MaxActiveTicketKeys), fmt.Sprint(i)))
	}
	b.wantCode(core.TooManyTokens, addKey("ns", "b"))
}

func TestRestoreBringsBackNoRevokedTicketKey(t *testing.T) {
	b := newKeyBench(t)
	b.wantCode(core.OK, addKey("ns", "forgotten"), addKey("x", "revoked"), addKey("x", "valid"))
	backup := b.saved()
	b.wantCode(core.OK, &RevokeTicketKey{"ns", "forgotten"}, &RevokeTicketKey{"x", "revoked"}, addKey("x", "young"))
	b.churnKeys("ns")
	want := fmt.Sprint(b.r.Policy().AllTicketKeys())
	for range 2 {
		b.restart(backup, Restoration{Policy: b.r.Policy().Snapshot()})
		if got := fmt.Sprint(b.r.Policy().AllTicketKeys()); got != want || strings.Contains(got, "forgotten") {
			t.Fatalf("the keys are %s, want %s", got, want)
		}
	}
}

func TestNewClusterGetsTheTicketKeysOfABackup(t *testing.T) {
	lost, b := newKeyBench(t), newKeyBench(t)
	lost.wantCode(core.OK, addKey("ns", "a"), addKey("ns", "b"), &RevokeTicketKey{"ns", "b"})
	b.passDays(1)
	b.wantCode(core.OK, addKey("ns", "b"), addKey("ns", "own"))
	b.restart(lost.saved(), Restoration{Policy: b.r.Policy().Snapshot()})
	active := slices.DeleteFunc(b.r.Policy().AllTicketKeys(), func(k policy.TicketKey) bool { return k.RevokedAt != 0 })
	if got, _ := b.r.Policy().TicketKey("ns", "b"); got.RevokedAt == 0 || len(active) != 2 {
		t.Errorf("the keys are %v", b.r.Policy().TicketKeys("ns"))
	}
}

func TestLostTicketKeysAreNoticed(t *testing.T) {
	b := newKeyBench(t)
	b.wantCode(core.OK, addKey("ns", "a"))
	d := b.saved()
	delete(d.records, string(rune(record.KindMeta))+"ticketkeysns")
	if _, err := d.load(); !errors.Is(err, record.ErrInconsistent) {
		t.Errorf("got %v", err)
	}
}
