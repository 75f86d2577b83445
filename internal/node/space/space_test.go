package space

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/advice"
	"github.com/rollcall/rollcall/internal/memory"
	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/mail"
)

const mib = 1 << 20

func diskOf(capacity uint64) []voterBudget {
	node := nodeSpace{Server: "n1/1", budget: budget{Limit: capacity / 4 * 5, Capacity: capacity, SteadyCapacity: capacity, Size: 6 * capacity}}
	return node.budgets()
}

func listOf(bytes uint64) history.List {
	return history.List{Footprint: core.Footprint{Disk: bytes}, Count: int(bytes / 1024), Weight: bytes}
}

func TestRoomyMachineKeepsTheConfiguredLimits(t *testing.T) {
	s := &state{Usage: registry.Usage{Events: listOf(64 * mib), LastSeen: listOf(10 * mib)}}
	s.LastSeen.Count *= 8
	configured := registry.Retention{History: history.Limits{EventMax: 7}}

	if got := fitHistory(diskOf(4096*mib), s).retention(configured, configured, core.LatestRules); got != configured {
		t.Errorf("got %+v, want %+v", got, configured)
	}
}

func TestLongListsGiveWayBeforeShortOnes(t *testing.T) {
	s := &state{Usage: registry.Usage{Events: listOf(60 * mib), LastSeen: listOf(2 * mib)}}
	s.Ends[0] = listOf(90 * mib)

	if got := fairShare(s, onDisk, 30*mib); got != 14*mib {
		t.Errorf("got a share of %d bytes, want 14 MiB", got)
	}
}

func TestEndedIncidentsGiveWayLast(t *testing.T) {
	b := diskOf(160 * mib)[0] // with a floor of 10 MiB
	for _, tt := range []struct{ mail, history, incidents uint64 }{{0, 90, 110}, {80, 10, 30}, {90, 10, 20}, {150, 10, 10}} {
		l := load{mail: tt.mail * mib, history: 90 * mib, incidents: 30 * mib}
		if history, incidents := b.forHistory(l)/mib, b.forIncidents(l)/mib; history != tt.history || incidents != tt.incidents {
			t.Errorf("with %d MiB of mail: got %d MiB for history and %d for incidents, want %d and %d", tt.mail, history, incidents, tt.history, tt.incidents)
		}
	}
}

func TestTrimThatIsNotWrittenYetIsNoWaste(t *testing.T) {
	var meter wasteMeter
	start := time.Now()
	for i, step := range []struct{ estimate, written, used, want uint64 }{
		{100, 120, 120, 20},
		{50, 120, 200, 10},
		{50, 120, 200, 10},
		{50, 120, 200, 10},
		{50, 60, 60, 0},
		{50, 60, 60, 10},
	} {
		now := start.Add(time.Duration(i) * peakSpan)
		if got := meter.note(now, step.estimate, raftstore.StateSpace{Written: step.written, Used: step.used}); got != step.want {
			t.Errorf("step %d: got a waste of %d, want %d", i, got, step.want)
		}
	}
}

func TestTombstonesUseIdleMemory(t *testing.T) {
	b := budget{SteadyCapacity: 80 * mib}
	for l, want := range map[load]uint64{{side: onDisk}: 10, {side: inMemory, leases: 5 * mib}: 35, {side: inMemory, mail: 70 * mib}: 10} {
		if got := b.forTombstones(l) / mib; got != want {
			t.Errorf("under %+v: got %d MiB, want %d", l, got, want)
		}
	}
}

func TestShortageWarnsEarlyAndDoesNotFlap(t *testing.T) {
	const none = "none"
	var tracker Tracker
	for _, step := range []struct {
		mail uint64 // in MiB
		want string // Refuses
	}{{70, none}, {74, ""}, {72, ""}, {60, none}, {94, wire.RefusesMail}, {92, wire.RefusesMail}, {85, ""}, {92, ""}} {
		s := &state{Usage: registry.Usage{Mail: core.Footprint{Disk: step.mail * mib}, Events: listOf(20 * mib)}}
		tracker.updateShortages(diskOf(100*mib), s, mail.Totals{LimitBytes: 4096 * mib})

		got := none
		if list := tracker.Shortages(); len(list) > 0 {
			got = list[0].Refuses
		}
		if got != step.want {
			t.Errorf("with %d MiB of mail: got %q, want %q", step.mail, got, step.want)
		}
	}
}

