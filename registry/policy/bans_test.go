package policy_test

import (
	"fmt"
	"testing"

	"github.com/rollcall/rollcall/internal/protocol/ticketid"
	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/policy"
)

func TestBanEvictsOnlyTheLeasesOfTicketsThatItCovers(t *testing.T) {
	b, p := testbed.NewPeopleBench(t), ticketid.Prefix("ann")
	tab := b.MustGrant(testbed.DeviceOf("ann", p+"tab"))
	b.Entry(testbed.ChildOf(tab, p+"a", "a"), testbed.ChildOf(tab, p+"b", "b"), testbed.DeviceOf("ann", "behind-a-gateway"))
	b.WantEvents("evicted "+p+"a", testbed.BanOf("ann", "a", 0))
	b.WantEvents("evicted "+p+"tab, evicted "+p+"b", testbed.BanOf("ann", "", 0))
	b.MustGrant(testbed.DeviceOf("ann", p+"tab"))
	b.WantEvents("", testbed.BanOf("ann", "", 0)) // a retry
}

func TestBansAreLimitedAndForgotten(t *testing.T) {
	b := testbed.NewPeopleBench(t)
	for i := range policy.MaxOwnerBans {
		b.Entry(testbed.BanOf("ann", fmt.Sprint(i), 0))
	}
	got := b.Entry(testbed.BanOf("ann", "more", 0), testbed.BanOf("ann", "0", 0), testbed.BanOf("ann", "", b.R.LastWall()+10*policy.KeepKickMS)).Results
	if got[0].Code != core.OverQuota || got[1].Code != core.OK || got[2].Code != core.OK {
		t.Errorf("at the limit: %+v", got)
	}
	CoreOf(b.R.State).ClusterMS += policy.KeepKickMS
	for b.R.Policy().HasOverdueBans(b.ClusterMS()) {
		b.Entry()
	}
	b.Check()
	b.Reload()
	if left := b.R.Policy().BansOf("ns", "ann"); len(left) != 1 || left[0].Room != "" {
		t.Errorf("after an hour: %v", left)
	}
}

func TestRestoreLiftsNoBan(t *testing.T) {
	backup, cluster := testbed.NewPeopleBench(t), testbed.NewPeopleBench(t)
	backup.Entry(testbed.BanOf("ann", "", 1), testbed.BanOf("bob", "", 2))
	cluster.Entry(testbed.BanOf("bob", "", 3), testbed.BanOf("eve", "", 4))
	backup.R.Restart(Restoration{At: backup.At, Policy: cluster.R.Policy().Snapshot()})
	backup.Check()
	var got []int64
	for b := range backup.R.Policy().BansFrom(policy.BanKey{}) {
		got = append(got, b.Until)
	}
	if fmt.Sprint(got) != "[1 3 4]" {
		t.Errorf("the bans last until %v", got)
	}
}
