//go:build linux

package main

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestPagesOfMailAreJudged(t *testing.T) {
	f := newFleetWithoutNode(t)
	for _, c := range []struct {
		name string
		page wire.MessagesPage
		want []kind
	}{
		{"new", wire.MessagesPage{Messages: []wire.Message{{ID: "a", Offset: 5}, {ID: "b", Offset: 6}}}, nil},
		{"acknowledged before", wire.MessagesPage{Messages: []wire.Message{{ID: "a", Offset: 4}}}, []kind{lost}},
		{"mixed up", wire.MessagesPage{Messages: []wire.Message{{ID: "a", Offset: 6}, {ID: "b", Offset: 5}}}, []kind{gap}},
		{"dropped", wire.MessagesPage{Gap: &wire.Gap{From: 1, To: 2}}, []kind{lost}},
	} {
		b := newMailbox(f, 0)
		b.ackedUpTo = 4
		b.checkPage(c.page)
		checkFindings(t, f, c.name, c.want...)
	}
}

func TestUnreadMailIsJudged(t *testing.T) {
	f := newFleetWithoutNode(t)
	b := newMailbox(f, 0)
	long := time.Now().Add(-time.Hour)
	b.ackedUpTo, b.read["a"] = 4, true
	b.sent = []sentMessage{{"a", 3, long}, {"b", 4, long}, {"c", 5, long}, {"d", 4, time.Now()}}
	b.checkUnread(time.Now().Add(-time.Minute))
	checkFindings(t, f, "b was acknowledged and never read", lost)
	if len(b.sent) != 2 || len(b.read) != 0 {
		t.Errorf("left %v, seen %v", b.sent, b.read)
	}
}

func TestLedgerCountsWrites(t *testing.T) {
	l := newLedger()
	l.countAnswer(&answer{status: 200, got: time.Now().Add(time.Minute)}, true)
	l.countAnswer(&answer{status: 503}, true)
	l.countAnswer(&answer{status: 200}, false)
	l.addFinding(early, "one")
	got := l.takeTally()
	if got.asked != 3 || got.acked != 1 || got.outage < 59*time.Second || got.countKinds(early, lost) != 1 || got.countKinds(gap) != 0 {
		t.Errorf("%+v", got)
	}
	for range 2 * maxFindings {
		l.addFinding(gap, "more")
	}
	if got := l.takeTally(); got.asked != 0 || len(got.findings) != maxFindings-1 || len(l.findings) != maxFindings {
		t.Errorf("%d asked, %d findings of %d", got.asked, len(got.findings), len(l.findings))
	}
}
