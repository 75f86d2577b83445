package query

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
)

func TestWhyGivesTheRealAgeOfAPingAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pinged := wire.Time(time.Now().UnixMilli() - 63_000)
		at := "Its last ping was at " + render.Time(pinged)
		l := &wire.Lease{Pinged: true, TTLMS: 20_000, ExpiresInMS: 11_500, RenewedAt: pinged}
		if got := explainRenewals(l); !strings.HasPrefix(got, at+", "+render.Milliseconds(63_000)+" ago.") {
			t.Errorf("a live job: %s", got)
		}
		for age, late := range map[int64]bool{20_200: false, 75_000: true} {
			c := &wire.Certificate{Pinged: true, Cause: "expired", TTLMS: 20_000, LastRenewalAgeMS: 20_200, LastRenewedAt: pinged, At: pinged + wire.Time(age)}
			got := strings.Join(explainEnd(c, false), " ")
			if !strings.Contains(got, at+", "+render.Milliseconds(age)+" before") || strings.Contains(got, "without a leader") != late {
				t.Errorf("an expiry after %d ms: %s", age, got)
			}
		}
	})
}

func TestARenewalByTheClusterIsNoPing(t *testing.T) {
	const renewed = 90_000
	for name, c := range map[string]struct {
		job  wire.Job
		want wire.Time
	}{
		"no run":        {wire.Job{}, renewed},
		"its own end":   {wire.Job{Runs: []wire.Run{{StartedAt: 1000, EndedAt: renewed - 5}}}, renewed},
		"a run lives":   {wire.Job{RunningSince: 1000, Runs: []wire.Run{{StartedAt: 1000}}}, renewed},
		"after restore": {wire.Job{Runs: []wire.Run{{Result: wire.RunUnknown, StartedAt: 5000}, {EndedAt: 1000}}}, 5000},
	} {
		if got := lastPing(&wire.Lease{RenewedAt: renewed}, &c.job); got != c.want {
			t.Errorf("%s: the last ping was at %d, want %d", name, got, c.want)
		}
	}
}

func TestWhyNamesEachOpenIncidentOfAThingOnce(t *testing.T) {
	const mail = `{"id":3,"source":"mail","summary":"mail for shop is failing"}`
	clitest.StartFake(t, map[string]string{
		"GET /v1/things":    `{"things":[{"ns":"default","kind":"service","name":"shop","state":"down","incident":1}]}`,
		"GET /v1/incidents": `{"incidents":[` + mail + `]}`,
		"GET /v1/describe":  `{"incidents":[{"id":1,"summary":"service shop is down"},{"id":2,"summary":"its certificate expires"},` + mail + `]}`,
	})

	out, _ := rollcall.Run(t, exit.NotAlive, "why", "shop")
	for _, want := range []string{"Incident 1 is open", "Incident 2 is open: its certificate expires.", "Incident 3 is open"} {
		if got := strings.Count(out, want); got != 1 {
			t.Errorf("got %q %d times, want it once in:\n%s", want, got, out)
		}
	}
}
