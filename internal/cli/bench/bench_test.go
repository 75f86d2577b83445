package bench

import (
	"io"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/loadgen"
)

var rollcall = clitest.Of(Commands)

var someLatency = loadgen.Latency{P50: 1, P90: 1.5, P99: 2, P999: 30, P9999: 300, Max: 400}

var someUsage = loadgen.Usage{
	Nodes: []loadgen.NodeUsage{
		{Endpoint: "http://a", Used: loadgen.Used{
			CPUPercent: new(50.04), CPUMicros: new(12.345), Resident: new(60e6), ResidentGrew: new(-1e6), Heap: new(20e6), RaftEntriesPerS: new(99.6),
		}},
		{Endpoint: "http://b", Error: "no \x1b[31mmetrics"},
	},
	Driver: loadgen.Used{CPUPercent: new(25.0), CPUMicros: new(6.0)},
}

func TestBenchWatchTable(t *testing.T) {
	result := &loadgen.WatchResult{
		Mode: "watch", Seconds: 10, Changes: 50, Events: 250_000, Broken: 3, StartedOver: 1, Errors: 2, Missed: 4,
		Write: someLatency, First: someLatency, Last: someLatency, Watchers: 5_000, Endpoints: []string{"a", "b"},
		ErrorCodes: map[string]int64{"no_leader": 2}, Interrupted: true, Usage: someUsage,
	}
	clitest.CheckText(t, func(w io.Writer) error { return printResult(w, false, result, printWatch) }, `
5000 watchers on 2 endpoints, 50 changes in 10.0 s, 250,000 events received

CHANGE         P50      P90      P99      P99.9    P99.99  MAX
acknowledged   1.00 ms  1.50 ms  2.00 ms  30.0 ms  300 ms  400 ms
first watcher  1.00 ms  1.50 ms  2.00 ms  30.0 ms  300 ms  400 ms
last watcher   1.00 ms  1.50 ms  2.00 ms  30.0 ms  300 ms  400 ms

NODE         CPU     A REQUEST  RESIDENT  GREW BY  HEAP     RAFT ENTRIES
http://a     50.0 %  12.35 µs   60.0 MB   -1.0 MB  20.0 MB  100/s
all nodes    -       -          -         -        -        -
this driver  25.0 %  6.00 µs    -         -        -        -
the usage of http://b is not known: no �[31mmetrics

events missed 4, repeated or out of order 0; streams interrupted 3, of which began again with who is alive 1
errors with code no_leader: 2
the run was ended early
`)
}

func TestBenchMailTable(t *testing.T) {
	result := &loadgen.MailResult{
		Mode: "mail", Seconds: 10, Sent: 10_000, SentPerS: 2_000.5, Delivered: 9_999, DeliveredPerS: 5_000, Acked: 9_999, Unsettled: 1,
		SendMS: someLatency, ReadMS: someLatency, AckMS: someLatency, DeliveryMS: someLatency,
		Usage: someUsage, Findings: loadgen.Findings{Lost: 1}, Senders: 16, Mailboxes: 64, BodyBytes: 256, Endpoints: []string{"a"},
	}
	clitest.CheckText(t, func(w io.Writer) error { return printResult(w, false, result, printMail) }, `
10,000 messages of 256 bytes sent by 16 senders and read afterwards from 64 mailboxes, on 1 endpoints, in 10.0 s

MAIL          MESSAGES  PER SECOND
sent          10,000    2,000
delivered     9,999     5,000
acknowledged  9,999     -

LATENCY       P50      P90      P99      P99.9    P99.99  MAX
sent          1.00 ms  1.50 ms  2.00 ms  30.0 ms  300 ms  400 ms
pages read    1.00 ms  1.50 ms  2.00 ms  30.0 ms  300 ms  400 ms
acknowledged  1.00 ms  1.50 ms  2.00 ms  30.0 ms  300 ms  400 ms

NODE         CPU     A REQUEST  RESIDENT  GREW BY  HEAP     RAFT ENTRIES
http://a     50.0 %  12.35 µs   60.0 MB   -1.0 MB  20.0 MB  100/s
all nodes    -       -          -         -        -        -
this driver  25.0 %  6.00 µs    -         -        -        -
the usage of http://b is not known: no �[31mmetrics

messages lost 1, repeated 0, altered 0, dropped 0, out of order 0, never sent by this run 0; given up by their senders 1
`)
}

