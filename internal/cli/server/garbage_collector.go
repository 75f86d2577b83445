package server

import (
	"context"
	"math"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// By default Go's garbage collector runs when the heap has doubled since the last
// collection. For a large heap that wastes memory. A node's leases lie in slabs
// that the collector need not scan, so it can run earlier, unless it would then
// run all the time. Small heaps get no more room than by default: a heap that no
// longer fits the processor's cache costs more than the collections that it saves.
const (
	heapRoomShare      = 0.35        // how much the heap may grow, as a share of the live heap …
	minHeapRoom        = 32 << 20    // … but at least by this many bytes …
	maxGCPercent       = 100         // … and at most by this many percent of the live heap
	maxGCShare         = 0.05        // of the time of all processors: if the collector takes more, the heap may grow more
	gcShareDecay       = 0.6         // how much of the collector's last share counts a second later: it may not have run since
	gcTuneInterval     = time.Second // between two looks at the heap
	minGCPercentChange = 10          // in percent of the present value; a smaller change is not made
)

// A node that allocates little, such as one that holds idle sessions, collects so seldom that
// collecting twice as often costs next to nothing.
const (
	calmHeapRoom   = 16 << 20 // replaces minHeapRoom …
	calmAllocation = 4 << 20  // … after at most so many bytes were allocated between two looks …
	calmLooks      = 5        // … so many times in a row
)

// tuneGarbageCollector adapts GOGC to the size of the live heap and to the load
// of the collector until ctx is done. If GOGC is set in the environment it does
// nothing, because the operator has decided. The setting holds for the whole
// process, so only a process that runs a node calls this.
func tuneGarbageCollector(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	set, gcShare, calm, before := 100, 0.0, 0, readGCSample()
	for {
		now := readGCSample()
		gcShare = max(now.gcShareSince(before), gcShare*gcShareDecay)
		if calm++; now.allocatedBytes-before.allocatedBytes > calmAllocation {
			calm = 0
		}
		if want := gcPercent(now.liveBytes, set, gcShare, calm >= calmLooks); differsEnough(set, want) {
			debug.SetGCPercent(want)
			if want < set {
				debug.FreeOSMemory() // by itself the runtime returns memory to the system only within minutes
				now = readGCSample() // leaves out the collection that FreeOSMemory has just forced
			}
			set = want
		}
		before = now
		if !backoff.AwaitTick(ctx, gcTuneInterval) {
			return
		}
	}
}

// gcSample holds figures of the last garbage collection: the live heap that it
// left, and the processor time used until then, in seconds. allocatedBytes is current.
type gcSample struct {
	liveBytes, allocatedBytes uint64
	gcSeconds, allSeconds     float64
}

func readGCSample() gcSample {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/gc/heap/allocs:bytes"},
		{Name: "/cpu/classes/gc/total:cpu-seconds"},
		{Name: "/cpu/classes/total:cpu-seconds"},
	}
	metrics.Read(samples)
	return gcSample{samples[0].Value.Uint64(), samples[1].Value.Uint64(), samples[2].Value.Float64(), samples[3].Value.Float64()}
}

// gcShareSince returns the collector's share of all processor time since an
// earlier sample, or 0 if it has not run since.
func (l gcSample) gcShareSince(before gcSample) float64 {
	if l.allSeconds <= before.allSeconds {
		return 0
	}
	return (l.gcSeconds - before.gcSeconds) / (l.allSeconds - before.allSeconds)
}

// gcPercent returns the GOGC value for a live heap of liveBytes, if the collector
// has taken gcShare of the processor time with the present value set. It grows by
// at most a half at a time, because the effect shows only after the next collection.
func gcPercent(liveBytes uint64, set int, gcShare float64, calm bool) int {
	least := float64(minHeapRoom)
	if calm {
		least = calmHeapRoom
	}
	room := max(least, heapRoomShare*float64(liveBytes))
	want := 100 * room / float64(max(liveBytes, 1))
	switch {
	case gcShare > maxGCShare:
		want = max(want, 1.5*float64(set))
	case gcShare > maxGCShare/2:
		want = max(want, float64(set))
	}
	return int(math.Round(min(want, maxGCPercent)))
}

func differsEnough(set, want int) bool {
	return 100*max(set-want, want-set) > minGCPercentChange*set
}
