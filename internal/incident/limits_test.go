package incident_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/evaluator"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/tools/incidenttest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/lease"
)

func newPlayer(t testing.TB, script string) *player {
	p := &player{World: incidenttest.NewWorld(t, registry.DefaultRetention())}
	p.playAll(script)
	return p
}

func (p *player) playAll(script string) {
	p.Helper()
	for _, step := range steps(script) {
		p.play(step)
		p.Snapshot()
	}
}

// crowd registers n leases, and returns the entries that expire them all.
func (p *player) crowd(in string, n int, service func(i int) string) (deaths []*registry.Expire) {
	for i := 0; i < n; i += 1000 {
		var grants []registry.Command
		for j := i; j < min(n, i+1000); j++ {
			grants = append(grants, &registry.Grant{NS: in, ID: fmt.Sprint("i", j), TTL: incidenttest.DefaultTTL, Spec: lease.Spec{Service: service(j)}})
		}
		x := &registry.Expire{Term: 1}
		for _, r := range p.CommitAfter(0, grants...) {
			x.Expirations = append(x.Expirations, expiry.Expiration{Epoch: r.Lease.Epoch, AgeMS: incidenttest.DefaultTTL})
		}
		deaths = append(deaths, x)
		p.Snapshot()
	}
	p.Pass(minute)
	return deaths
}

func noService(int) string { return "" }

func TestFullNamespaceSaysSoAndSparesOthers(t *testing.T) {
	p := newPlayer(t, "up pg-1 other; expect instance pg-1")
	for _, x := range append(p.crowd(ns, 3000, noService), p.crowd("neighbour", 1, noService)...) {
		p.MustApply(x)
	}
	p.playAll("fail pg-1 other; 1h")
	open := p.Snapshot().Open
	if want := incident.DefaultMaxOpenPer + 3; len(open) != want {
		t.Fatalf("%d incidents are open, want %d: the limit, the overflow, the expected id and the neighbour's", len(open), want)
	}
	full := open[0]
	if last := full.Failures[len(full.Failures)-1]; full.Cause != wire.IncidentOverflow || full.Unlisted+len(full.Failures) != 2001 || last.ID != "other" {
		t.Errorf("the gravest incident is %+v", full)
	}
	p.playAll("dismiss; 1s; open:")
}

func TestHistoryOutlastsTheEventLogAndIsBounded(t *testing.T) {
	p := newPlayer(t, "up app; 1m; fail app; 1m; up app; 1m; 2150h")
	p.FailOver()
	p.playAll("ended: instance app recovered after 1m0s; 11h")
	p.FailOver() // a leader prunes at its first tick
	p.playAll("1s; ended:")

	for round := range 6 {
		for _, x := range p.crowd(ns, 1000, func(i int) string { return fmt.Sprint("s", round, "-", i) }) {
			p.MustApply(x)
		}
		p.playAll("dismiss")
	}
	p.FailOver()
	p.Snapshot()
	if s := p.Snapshot(); len(s.Ended) != ledger.MaxHistoryPerNS {
		t.Errorf("the history has %d incidents", len(s.Ended))
	}
}

func TestFullClusterStillServesEveryNamespace(t *testing.T) {
	p := newPlayer(t, "up pg-1")
	for i := range incident.DefaultMaxOpen / incident.DefaultMaxOpenPer {
		p.MustApply(p.crowd(fmt.Sprint("tenant", i), incident.DefaultMaxOpenPer, noService)[0])
	}
	p.playAll("fail pg-1; 1m; up pg-1; 1m; ended: service pg recovered after 1m0s")
}

func TestManyNamespacesAreBounded(t *testing.T) {
	e := incident.New(incident.Config{MaxOpen: 5})
	e.Start(incident.Progress{})
	for i := range 100 {
		e.Apply(&incident.Change{NS: fmt.Sprint("run", i), ID: "app", Before: incident.Lease{State: incident.Healthy, Kind: lease.Instance}, End: incident.Failed})
	}
	open := e.Take(0).Changed
	if rest := open[len(open)-1]; len(open) != 11 || rest.NS != ns || rest.Unlisted != 90 || len(rest.Failures) != 0 || rest.Reported == 0 {
		t.Errorf("%d incidents, and the last is %+v", len(open), rest)
	}
}

func TestDismissalDoesNotCoverALaterFailure(t *testing.T) {
	p := newPlayer(t, "up web-1 web-2; 1m; fail web-1; 1m")
	p.play("dismiss") // and the leader gets no turn
	p.playAll("fail web-2; 1m; open: service web died 0/2; dismiss; 1s; open:")
}

func TestPruningSparesARepeatedDismissal(t *testing.T) {
	p := newPlayer(t, "up web-1 web-2; 1m; fail web-1; 1m")
	seen := p.Snapshot().Open
	p.playAll("fail web-2")
	p.MustApply(ledger.Dismiss(wire.Dismissal{}, seen...)) // too late
	prune := p.Source.Stored().Prune(time.Hour, ledger.AmpleSpace, wire.Time(p.Wall))
	p.MustApply(ledger.Dismiss(wire.Dismissal{}, p.Source.Stored().Open...))
	p.CommitAfter(0, prune)
	p.playAll("1s; open:")
}

