package main

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/loadgen"
)

// checkText compares the output of print with want, without the line feed at the
// beginning of want.
func checkText(t *testing.T, print func(io.Writer) error, want string) {
	t.Helper()
	var b bytes.Buffer
	if err := print(&b); err != nil {
		t.Fatal(err)
	}
	got := strings.Join(trimRight(strings.Split(b.String(), "\n")), "\n")
	if want = strings.TrimPrefix(want, "\n"); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func trimRight(lines []string) []string {
	for i := range lines {
		lines[i] = strings.TrimRight(lines[i], " ")
	}
	return lines
}

var grantedAt = wire.Time(time.Date(2026, 11, 22, 10, 0, 0, 250e6, time.UTC).UnixMilli())

func TestLeaseTable(t *testing.T) {
	leases := []wire.Lease{
		{
			ID: "web-1", Service: "web", Address: "10.0.0.5", Port: 8080, State: "alive", Epoch: 4711, Seq: 17,
			TTLMS: 10_000, ExpiresInMS: 7_210, Tags: []string{"v2", "eu"},
		},
		{ID: "web-2", Service: "web", Address: "::1", Port: 80, State: "held", HeldReason: "mass expiry", Epoch: 4712, TTLMS: 500, ExpiresInMS: -120, Late: true},
		{ID: "x\x1b[31m", State: "draining", Epoch: 4713, Seq: 1, TTLMS: 86_400_000, ExpiresInMS: 86_399_000, Flapping: true},
	}
	checkText(t, func(w io.Writer) error { return printLeases(w, leases, true) }, `
ID      SERVICE  ADDRESS        STATE                     EPOCH  SEQ  RENEWED    EXPIRES IN  TAGS
web-1   web      10.0.0.5:8080  alive                     4711   17   2.8s ago   7.2s        v2,eu
web-2   web      [::1]:80       held (mass expiry), late  4712   0    620ms ago  -120ms      -
x`+"\uFFFD"+`[31m  -        -              draining, flapping        4713   1    1s ago     24h         -
`)
}

// The last renewal of a held lease is longer ago than its TTL.
func TestSinceRenewalOfAHeldLease(t *testing.T) {
	renewed := wire.Time(time.Now().Add(-time.Hour).UnixMilli())
	held := wire.Lease{State: "held", TTLMS: 10_000, RenewedAt: renewed}
	if got := time.Duration(sinceRenewal(&held)) * time.Millisecond; got < time.Hour || got > 2*time.Hour {
		t.Errorf("renewed %v ago, want an hour", got)
	}
}

func TestClusterTable(t *testing.T) {
	cluster := &wire.Cluster{
		ClusterID: "c1", Leader: "n1", Term: 3, Revision: 4711,
		Nodes: []wire.Node{
			{ID: "n1", HTTPAddr: "n1:7700", RaftAddr: "n1:7701", Role: "leader", Gossip: "alive", Applied: 4800, Version: "v1"},
			{ID: "n2", HTTPAddr: "n2:7700", RaftAddr: "n2:7701", Role: "voter", Gossip: "dead", Applied: 4700, LastContactMS: 65_000, Version: "v1", DiskFull: true},
			{ID: "e1", HTTPAddr: "e1:7700", RaftAddr: "e1:7701", Role: "edge", Gossip: "alive", LastContactMS: wire.Unknown, DiskSlow: true},
		},
	}
	checkText(t, func(w io.Writer) error { return printCluster(w, cluster, true) }, `
cluster c1, leader n1, term 3, revision 4711

NODE  ROLE    GOSSIP  HTTP     RAFT     APPLIED  LAST CONTACT  VERSION
n1    leader  alive   n1:7700  n1:7701  4800     0s ago        v1
n2    voter   dead    n2:7700  n2:7701  4700     1m5s ago      v1
e1    edge    alive   e1:7700  e1:7701  0        unknown       -

n2: less than 5 % of its disk is free

e1: its disk is slow, writes take more than 200 ms
`)
}

// Epochs and revisions have 17 digits, so only -o wide prints them.
func TestTablesLeaveLongNumbersOut(t *testing.T) {
	const epoch = 3_670_000_000_000_017
	leases := []wire.Lease{{ID: "web-1", Service: "web", State: "alive", Epoch: epoch, Seq: 17, TTLMS: 10_000, ExpiresInMS: 7_210}}
	checkText(t, func(w io.Writer) error { return printLeases(w, leases, false) }, `
ID     SERVICE  ADDRESS  STATE  SEQ  RENEWED   EXPIRES IN  TAGS
web-1  web      -        alive  17   2.8s ago  7.2s        -
`)
	events := []wire.Event{{Revision: epoch + 1, Type: "registered", Service: "web", Epoch: epoch, At: grantedAt, Lease: &wire.Lease{TTLMS: 10_000}}}
	checkText(t, func(w io.Writer) error { return printHistory(w, events, false) }, `
AT (UTC)                 EVENT       TTL  SILENT  LATE  JUDGE
2026-11-22 10:00:00.250  registered  10s  -       -     -
`)
	checkText(t, func(w io.Writer) error {
		return printCluster(w, &wire.Cluster{ClusterID: "c1", Leader: "n1", Term: 3, Revision: epoch}, false)
	}, `
cluster c1, leader n1, term 3

NODE  ROLE  GOSSIP  HTTP  RAFT  APPLIED  LAST CONTACT  VERSION
`)
	leases[0].GrantedAt = grantedAt
	checkText(t, func(w io.Writer) error { printExplanation(w, &leases[0], nil, false); return nil }, `
web-1 is alive.
  It was granted at 2026-11-22 10:00:00.250 UTC with a TTL of 10s.
  It has not been renewed yet. Without a renewal it ends in 7.2s.
`)
	gone := &wire.Lease{ID: "web-1", State: "left", Certificate: &wire.Certificate{ID: "web-1", Epoch: epoch, Revision: epoch + 1, Cause: "left", At: grantedAt, LastSeq: 3}}
	checkText(t, func(w io.Writer) error { printExplanation(w, gone, nil, false); return nil }, `
web-1 is not alive: it left by itself.
  It ended at 2026-11-22 10:00:00.250 UTC.
  Its last renewal, seq 3, was 0s before that.
`)
}

func TestClusterStatusShowsHeldLeases(t *testing.T) {
	holds := []wire.Held{
		{NS: "default", Service: "web", Held: 40, Reason: "40 of 100 fell silent", SinceMS: 12_000, EndsMS: 108_000},
		{NS: "acme", Held: 3, Reason: "3 of 9 fell silent", SinceMS: 125_000},
	}
	checkText(t, func(w io.Writer) error { return printHolds(w, holds) }, `

Leases that are held instead of ended, because too many fell silent at once (rollcall cluster release ends them):

NAMESPACE  SERVICE  HELD  SINCE     ENDS IN  REASON
default    web      40    12s ago   1m48s    40 of 100 fell silent
acme       -        3     2m5s ago  0s       3 of 9 fell silent
`)
	checkText(t, func(w io.Writer) error { return printHolds(w, nil) }, "")
}

func TestWhyAlive(t *testing.T) {
	lease := &wire.Lease{
		ID: "web-1", State: "alive", Epoch: 4711, Seq: 17, Renewals: 16, Missed: 1, TTLMS: 10_000, ExpiresInMS: 7_210, GrantedAt: grantedAt,
	}
	checkText(t, func(w io.Writer) error { printExplanation(w, lease, nil, true); return nil }, `
web-1 is alive.
  Epoch 4711 was granted at 2026-11-22 10:00:00.250 UTC with a TTL of 10s.
  It was renewed 16 times, last 2.8s ago with seq 17. Without another renewal it ends in 7.2s.
  It skipped 1 sequence number.
`)
}

func TestWhyNeverRenewed(t *testing.T) {
	lease := &wire.Lease{ID: "web-1", State: "alive", Epoch: 4711, TTLMS: 10_000, ExpiresInMS: 9_000, GrantedAt: grantedAt}
	checkText(t, func(w io.Writer) error { printExplanation(w, lease, nil, true); return nil }, `
web-1 is alive.
  Epoch 4711 was granted at 2026-11-22 10:00:00.250 UTC with a TTL of 10s.
  It has not been renewed yet. Without a renewal it ends in 9s.
`)
}

func TestWhyExpired(t *testing.T) {
	lease := &wire.Lease{ID: "web-1", State: "expired", Certificate: &wire.Certificate{
		ID: "web-1", Epoch: 4711, Cause: "expired", At: grantedAt, Revision: 4800, Judge: "n1", Term: 3, LastSeq: 17,
		LastRenewalAgeMS: 10_102, TTLMS: 10_000, OverdueMS: 102, Missed: 2, JudgeStallMS: 450,
	}}
	checkText(t, func(w io.Writer) error { printExplanation(w, lease, nil, true); return nil }, `
web-1 is not alive: it fell silent and expired.
  Epoch 4711 ended at 2026-11-22 10:00:00.250 UTC, revision 4800.
  Its last renewal, seq 17, was 10s before that.
  Its TTL was 10s. Node n1, the leader of term 3, ended it 102ms after the TTL had passed.
  The leader itself had stalled for 450ms, which was not counted against the lease.
  It had skipped 2 sequence numbers before.
`)
}

// A lease may end late although the leader ran without a stall.
func TestWhyExpiredLate(t *testing.T) {
	c := &wire.Certificate{TTLMS: 10_000, LastRenewalAgeMS: 3_610_000, OverdueMS: 3_600_000, Judge: "n1", Term: 3}
	got := explainExpiry(c)
	if want := "The leader had not stalled: a lease gets more time after a change of leader or a restart, while commits are slow, and while it is held."; got[len(got)-1] != want {
		t.Errorf("got %q, want %q", got[len(got)-1], want)
	}
}

func TestWhyLeft(t *testing.T) {
	lease := &wire.Lease{ID: "web-1", State: "left", Certificate: &wire.Certificate{
		ID: "web-1", Epoch: 4711, Cause: "left", At: grantedAt, Revision: 4800, LastRenewalAgeMS: 300, TTLMS: 10_000,
	}}
	checkText(t, func(w io.Writer) error { printExplanation(w, lease, nil, true); return nil }, `
web-1 is not alive: it left by itself.
  Epoch 4711 ended at 2026-11-22 10:00:00.250 UTC, revision 4800.
  It was registered 300ms before that, and never renewed.
`)
}

func TestNumbersHaveCommas(t *testing.T) {
	for n, want := range map[int64]string{0: "0", 12: "12", 123: "123", 1234: "1,234", -123: "-123", -1234: "-1,234", 1234567: "1,234,567"} {
		if got := formatNumber(n); got != want {
			t.Errorf("number(%d) = %q, want %q", n, got, want)
		}
	}
}

func TestProgressPrintsLinesWithoutATerminal(t *testing.T) {
	var b bytes.Buffer
	p := newProgress(&b, false)
	for _, now := range []loadgen.Progress{
		{Phase: "grant", Done: 10, Total: 100, Elapsed: 250 * time.Millisecond},
		{Phase: "grant", Done: 100, Total: 100, Elapsed: 500 * time.Millisecond},
		{Phase: "grant", Done: 100, Total: 100, Elapsed: 750 * time.Millisecond},
		{Phase: "renew", Done: 10, Elapsed: 250 * time.Millisecond, Of: 10 * time.Second},
		{Phase: "renew", Done: 2000, Failed: 3, Elapsed: 2 * time.Second, Of: 10 * time.Second},
		{Phase: "renew", Done: 2100, Elapsed: 2250 * time.Millisecond, Of: 10 * time.Second},
		{Phase: "hold", Held: 30, Elapsed: 3 * time.Second, Of: 10 * time.Second},
	} {
		p.update(now)
	}
	p.finish()
	want := "grant     100 of 100, 200/s\nrenew     2 of 10 s, 1000/s, 3 errors\nhold      3 of 10 s, 30 held\n"
	if b.String() != want {
		t.Errorf("got %q, want %q", b.String(), want)
	}
}

func TestProgressDrawsABarOnATerminal(t *testing.T) {
	var b bytes.Buffer
	p := newProgress(&b, true)
	p.update(loadgen.Progress{Phase: "grant", Done: 50, Total: 100, Elapsed: time.Second})
	p.finish()
	if !strings.Contains(b.String(), "50 of 100") || !strings.Contains(b.String(), "\r") {
		t.Errorf("got %q", b.String())
	}
}

// refusing is a standard output that takes nothing.
type refusing struct{ err error }

func (r refusing) Write([]byte) (int, error) { return 0, r.err }

var fullDisk = refusing{&os.PathError{Op: "write", Path: "/dev/stdout", Err: syscall.ENOSPC}}

// TestRecvDoesNotAcknowledgeUnprintedMessages: if printing failed, the
// message must stay in its mailbox.
func TestRecvDoesNotAcknowledgeUnprintedMessages(t *testing.T) {
	for _, form := range []string{"-o table", "-o json", "--follow", "--follow -o json"} {
		f := startFake(t, map[string]string{
			"GET /v1/mailboxes/web-1/messages": onePage,
			"POST /v1/mailboxes/web-1/ack":     `{"acked":2,"pending":1,"revision":10}`,
		})
		var errOut bytes.Buffer
		code := runCommandLine(strings.Fields("recv web-1 --ack --wait 1s "+form), fullDisk, &errOut)
		if code != exitFailed || errOut.String() != "rollcall: print: write /dev/stdout: no space left on device\n" {
			t.Fatalf("%s: exit code %d, stderr %q", form, code, errOut.String())
		}
		checkLines(t, f.requestLines(), "GET /v1/mailboxes/web-1/messages after=0&limit=100&wait_ms=1000")
	}
}

// TestCommandsFailWhenOutputFails: exit codes 0 and 3 would be wrong if the
// answer was not printed.
func TestCommandsFailWhenOutputFails(t *testing.T) {
	startFake(t, map[string]string{
		"GET /v1/alive":                `{"revision":7,"count":0,"alive":[]}`,
		"GET /v1/services":             `{"services":[]}`,
		"GET /v1/leases/web-1":         aliveLease,
		"GET /v1/leases/web-1/history": `{"events":[]}`,
		"GET /v1/mailboxes/web-1":      `{"id":"web-1","pending":2}`,
		"GET /readyz":                  `{}`,
		sendTo:                         `{"id":"x","offset":7,"state":"pending","revision":9}`,
	})
	for _, line := range []string{
		"version", "version -o json", "alive -o json", "services", "services -o json", "why web-1", "why web-1 -o json",
		"history web-1", "mailbox web-1", "mailbox web-1 -o json", "send web-1 1", "send web-1 1 -o json", "healthcheck", "--help",
	} {
		var errOut bytes.Buffer
		if code := runCommandLine(strings.Fields(line), fullDisk, &errOut); code != exitFailed {
			t.Errorf("%s: exit code %d, want 1", line, code)
		}
		if !strings.Contains(errOut.String(), "rollcall: print: write /dev/stdout: no space left") {
			t.Errorf("%s: stderr %q", line, errOut.String())
		}
	}
}

// TestClosedPipeIsSilent closes the pipe before the command prints anything.
func TestClosedPipeIsSilent(t *testing.T) {
	serveStream(t, changes)
	for _, line := range []string{"version", "watch", "watch -o json", "alive --watch", "alive -o json"} {
		read, write, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		read.Close()
		var errOut bytes.Buffer
		code := runCommandLine(strings.Fields(line), write, &errOut)
		write.Close()
		if code != exitFailed || errOut.Len() > 0 {
			t.Errorf("%s: exit code %d, stderr %q", line, code, errOut.String())
		}
	}
}

// TestErrWriterStopsAfterTheFirstError: the output is the beginning of the
// answer without gaps, even if the disk has space again later.
func TestErrWriterStopsAfterTheFirstError(t *testing.T) {
	var taken bytes.Buffer
	p := &errWriter{w: &taken}
	first, firstErr := p.Write([]byte("a"))
	p.w = fullDisk
	_, lost := p.Write([]byte("b"))
	p.w = &taken
	_, later := p.Write([]byte("c"))
	if first != 1 || firstErr != nil || lost == nil || later != lost || taken.String() != "a" {
		t.Errorf("%d, %v; %v; %v; taken %q", first, firstErr, lost, later, taken.String())
	}
}

// TestCommandErrorWinsOverWriteError: a command that failed by itself reports
// that error, not that its output could not be printed.
func TestCommandErrorWinsOverWriteError(t *testing.T) {
	own := usageErrorf("nonsense")
	p := &errWriter{err: fullDisk.err}
	if err := p.withWriteError(own); err != own {
		t.Errorf("got %v", err)
	}
	if err := (&errWriter{}).withWriteError(own); err != own {
		t.Errorf("all was printed: got %v", err)
	}
	if err := p.withWriteError(notAliveErrorf("nobody is alive")); exitCode(err) != exitFailed || !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v", err)
	}
}
