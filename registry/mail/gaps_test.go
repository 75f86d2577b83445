package mail

import (
	"fmt"
	"testing"

	"github.com/rollcall/rollcall/registry/core"
)

// emptyRegistry has no leases and no quotas.
type emptyRegistry struct{ Leases }

func (emptyRegistry) Find(string, string) (uint32, bool) { return 0, false }
func (emptyRegistry) AdmitsNamespace(string) bool        { return true }
func (emptyRegistry) MailQuota() uint64                  { return 0 }
func (emptyRegistry) OwnerMailLimit() uint64             { return NoOwnerLimit }

// Two mailboxes whose identities have the same hash share one remembered gap. It is removed
// completely, and the digest stays right.
func TestMailboxesWithTheSameHashShareOneGap(t *testing.T) {
	shared := &core.State{Rules: 1}
	s := New(shared, emptyRegistry{}, emptyRegistry{})
	s.SetLimits(Limits{Idle: 1, TombstoneMS: 60_000})
	send := func(id string) {
		if r := s.Send(&Post{NS: "ns", TTL: 1000}, id); r.Code != core.OK {
			t.Fatalf("send to %s: code %d", id, r.Code)
		}
	}

	send("m")
	send("n")
	m, n := s.mailbox("ns", "m"), s.mailbox("ns", "n")
	s.changeMailbox(n, func(n *mailbox) { n.name = m.name })

	merged := false
	for i := range 3 * gapsPerIdle {
		shared.ClusterMS += 100_000
		s.EndEntry(0)
		if s.mailbox("ns", "n") == nil && s.gaps.find(m.name).revision == n.revision {
			merged = true
		}
		send(fmt.Sprint("other", i))
	}

	if err := Audit(s); err != nil || shared.Sum != s.Digest() {
		t.Errorf("digest %x, a recount gives %x; audit: %v", shared.Sum, s.Digest(), err)
	}
	if count := s.gaps.oldest.Len(); !merged || count > gapsPerIdle {
		t.Errorf("%d gaps are remembered, want at most %d; two were merged: %t", count, gapsPerIdle, merged)
	}
}