func TestBenchIdleTable(t *testing.T) {
	result := &loadgen.IdleResult{
		Kind: "session", Seconds: 30, Connections: 10_000, Held: 10_000, BytesPerConnection: 11_264.5,
		Nodes: []loadgen.NodeMemory{{Endpoint: "http://a", Before: 50e6, After: 162.6e6}},
	}
	clitest.CheckText(t, func(w io.Writer) error { return printResult(w, false, result, printIdle) }, `
10,000 of 10,000 connections (session) held for 30.0 s, 0 broke

NODE      RESIDENT BEFORE  AFTER     GREW BY
http://a  50.0 MB          162.6 MB  112.6 MB

11,264 bytes a connection
`)
}

var someBins = []loadgen.Bin{{UpToMS: 8.192, Count: 200_000}, {UpToMS: 16.384, Count: 323_400}, {UpToMS: 32.768, Count: 56}}

func TestBenchRenewTable(t *testing.T) {
	result := &loadgen.Result{
		Mode: "single", Codec: "json", Leases: 10_000, Grants: 10_000, GrantsPerS: 12_345.6, GrantLatency: someLatency,
		Workers: 512, Endpoints: []string{"a", "b", "c"}, TTLMS: 300_000,
		Renewed: loadgen.Renewed{
			Seconds: 10, Renewals: 523_456, Errors: 3, RenewalsPerS: 52_345.6, Requests: 523_456, BeatsPerRequest: 1, LeasesLost: 1, Missed: 3,
			Latency:      loadgen.Latency{P50: 8.51, P90: 10, P99: 21.3, P999: 44.04, P9999: 99, Max: 120.2},
			ErrorCodes:   map[string]int64{"no_leader": 2, "connection": 1},
			Distribution: someBins, Usage: someUsage,
		},
	}
	clitest.CheckText(t, func(w io.Writer) error { return printResult(w, false, result, printRenew) }, `
single: 10000 leases of TTL 5m, 512 connections to 3 endpoints

PHASE     ACKNOWLEDGED  PER SECOND  ERRORS
grants    10,000        12,345      0
renewals  523,456       52,345      3

LATENCY   P50      P90      P99      P99.9    P99.99   MAX
grants    1.00 ms  1.50 ms  2.00 ms  30.0 ms  300 ms   400 ms
renewals  8.51 ms  10.0 ms  21.3 ms  44.0 ms  99.0 ms  120 ms
3 requests failed and are not in these percentiles

NODE         CPU     A REQUEST  RESIDENT  GREW BY  HEAP     RAFT ENTRIES
http://a     50.0 %  12.35 µs   60.0 MB   -1.0 MB  20.0 MB  100/s
all nodes    -       -          -         -        -        -
this driver  25.0 %  6.00 µs    -         -        -        -
the usage of http://b is not known: no �[31mmetrics

10.0 s of renewing, 523,456 requests, 1.0 beats each (json)
errors with code connection: 1
errors with code no_leader: 2
leases that ended during the run: 1; raise --ttl, which is shorter than one round of renewals of all leases

requests by latency, up to
       8.19 ms  #########################                 200,000
       16.4 ms  ########################################  323,400
       32.8 ms  #                                         56
`)
}

