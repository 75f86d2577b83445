package job

import (
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestRecordsOfEarlierReleasesKeepTheirState(t *testing.T) {
	for stored, want := range map[string]string{
		`{"state":"ok","runs":[{"result":"ok"},{"result":"failed"}]}`:                                      ",",
		`{"state":"waiting","runs":[{"result":"failed"}]}`:                                                 "",
		`{"state":"failed","runs":[{"result":"ok"},{"result":"failed"},{"result":"failed"}]}`:              ",reported,",
		`{"state":"late","runs":[{"result":"missed"},{"result":"ok"}]}`:                                    "reported,",
		`{"state":"hung","runs":[{"result":"hung","state_before":"failed"},{"result":"failed"}]}`:          "reported,reported",
		`{"state":"hung","runs":[{"result":"hung","state_before":"ok"},{"result":"failed"}]}`:              "reported,",
		`{"state":"ok","retry_until":"2027-01-01T00:00:00Z","runs":[{"result":"failed"},{"result":"ok"}]}`: "awaiting,",
	} {
		r, ok := decode(stored)
		r.inferStandings()

		var got []string
		for _, run := range r.Runs {
			got = append(got, string(run.Standing))
		}
		if !ok || strings.Join(got, ",") != want {
			t.Errorf("%s: got %q", stored, got)
		}
	}
}

func TestRefusedClaimSaysWhetherItIsARetry(t *testing.T) {
	for name, c := range map[string]struct {
		host    string
		afterMS int64
		ends    bool
		lives   bool // the run has just sent a heartbeat
		retry   bool
	}{
		"the loser of a race":                 {host: "b", afterMS: 500},
		"a retry of a run without a result":   {host: "b", afterMS: 20_000, retry: true},
		"a slow machine after a success":      {host: "b", afterMS: 20_000, ends: true},
		"a slow machine during the run":       {host: "b", afterMS: 20_000, lives: true},
		"also before the next beat arrives":   {host: "b", afterMS: 11_000},
		"the same machine during the run":     {host: "a", afterMS: 20_000, lives: true, retry: true},
		"the same machine after a success":    {host: "a", afterMS: 20_000, ends: true, retry: true},
		"the same machine, which gets the id": {host: "a", afterMS: 500},
	} {
		r := newReplica()
		claim := Report{RunReport: wire.RunReport{ID: "first", Host: "a", Start: true, Once: true}, Timing: TimingChange{Schedule: new("@yearly")}}
		r.apply(0, r.plan(t, "job", claim))
		if c.ends {
			r.apply(0, r.plan(t, "job", Report{RunReport: wire.RunReport{ID: "first"}}))
		}
		if r.Advance(c.afterMS); c.lives {
			r.apply(0, r.plan(t, "job", Report{RunReport: wire.RunReport{ID: "first", Start: true, Alive: true}}))
		}

		claim.ID, claim.Host, claim.FiredAt = "second", c.host, wire.Time(r.Wall)
		p, _ := Load(r.View, "a", "job").Report(claim, wire.MaxPingTTL).(*wire.Problem) //nolint:errorlint // it is never wrapped
		if p == nil || p.Retry != c.retry || (p.RunID == "first") != (c.host == "a") {
			t.Errorf("%s: %#v", name, p)
		}
	}
}