func TestRecordsDoNotGrowByEscapes(t *testing.T) {
	if value := ledger.Silence(wire.Silence{Reason: "<&>"}).Records[0].Value; !strings.Contains(value, `"<&>"`) {
		t.Error(value)
	}
}

func TestTwoLeadersReportOnce(t *testing.T) {
	p := newPlayer(t, "up web-1 web-2; 1m")
	former := p.NewLeader(evaluator.NewSource(p.View, 0))
	for _, step := range steps("fail web-1; 1m; up web-1; 1m; fail web-2; 1m") {
		former.Tick(t.Context())
		p.play(step)
		p.Snapshot()
		former, p.Leader = p.Leader, former
	}
	p.playAll("news: web-1 died, web-1 back, service web recovered, web-2 died")
}

func TestQuietClusterCommitsNothing(t *testing.T) {
	p := newPlayer(t, "up web-1 web-2; 1m; fail web-1; 2m")
	before := p.Commits
	if p.playAll("1m; 1h; 24h"); p.Commits != before {
		t.Errorf("%d commits without a change", p.Commits-before)
	}
}

func TestDataWithoutIncidentsShowsWhatIsStillWrong(t *testing.T) {
	const incidents = "open: service web died 1/2; ended: instance app recovered after 1m0s"
	p := &player{World: incidenttest.NewWorldAt(t, core.IncidentRules-1, registry.Retention{})}
	p.Leaderless = true
	p.playAll("up web-1 web-2 app; 1m; fail web-1 app; 1m; up app; 1h")

	p.MustApply(&registry.SetRules{Level: core.MinServingRules})
	p.FailOver()
	p.playAll(incidents)

	p.Leaderless = false
	p.playAll(incidents)
	if !p.Snapshot().Replicated {
		t.Error("the incidents are not replicated")
	}
}

func TestMassDeathIsOneMessagePerSeverity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlayer(t, "")
		inbox := incidenttest.NewInbox(p.World)
		deaths := p.crowd(ns, testenv.Length(10_000, 100_000), func(i int) string { return []string{"", "web", fmt.Sprint("s", i%500)}[i%3] })
		inbox.Deliver(p.Snapshot())
		for i, x := range deaths {
			if p.CommitAfter(50, x); i%5 == 0 {
				inbox.Deliver(p.Snapshot())
			}
		}
		for range 120 {
			p.Pass(second)
			inbox.Deliver(p.Snapshot())
		}
		if open := len(p.Snapshot().Open); open > 2*incident.DefaultMaxOpenPer+1 || len(inbox.Texts) != 2 { // the failures, and their outages
			t.Errorf("%d incidents and %d messages", open, len(inbox.Texts))
		}
	})
}

// BenchmarkMassDeath measures the leader's work for 100,000 deaths at once.
func BenchmarkMassDeath(b *testing.B) {
	for name, service := range map[string]func(int) string{
		"one service":  func(int) string { return "web" },
		"500 services": func(i int) string { return fmt.Sprint("s", i%500) },
		"no service":   noService,
	} {
		b.Run(name, func(b *testing.B) {
			var work time.Duration
			var open, commits int
			for b.Loop() {
				p := newPlayer(b, "")
				deaths := p.crowd(ns, 100_000, service)
				p.Commits = 0
				for i, x := range deaths {
					if p.CommitAfter(10, x); i%25 == 24 { // a tick
						began := time.Now()
						open = len(p.Snapshot().Open)
						work += time.Since(began)
					}
				}
				commits = p.Commits
			}
			b.ReportMetric(float64(work.Nanoseconds())/float64(b.N), "ns/op")
			b.ReportMetric(float64(open), "incidents")
			b.ReportMetric(float64(commits), "commits")
		})
	}
}

func TestOldestEndedIncidentGivesWayToALackOfSpace(t *testing.T) {
	p := newPlayer(t, "up web-1 web-2; 1m; fail web-1; 1m; dismiss; 1m; fail web-2; 1m; dismiss; 1m")
	all := p.Replica.Usage().Incidents
	p.MustApply(p.Source.Stored().Prune(time.Hour, all, wire.Time(p.Wall))) // the dismissals
	if got := p.Replica.Usage().Incidents; got != all {
		t.Fatalf("got a history of %+v although %+v fit, want all of it", got, all)
	}

	all.Memory--
	p.MustApply(p.Source.Stored().Prune(time.Hour, all, wire.Time(p.Wall)))
	if got := p.Replica.Usage().Incidents; got.Memory == 0 || got.Memory > all.Memory {
		t.Errorf("got a history of %+v, want a part of %+v", got, all)
	}
}