func TestBenchGrantTable(t *testing.T) {
	runs := []loadgen.Granted{
		{GrantsPerS: 10_000, Latency: someLatency}, {GrantsPerS: 30_000, Latency: someLatency, Errors: 1}, {GrantsPerS: 20_000, Latency: someLatency},
	}
	result := &loadgen.GrantResult{
		Mode: "grant_session", Codec: "cbor", Leases: 50_000, Full: true, Workers: 64, Endpoints: []string{"a"}, TTLMS: 300_000, Pipeline: 16,
		LeasesLeft: 7, Interrupted: true, Runs: runs,
		Granted: loadgen.Granted{
			Seconds: 2.5, Grants: 50_000, GrantsPerS: 20_000, Latency: someLatency, ErrorCodes: map[string]int64{"overloaded": 1},
			OpenLoop: &loadgen.OpenLoop{OfferedPerS: 21_000, AchievedPerS: 20_000, Due: 3_005, Waited: 1_234, Unsent: 5, Behind: loadgen.Latency{P50: 1, P99: 5.5, Max: 400}},
		},
	}
	clitest.CheckText(t, func(w io.Writer) error { return printResult(w, false, result, printGrant) }, `
grant_session: 50,000 leases of TTL 5m with address, tags and metadata, 64 connections to 1 endpoints, 16 in flight on each; medians of 3 runs

PHASE   ACKNOWLEDGED  PER SECOND  ERRORS
grants  50,000        20,000      0

LATENCY  P50      P90      P99      P99.9    P99.99  MAX
grants   1.00 ms  1.50 ms  2.00 ms  30.0 ms  300 ms  400 ms

OF 3 RUNS        MEDIAN     LEAST      MOST
grants a second  20000      10000      30000
errors           0          0          1
p50              1.00 ms    1.00 ms    1.00 ms
p99              2.00 ms    2.00 ms    2.00 ms
p99.9            30.00 ms   30.00 ms   30.00 ms
max              400.00 ms  400.00 ms  400.00 ms

NODE         CPU  A REQUEST  RESIDENT  GREW BY  HEAP  RAFT ENTRIES
this driver  -    -          -         -        -     -

open loop: 21,000 requests a second were due, 20,000 were acknowledged; latency counts from the time when a request was due
1,234 requests waited for their connection; the driver itself was late by 1.00 ms at p50, 5.50 ms at p99, 400 ms at most
THE SCHEDULE WAS NOT KEPT: 5 of 3,005 requests were never sent; raise --workers or lower --rate
THE DRIVER WAS LATE: this machine is too busy for the schedule, so part of the latency is the driver's

2.5 s of granting (cbor)
errors with code overloaded: 1
7 leases were not ended and end after their TTL
the run was ended early
`)
}

func TestBenchCompareTable(t *testing.T) {
	old := clitest.WriteFile(t, `{"mode":"grant","seconds":1,"grants_per_s":10,"latency_ms":{"p50":2},"codec":"json","leases":5,
		"runs":[{"seconds":1,"grants_per_s":10,"latency_ms":{"p50":2}},{"seconds":1,"grants_per_s":12,"latency_ms":{"p50":4}}]}`)
	renewed := clitest.WriteFile(t, `{"mode":"grant","seconds":1,"grants_per_s":2012.3,"latency_ms":{"p50":1},"codec":"cbor","leases":5}`+"\n"+
		`{"mode":"grant","seconds":1,"grants_per_s":2000,"latency_ms":{"p50":3},"codec":"cbor","leases":5,"extra":0.12345}`)
	clitest.CheckText(t, func(w io.Writer) error { return compareFiles(w, old, renewed, false) }, `
grant: medians of 2 and 2 runs

FIGURE          OLD  NEW     CHANGE      RANGES
grants_per_s    10   2,000   +19900.0 %  apart
latency_ms.p50  2    1       -50.0 %     overlap
extra           -    0.1235  -           -
the runs had different settings: codec was json, is cbor
`)
	out, _ := rollcall.Run(t, exit.Done, "bench", "compare", old, renewed, "-o", "json")
	if !strings.HasPrefix(out, `{"mode":"grant","old_runs":2,"new_runs":2,"figures":[{"name":"seconds","old":{"median":1,`) {
		t.Errorf("got %s", out)
	}
	other := clitest.WriteFile(t, `{"mode":"mail"}`)
	if _, errOut := rollcall.Run(t, exit.Usage, "bench", "compare", old, other); !strings.Contains(errOut, "the old results are from grant, the new ones from mail") {
		t.Errorf("got %s", errOut)
	}
	rollcall.Run(t, exit.Failed, "bench", "compare", old, old+"x")
	rollcall.Run(t, exit.Failed, "bench", "compare", old, clitest.WriteFile(t, "[]"))
	rollcall.Run(t, exit.Usage, "bench", "compare", old)
}

func TestBenchRefusesWrongFlags(t *testing.T) {
	for _, args := range [][]string{
		{"--runs", "0"}, {"renew", "--leases", "0"}, {"grant", "--mode", "batch"}, {"grant", "--pipeline", "0"}, {"grant", "--rate", "-1"}, {"renew", "--runs", "101"},
	} {
		rollcall.Run(t, exit.Usage, append([]string{"bench", "--addr", "http://127.0.0.1:1"}, args...)...)
	}
}

