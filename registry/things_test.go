package registry

import (
	"slices"
	"testing"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/presence"
)

func (b *bench) wantOwners(devices, people []string) {
	b.t.Helper()
	for isDevice, want := range map[bool][]string{true: devices, false: people} {
		got := b.r.Presence().OwnersOfKind(presence.OwnerQuery{NS: "ns", Online: true, Offline: true, Limit: 10}, isDevice)
		if online, offline := b.r.Presence().CountOwners("ns", isDevice); !slices.Equal(got, want) || online+offline != len(want) {
			b.t.Errorf("devices=%t: got %v, counted as %d and %d; want %v", isDevice, got, online, offline, want)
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
		b := newBenchAt(t, &SetRules{Level: c.level})
		for id, owner := range map[string]string{"valve": "valve", "tab": "ann"} {
			b.entry(&Leave{NS: "ns", ID: id, Epoch: b.mustGrant(deviceGrant(id, owner)).Epoch})
		}
		b.passDays(c.days)
		b.wantOwners(valve, ann)

		b.reload()
		b.wantOwners(c.devices, c.people)
	}
}

func TestDeviceThatReturnsUnderAnotherIDIsAPerson(t *testing.T) {
	for _, leavesAgain := range []bool{false, true} {
		b := newBenchAt(t, &SetRules{Level: core.LatestRules})
		own, tab := b.mustGrant(deviceGrant("valve", "valve")), b.mustGrant(deviceGrant("tab", "valve"))
		b.wantOwners([]string{"valve"}, nil)

		b.entry(&Leave{NS: "ns", ID: "valve", Epoch: own.Epoch})
		if leavesAgain {
			b.entry(&Leave{NS: "ns", ID: "tab", Epoch: tab.Epoch})
		}
		b.wantOwners(nil, []string{"valve"})

		b.reload()
		b.wantOwners(nil, []string{"valve"})
	}
}