func TestMailBytesIsAShortage(t *testing.T) {
	for used, want := range map[uint64]degree{70 * mib: ample, 90 * mib: warned, 100*mib - 60_000: refusesMail} {
		if got := degreeOfMail(used, 100*mib); got != want {
			t.Errorf("with %d bytes: got degree %d, want %d", used, got, want)
		}
	}
}

func TestOtherMemoryLowersTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, estimate = memory.Limit(1000 * mib), 100 * mib
		var heap Heap
		meter := memoryMeter{limit: limit, read: func() Heap { return heap }}
		collect := func(other uint64) *budget {
			heap = Heap{Cycle: heap.Cycle + 1, Live: estimate + other}
			meter.note(estimate)
			return meter.budget()
		}

		whole := *collect(20 * mib)
		if got := collect(400 * mib); whole.Limit != limit.ForState() || got.Limit != whole.Limit {
			t.Errorf("after one burst: got the limits %d and %d, want %d", whole.Limit, got.Limit, limit.ForState())
		}

		collect(400 * mib)
		if got := collect(400 * mib); got.Limit >= whole.Limit || got.SteadyCapacity != whole.Capacity {
			t.Errorf("under a lasting load: got %+v, want a lower limit and the same steady capacity as %+v", got, whole)
		}

		time.Sleep(11 * time.Minute)
		collect(400 * mib)
		time.Sleep(11 * time.Minute)
		b := voterBudget{collect(400 * mib), inMemory, &nodeSpace{}}
		if got := b.describe(load{leases: estimate}, ""); b.SteadyCapacity != b.Capacity || got.TakenBy != wire.TakenByOtherMemory {
			t.Errorf("later: got %+v and %+v, want a lower steady capacity because of other memory", b.budget, got)
		}
	})
}

func TestShortageNamesOtherFilesBesideTheState(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		other, mail uint64
		want        string
	}{
		{other: 60, mail: 14, want: "other files (60 MiB), followed by undelivered mail (14 MiB): delete other files from that disk, start the readers"},
		{other: 120, mail: 1, want: "other files (120 MiB): delete other files from that disk, or enlarge"},
		{other: 18, mail: 20, want: "undelivered mail (20 MiB): start the readers"},
		{other: 12, mail: 10, want: "undelivered mail (10 MiB): start the readers"},
	} {
		disk := voterBudget{&budget{Size: 128 * mib, Allowance: 2 * mib, Other: c.other * mib}, onDisk, &nodeSpace{Server: "n1/a"}}
		if got := advice.Shortage(disk.describe(load{mail: c.mail * mib}, wire.RefusesMail)); !strings.Contains(got, "the largest part is "+c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestTrimDoesNotLowerTheLimitsAgainBeforeItIsWritten(t *testing.T) {
	var meter wasteMeter
	disk := diskOf(22 * mib)
	disk[0].node.Used = 50 * mib
	disk[0].Waste = 15 * mib

	limitAt := func(estimate uint64) uint64 {
		s := &state{Usage: registry.Usage{Events: listOf(estimate)}, stored: 50 * mib}
		s.waste = meter.note(time.Now(), estimate, raftstore.StateSpace{Written: 50 * mib, Used: 51 * mib})
		return fitHistory(disk, s).eventBytes
	}

	first := limitAt(35 * mib)
	for _, estimate := range []uint64{25, 15, 11} {
		if got := limitAt(estimate * mib); got < first/100*95 {
			t.Errorf("with %d MiB left: got a limit of %d, want about the first one, %d", estimate, got, first)
		}
	}
}

func TestHistoryStopsNoGrantsOnADiskThatOtherFilesFill(t *testing.T) {
	l := load{leases: mib, history: 20 * mib, tombstones: 10 * mib}
	b := budget{Limit: 16 * mib, Capacity: 11 * mib, SteadyCapacity: 180 * mib}
	if !b.takesLeases(l) {
		t.Errorf("got %d essential bytes, want less than the limit of %d", b.essential(l), b.Limit)
	}

	// Ten minutes later.
	b.SteadyCapacity = 96 * mib
	b.HistoryCapacity = b.Capacity
	if got := b.forHistory(l); got > b.Capacity {
		t.Errorf("got %d bytes for the history, want at most the capacity of %d", got, b.Capacity)
	}
}
