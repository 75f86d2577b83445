package presence_test

import (
	"slices"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/presence"
)

func wantOwners(b *testbed.Bench, devices, people []string) {
	b.T.Helper()
	for isDevice, want := range map[bool][]string{true: devices, false: people} {
		got := b.R.Presence().OwnersOfKind(presence.OwnerQuery{NS: "ns", Online: true, Offline: true, Limit: 10}, isDevice)
		if online, offline := b.R.Presence().CountOwners("ns", isDevice); !slices.Equal(got, want) || online+offline != len(want) {
			b.T.Errorf("devices=%t: got %v, counted as %d and %d; want %v", isDevice, got, online, offline, want)
		}
	}
}

func TestDeviceStaysADeviceWhileItIsOffline(t *testing.T) {
	both, valve, ann := []string{"ann", "valve"}, []string{"valve"}, []string{"ann"}
	for _, c := range []struct {
		level           uint32
		days            int
		devices, people []string // after a restart
	}{
		{core.DeviceRules, 0, valve, ann},
		{core.DeviceRules, 3, valve, ann},
		{core.DeviceRules - 1, 0, valve, ann},
		{core.DeviceRules - 1, 3, nil, both}, // its end record is gone
	} {
		b := testbed.NewBenchAt(t, &SetRules{Level: c.level})
		for id, owner := range map[string]string{"valve": "valve", "tab": "ann"} {
			b.Entry(&Leave{NS: "ns", ID: id, Epoch: b.MustGrant(testbed.DeviceGrant(id, owner)).Epoch})
		}
		b.PassDays(c.days)
		wantOwners(b, valve, ann)

		b.Reload()
		wantOwners(b, c.devices, c.people)
	}
}

func TestDeviceThatReturnsUnderAnotherIDIsAPerson(t *testing.T) {
	for _, leavesAgain := range []bool{false, true} {
		b := testbed.NewBenchAt(t, &SetRules{Level: core.LatestRules})
		own, tab := b.MustGrant(testbed.DeviceGrant("valve", "valve")), b.MustGrant(testbed.DeviceGrant("tab", "valve"))
		wantOwners(b, []string{"valve"}, nil)

		b.Entry(&Leave{NS: "ns", ID: "valve", Epoch: own.Epoch})
		if leavesAgain {
			b.Entry(&Leave{NS: "ns", ID: "tab", Epoch: tab.Epoch})
		}
		wantOwners(b, nil, []string{"valve"})

		b.Reload()
		wantOwners(b, nil, []string{"valve"})
	}
}
