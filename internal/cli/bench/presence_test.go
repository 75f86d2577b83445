package bench

import (
	"io"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/loadgen"
)

func TestBenchPresenceTable(t *testing.T) {
	result := &loadgen.PresenceResult{
		People: 15_000, Rooms: 3, RoomSize: 20, Follows: 300, WithinMS: 250, Setup: 41.2, Endpoints: []string{"a", "b"},
		Churn: loadgen.Churn{
			Rate: 30, Holds: true, Seconds: 61, Changes: 1_800, RoomEvents: 102_600, Arrival: someLatency, Usage: someUsage, CPUPerEvent: new(25.0),
			Hearing: loadgen.Hearing{FollowerEvents: 540_000, Latency: someLatency},
		},
		QuietCPU: new(40.0), PerPerson: loadgen.Footprint{Stacks: new(8_200.0), Resident: new(45_000.0)},
		Steps: []loadgen.Churn{{Rate: 60, Skipped: 4, Broken: 1}}, HighestRate: new(30.0), PeopleLeft: 1_000,
	}
	clitest.CheckText(t, func(w io.Writer) error { return printResult(w, false, result, printPresence) }, `
15,000 people on 2 endpoints, each in 3 rooms of 20 and following 300; connected in 41.2 s
1,800 arrivals and departures in 61.0 s; followers got 540,000 events, rooms 102,600

LATENCY           P50      P90      P99      P99.9    P99.99  MAX
a follower hears  1.00 ms  1.50 ms  2.00 ms  30.0 ms  300 ms  400 ms
a whole arrival   1.00 ms  1.50 ms  2.00 ms  30.0 ms  300 ms  400 ms

NODE         CPU     A REQUEST  RESIDENT  GREW BY  HEAP     RAFT ENTRIES
http://a     50.0 %  12.35 µs   60.0 MB   -1.0 MB  20.0 MB  100/s
all nodes    -       -          -         -        -        -
this driver  25.0 %  6.00 µs    -         -        -        -
the usage of http://b is not known: no �[31mmetrics

COST ON THE NODES                MEASURED
live heap per person             -
stacks per person                8.2 KB
resident memory per person       45.0 KB
CPU while nobody comes or goes   40.0 %
further CPU per delivered event  25.0 µs

events missed 0, repeated or out of order 0, without a cause 0; false expiries 0; sessions broken 0

CHANGES/S  P50      P99      ARRIVAL P99  CPU PER EVENT  SKIPPED  BROKEN  HOLDS
30         1.00 ms  2.00 ms  2.00 ms      25.0 µs        0        0       yes
60         0.00 ms  0.00 ms  0.00 ms      -              4        1       no

the highest rate that holds is 30 changes per second (p99 within 250 ms)
up to 1,000 people are still online until their TTL has passed
`)
}