func TestBenchListTable(t *testing.T) {
	result := &loadgen.ListResult{
		Lists: 100_000, Seconds: 10, LeasesPerList: 1_000, Consistency: "local", Workers: 32, Endpoints: []string{"a", "b"},
		ListsPerS: 10_000.4, MBPerS: 4_000, BytesPerList: 400_000, NotModified: 5, Latency: someLatency,
		Renewals: 20, RenewLatency: someLatency, Usage: someUsage, Wrong: 1, LeasesLost: 2, LeasesLeft: 3,
		ErrorCodes: map[string]int64{"no_leader": 2}, Interrupted: true,
	}
	clitest.CheckText(t, func(w io.Writer) error { return printResult(w, false, result, printList) }, `
100,000 lists of 1,000 leases (local) by 32 connections to 2 endpoints in 10.0 s

10,000 lists/s, 4000.0 MB/s, 400,000 bytes a list; 5 not modified

REQUEST    P50      P90      P99      P99.9    P99.99  MAX
list       1.00 ms  1.50 ms  2.00 ms  30.0 ms  300 ms  400 ms
heartbeat  1.00 ms  1.50 ms  2.00 ms  30.0 ms  300 ms  400 ms

NODE         CPU     A REQUEST  RESIDENT  GREW BY  HEAP     RAFT ENTRIES
http://a     50.0 %  12.35 µs   60.0 MB   -1.0 MB  20.0 MB  100/s
all nodes    -       -          -         -        -        -
this driver  25.0 %  6.00 µs    -         -        -        -
the usage of http://b is not known: no �[31mmetrics

incomplete lists 1; heartbeats sent at the same time 20, leases that ended meanwhile 2
errors with code no_leader: 2
3 leases were not ended and end after their TTL
the run was ended early
`)
}

func TestBenchStormTable(t *testing.T) {
	result := &loadgen.StormResult{
		Silent: 100_000, Leases: 1_000_000, TTLMS: 10_000, SilenceMS: 95.4, Expired: 99_000, SpreadMS: 812, Seconds: 11.04,
		Late: someLatency, LateLeast: someLatency, Overdue: someLatency, Calm: someLatency, Storm: someLatency, GrantLatency: someLatency,
		Grants: 1_000_000, GrantsPerS: 30_000, LiveBeats: 12_345, Usage: someUsage, LiveDied: 1, Early: 2, Unexpired: 3, Held: 997,
		Broken: 2, StartedOver: 1, LeasesLeft: 4, ErrorCodes: map[string]int64{"no_leader": 2}, Interrupted: true,
	}
	clitest.CheckText(t, func(w io.Writer) error { return printResult(w, false, result, printStorm) }, `
100,000 of 1,000,000 leases of TTL 10s fell silent within 95.4 ms; 99,000 were ended within 812 ms; the run took 11.0 s after the last renewal

END OF A LEASE           P50      P90      P99      P99.9    P99.99  MAX
late, at most            1.00 ms  1.50 ms  2.00 ms  30.0 ms  300 ms  400 ms
late, at least           1.00 ms  1.50 ms  2.00 ms  30.0 ms  300 ms  400 ms
late by its certificate  1.00 ms  1.50 ms  2.00 ms  30.0 ms  300 ms  400 ms

1,000,000 grants at 30,000 a second; 12,345 single heartbeats of leases that stayed alive

REQUEST                     P50      P90      P99      P99.9    P99.99  MAX
grant                       1.00 ms  1.50 ms  2.00 ms  30.0 ms  300 ms  400 ms
heartbeat before the storm  1.00 ms  1.50 ms  2.00 ms  30.0 ms  300 ms  400 ms
heartbeat in the storm      1.00 ms  1.50 ms  2.00 ms  30.0 ms  300 ms  400 ms

NODE         CPU     A REQUEST  RESIDENT  GREW BY  HEAP     RAFT ENTRIES
http://a     50.0 %  12.35 µs   60.0 MB   -1.0 MB  20.0 MB  100/s
all nodes    -       -          -         -        -        -
this driver  25.0 %  6.00 µs    -         -        -        -
the usage of http://b is not known: no �[31mmetrics

renewed leases that ended 1, silent leases that ended early 2, silent leases that did not end 3
997 leases are HELD by the cluster's protection against mass expiry
the watch was interrupted 2 times, and lost events 1 times
errors with code no_leader: 2
4 leases were not ended and end after their TTL
the run was ended early
`)
}

