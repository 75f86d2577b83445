package query

import (
	"bytes"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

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
	clitest.CheckText(t, func(w io.Writer) error { return printLeases(w, leases, true) }, `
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

// Epochs and revisions have 16 digits, so only -o wide prints them.
func TestTablesLeaveLongNumbersOut(t *testing.T) {
	const epoch = 3_670_000_000_000_017
	leases := []wire.Lease{{ID: "web-1", Service: "web", State: "alive", Epoch: epoch, Seq: 17, TTLMS: 10_000, ExpiresInMS: 7_210}}
	clitest.CheckText(t, func(w io.Writer) error { return printLeases(w, leases, false) }, `
ID     SERVICE  ADDRESS  STATE  SEQ  RENEWED   EXPIRES IN  TAGS
web-1  web      -        alive  17   2.8s ago  7.2s        -
`)
	events := []wire.Event{{Revision: epoch + 1, Type: "registered", Service: "web", Epoch: epoch, At: grantedAt, Lease: &wire.Lease{TTLMS: 10_000}}}
	clitest.CheckText(t, func(w io.Writer) error { return printHistory(w, events, false) }, `
AT (UTC)                  EVENT       TTL  SILENT  LATE  JUDGE
2026-11-22 10:00:00.250Z  registered  10s  -       -     -
`)
	leases[0].GrantedAt = grantedAt
	clitest.CheckText(t, func(w io.Writer) error { printExplanation(w, &leases[0], nil, wire.HistoryPage{}, false); return nil }, `
web-1 is alive.
  It was granted at 2026-11-22 10:00:00.250 UTC with a TTL of 10s.
  It has not been renewed yet. Without a renewal it ends in 7.2s.
`)
	gone := &wire.Lease{ID: "web-1", State: "left", Certificate: &wire.Certificate{ID: "web-1", Epoch: epoch, Revision: epoch + 1, Cause: "left", At: grantedAt, LastSeq: 3}}
	clitest.CheckText(t, func(w io.Writer) error { printExplanation(w, gone, nil, wire.HistoryPage{}, false); return nil }, `
web-1 is not alive: it left by itself.
  It ended at 2026-11-22 10:00:00.250 UTC.
  Its last renewal, seq 3, was 0s before that.
`)
}

func TestWhyAlive(t *testing.T) {
	lease := &wire.Lease{
		ID: "web-1", State: "alive", Epoch: 4711, Seq: 17, Renewals: 16, Missed: 1, TTLMS: 10_000, ExpiresInMS: 7_210, GrantedAt: grantedAt,
	}
	clitest.CheckText(t, func(w io.Writer) error { printExplanation(w, lease, nil, wire.HistoryPage{}, true); return nil }, `
web-1 is alive.
  Epoch 4711 was granted at 2026-11-22 10:00:00.250 UTC with a TTL of 10s.
  It was renewed 16 times, last 2.8s ago with seq 17. Without another renewal it ends in 7.2s.
  It skipped 1 sequence number.
`)
}

func TestWhyOverdueDevice(t *testing.T) {
	lease := &wire.Lease{ID: "tab", Owner: "ann", State: "alive", TTLMS: 10_000}

	const want = "Its TTL has passed. After an outage, a device can wait up to 2 minutes while others still return late."
	if got := explainDeadline(lease, "a renewal"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestWhyNeverRenewed(t *testing.T) {
	lease := &wire.Lease{ID: "web-1", State: "alive", Epoch: 4711, TTLMS: 10_000, ExpiresInMS: 9_000, GrantedAt: grantedAt}
	clitest.CheckText(t, func(w io.Writer) error { printExplanation(w, lease, nil, wire.HistoryPage{}, true); return nil }, `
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
	clitest.CheckText(t, func(w io.Writer) error { printExplanation(w, lease, nil, wire.HistoryPage{}, true); return nil }, `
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
	clitest.CheckText(t, func(w io.Writer) error { printExplanation(w, lease, nil, wire.HistoryPage{}, true); return nil }, `
web-1 is not alive: it left by itself.
  Epoch 4711 ended at 2026-11-22 10:00:00.250 UTC, revision 4800.
  It was registered 300ms before that, and never renewed.
`)
}

// TestClosedPipeIsSilent closes the pipe before the command prints anything.
func TestClosedPipeIsSilent(t *testing.T) {
	serveStream(t, changes)
	for _, line := range []string{"watch", "watch -o json", "alive --watch", "alive -o json"} {
		read, write, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		read.Close()
		var errOut bytes.Buffer
		code := rollcall.Exec(strings.Fields(line), write, &errOut)
		write.Close()
		if code != exit.Failed || errOut.Len() > 0 {
			t.Errorf("%s: exit code %d, stderr %q", line, code, errOut.String())
		}
	}
}
