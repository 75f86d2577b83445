package query

import (
	"io"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/clitest"
)

func expiredAfter(overdue uint64, judge string) *wire.Certificate {
	return &wire.Certificate{
		ID: "web-1", Cause: "expired", Judge: judge, TTLMS: 10_000, LastRenewalAgeMS: 10_000 + overdue, OverdueMS: overdue,
	}
}

// past has the newest event first, as the endpoint returns them.
var past = []wire.Event{
	{Revision: 9, Type: "held", ID: "web-1", Service: "web", Epoch: 8, At: grantedAt + 9_000, Lease: &wire.Lease{TTLMS: 10_000}},
	{Revision: 8, Type: "registered", ID: "web-1", Service: "web", Epoch: 8, At: grantedAt + 8_000, Lease: &wire.Lease{TTLMS: 10_000}},
	{Revision: 7, Type: "expired", ID: "web-1", Service: "web", Epoch: 5, At: grantedAt + 7_000, Certificate: expiredAfter(102, "n1")},
	{
		Revision: 5, Type: "replaced", ID: "web-1", Service: "web", Epoch: 5, At: grantedAt + 5_000, Lease: &wire.Lease{TTLMS: 10_000},
		Certificate: &wire.Certificate{Cause: "replaced", TTLMS: 5_000, LastRenewalAgeMS: 300},
	},
	{Revision: 4, Type: "registered", ID: "web-1", Epoch: 4, At: grantedAt + 4_000, Lease: &wire.Lease{TTLMS: 5_000}},
	{Revision: 3, Type: "expired", ID: "web-1", Epoch: 1, At: grantedAt + 3_000, Certificate: expiredAfter(250, "n2")},
	{Revision: 1, Type: "registered", ID: "web-1", Epoch: 1, At: grantedAt, Lease: &wire.Lease{TTLMS: 10_000}},
}

func TestHistoryTable(t *testing.T) {
	clitest.CheckText(t, func(w io.Writer) error { return printHistory(w, past[1:4], true) }, `
AT (UTC)                  EVENT       EPOCH  TTL  SILENT  LATE   JUDGE  REVISION
2026-11-22 10:00:08.250Z  registered  8      10s  -       -      -      8
2026-11-22 10:00:07.250Z  expired     5      10s  10s     102ms  n1     7
2026-11-22 10:00:05.250Z  replaced    5      5s   300ms   -      -      5
`)
}

func TestHistoryShowsServicesThatChange(t *testing.T) {
	clitest.CheckText(t, func(w io.Writer) error { return printHistory(w, past[3:5], true) }, `
AT (UTC)                  EVENT       EPOCH  TTL  SILENT  LATE  JUDGE  REVISION  SERVICE
2026-11-22 10:00:05.250Z  replaced    5      5s   300ms   -     -      5         web
2026-11-22 10:00:04.250Z  registered  4      5s   -       -     -      4         -
`)
	clitest.CheckText(t, func(w io.Writer) error { return printHistory(w, nil, true) }, `
AT (UTC)  EVENT  EPOCH  TTL  SILENT  LATE  JUDGE  REVISION
`)
}

func TestWhySumsUpThePast(t *testing.T) {
	lease := &wire.Lease{ID: "web-1", State: "held", HeldReason: "mass expiry", Epoch: 8, TTLMS: 10_000, ExpiresInMS: -1_250, GrantedAt: grantedAt + 8_000}
	clitest.CheckText(t, func(w io.Writer) error {
		printExplanation(w, lease, nil, wire.HistoryPage{Events: past}, true)
		return nil
	}, `
web-1 is held.
  Its TTL has passed, but the cluster holds it instead of ending it: mass expiry.
  Epoch 8 was granted at 2026-11-22 10:00:08.250 UTC with a TTL of 10s.
  It has not been renewed yet. Its TTL passed 1.3s ago.
  It has been held since 2026-11-22 10:00:09.250 UTC.
  Since 2026-11-22 10:00:00.250 UTC it was registered 4 times, fell silent and expired 2 times, was taken over by a newer registration once.
  Its most delayed expiry came 250ms after the TTL had passed, with n2 as leader.
`)
}

func TestWhyLeavesOutAnUneventfulPast(t *testing.T) {
	for name, test := range map[string]struct {
		events []wire.Event
		want   string
	}{
		"nothing known":       {nil, ""},
		"registered only":     {past[6:], ""},
		"held no longer":      {append([]wire.Event{{Type: "released"}}, past[0], past[1]), ""},
		"updated while held":  {append([]wire.Event{{Type: "updated"}}, past[0]), "It has been held since 2026-11-22 10:00:09.250 UTC."},
		"no registration":     {past[5:6], "Since 2026-11-22 10:00:03.250 UTC it fell silent and expired once."},
		"one expiry is above": {past[5:], "Since 2026-11-22 10:00:00.250 UTC it was registered once, fell silent and expired once."},
	} {
		if got := strings.Join(explainPast(wire.HistoryPage{Events: test.events}), "\n"); got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

func TestWhyRequestsTheHistory(t *testing.T) {
	f := clitest.StartFake(t, map[string]string{
		"GET /v1/leases/web-1":         `{"id":"web-1","state":"alive","epoch":4,"granted_at":"2026-11-22T10:00:00Z","renewed_at":"2026-11-22T10:00:00Z"}`,
		"GET /v1/leases/web-1/history": `{"events":[{"revision":4,"type":"registered","at":"2026-11-22T10:00:00Z"},{"revision":3,"type":"left","at":"2026-11-22T09:00:00Z"}]}`,
	})
	out, _ := rollcall.Run(t, 0, "why", "web-1")
	if !strings.Contains(out, "web-1 is alive.\n") || !strings.Contains(out, "it was registered once, left once.") {
		t.Errorf("stdout %q", out)
	}
	clitest.CheckLines(t, f.RequestLines(), "GET /v1/leases/web-1",
		"GET /v1/things kind=instance%2Cjob%2Cdevice&limit=1000&min_revision=0&name=web-1",
		"GET /v1/incidents subject=web-1", "GET /v1/leases/web-1/history limit=100")
}

func TestHistorySaysThatOlderEventsAreNotKept(t *testing.T) {
	const expired, registered = `{"type":"expired","at":"2026-11-22T10:00:00Z"}`, `{"type":"registered","at":"2026-11-22T09:00:00Z"}`
	for page, warns := range map[string]bool{
		`{"events":[]}`:                                   true,
		`{"events":[` + expired + `]}`:                    true,
		`{"events":[` + registered + `,` + expired + `]}`: true,
		`{"events":[` + expired + `,` + registered + `]}`: false,
		`{"events":[` + expired + `],"next_cursor":"c"}`:  false,
	} {
		clitest.StartFake(t, map[string]string{"GET /v1/leases/pay-1/history": page})
		for _, format := range []string{"table", "json"} {
			out, errOut := rollcall.Run(t, 0, "history", "pay-1", "-o", format)
			if strings.Contains(errOut, "older events of pay-1 are not kept") != warns || strings.Contains(errOut, "restore") != warns || strings.Contains(out, "not kept") {
				t.Errorf("%s as %s: stdout %q, stderr %q", page, format, out, errOut)
			}
		}
	}
}