func TestBenchFailoverTable(t *testing.T) {
	result := &loadgen.FailoverResult{
		Seconds: 12.3, Leases: 1_000, TTLMS: 10_000, Grants: 200, Renewals: 4_000,
		Rounds: []loadgen.FailoverRound{
			{Killed: "n1", FirstCommit: 640, Gap: 660, Ready: 300, RenewalsLost: 1, GrantsLost: 1, LeasesEnded: 1},
			{Killed: "n3", FirstCommit: 850, Gap: 912.3},
		},
		FirstCommit: loadgen.Spread{Median: 640, Worst: 850}, Gap: loadgen.Spread{Median: 660, Worst: 912.3}, Ready: loadgen.Spread{Median: 300, Worst: 300},
		RenewalsLost: 1, GrantsLost: 1, LeasesEnded: 1, ErrorCodes: map[string]int64{"connection": 4}, Interrupted: true,
	}
	clitest.CheckText(t, func(w io.Writer) error { return printResult(w, false, result, printFailover) }, `
2 leaders killed in 12.3 s in a cluster of three nodes, with 1,000 leases of TTL 10s

ROUND   KILLED  FIRST COMMIT  LONGEST GAP  READY AGAIN  LOST  ENDED
1       n1      640 ms        660 ms       300 ms       2     1
2       n3      850 ms        912 ms       -            0     0
median  -       640 ms        660 ms       300 ms       -     -
worst   -       850 ms        912 ms       300 ms       2     1

acknowledged meanwhile: 200 grants, 4,000 renewals
errors with code connection: 4
the run was ended early
`)
}

func TestBenchSoakTable(t *testing.T) {
	result := &loadgen.SoakResult{
		Seconds: 600, Leases: 1_000, Renewals: 300_000, RenewalsPerS: 500, Latency: someLatency, Flaps: 3_000, Events: 50_000, Delivered: 12_000,
		Lists: 1_200, Samples: 119, Growth: 0.3, RenewalsLost: 1, LiveDied: 2, FlappedEarly: 3, Unexpired: 4, Disordered: 5, Broken: 6, ListsWrong: 7,
		Findings: loadgen.Findings{Lost: 1, Altered: 1}, LeasesLeft: 8, ErrorCodes: map[string]int64{"no_leader": 2}, Interrupted: true,
		Nodes: []loadgen.SoakNode{{Endpoint: "http://a", Missing: 1, Restarts: 2, Figures: []loadgen.Figure{
			{Name: "goroutines", First: 1_000, Last: 2_000, Growth: 1, Flat: true, Exceeded: true},
			{Name: "resident_bytes", First: 50e6, Last: 51e6, Growth: .02, Flat: true},
			{Name: "raft_log_bytes", First: 16e6, Last: 160e6, Growth: 9},
		}}},
	}
	clitest.CheckText(t, func(w io.Writer) error { return printResult(w, false, result, printSoak) }, `
1,000 leases renewed 300,000 times (500 a second) in 600 s; 3,000 silent leases ended, 50,000 events, 12,000 messages, 1,200 lists

REQUEST    P50      P90      P99      P99.9    P99.99  MAX
heartbeat  1.00 ms  1.50 ms  2.00 ms  30.0 ms  300 ms  400 ms

medians of 119 samples; figures that are judged may grow by 30 %

NODE      FIGURE      FIRST THIRD  LAST THIRD  GREW BY  JUDGED
http://a  goroutines  1,000        2,000       100.0 %  TOO MUCH
http://a  resident    50.0 MB      51.0 MB     2.0 %    yes
http://a  raft_log    16.0 MB      160.0 MB    900.0 %  no
http://a: 1 samples are missing, 2 restarts

renewals lost 1, renewed leases that ended 2, silent leases that ended early 3, silent leases that did not end 4
events repeated or out of order 5, watches interrupted 6; incomplete lists 7; messages lost or altered 2
errors with code no_leader: 2
8 leases were not ended and end after their TTL
the run was ended early
`)
}
