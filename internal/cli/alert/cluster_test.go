package alert

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

// died returns the cluster's incident of a service in which some ids have just died.
func died(service string, healthy int, ids ...string) wire.Incident {
	in := wire.Incident{
		NS: wire.DefaultNS, Subject: wire.Subject{Kind: wire.SubjectService, Name: service}, Service: service,
		Cause: wire.IncidentDied, Since: clusterTime(), Healthy: healthy, Wanted: healthy + len(ids),
	}
	for _, id := range ids {
		in.Failures = append(in.Failures, wire.Failure{ID: id, Service: service, Cause: in.Cause, At: in.Since, Text: id + " failed", Count: 1, Tags: []string{id}})
	}
	return in
}

func TestAStartAfterADeathReportsIt(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.register("web-1")
		missing := wire.Incident{Subject: wire.Subject{Kind: wire.SubjectMachine, Name: "db1"}, Cause: wire.IncidentMissing, Since: clusterTime(), Wanted: 1}
		voter := missing
		voter.Subject.Kind = wire.SubjectNode
		w.incidents = []wire.Incident{died("web", 1, "web-2", "web-3"), missing, voter}
		time.Sleep(time.Hour)
		w.start()
		w.expect(soon, "machine db1 is missing; web is degraded")
		w.kill()
		w.start()
		w.register("web-4")
		w.expect(time.Minute)
		w.startMachine("db1")
		w.register("web-5")
		w.checkContains(w.expect(time.Minute, "machine db1 is up again", "web is up again"), "after 1h1m")
	})
}

func TestOnlyIncidentsThatTheWatchCoversAreAdopted(t *testing.T) {
	for name, c := range map[string]struct {
		rules Rules
		want  []string
	}{
		"service":     {Rules{Filter: clientsdk.WatchQuery{Service: "db"}}, []string{"db is down"}},
		"ids":         {Rules{Filter: clientsdk.WatchQuery{IDs: []string{"web-2"}}}, []string{"instance web-2 is dead", "instance web-2 is up again"}},
		"prefix":      {Rules{Filter: clientsdk.WatchQuery{Prefix: "web-2"}}, []string{"instance web-2 is dead", "instance web-2 is up again"}},
		"tag":         {Rules{Filter: clientsdk.WatchQuery{Tags: []string{"web-2"}}}, []string{"instance web-2 is dead", "instance web-2 is up again"}},
		"owners":      {Rules{Filter: clientsdk.WatchQuery{Owners: []string{"ann"}}}, nil},
		"only checks": {Rules{On: []string{"critical"}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, Slack, func(w *world) {
				if w.Rules.Filter = c.rules.Filter; c.rules.On != nil {
					w.Rules.On = c.rules.On
				}
				w.incidents = []wire.Incident{died("web", 7, "web-2", "web-3"), died("db", 0, "db-1")}
				w.start()
				time.Sleep(soon)
				w.register("web-2")
				w.expect(soon, c.want...)
			})
		})
	}
}

func TestAGapAdoptsTheDeathsThatWereMissed(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.register("web-1", "db-1")
		w.start()
		w.end(crash, "db-1")
		w.expect(soon, "db is down")
		w.locked(func() { w.buffered = true })
		w.end(crash, "web-1")
		w.locked(func() {
			w.incidents, w.compacted, w.buffered = []wire.Incident{died("web", 0, "web-1"), died("db", 0, "db-1")}, uint64(len(w.events)), false
		})
		w.expect(soon, "events were missed; web is down")
	})
}

func TestSilencesOfTheClusterApply(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		silence := func(name string) wire.Silence {
			return wire.Silence{NS: wire.DefaultNS, Match: wire.MatchAny, Name: name, Until: clusterTime() + 600_000}
		}
		w.incidents, w.silences = []wire.Incident{died("db", 0, "db-1")}, []wire.Silence{silence("db")}
		w.startMachine("n1", "web")
		w.start()
		w.locked(func() { w.silences = []wire.Silence{w.silences[0], silence("n1")} })
		time.Sleep(probeEvery)
		w.killMachine("n1", "web")
		w.expect(time.Minute)
		w.startMachine("n1", "web")
		w.expect(10*time.Minute, "db is down")
	})
}

func TestPlannedSilencesOfTheClusterBeginOnTime(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		from := wire.Time(time.Now().Truncate(time.Hour).Add(time.Hour).UnixMilli())
		w.silences = []wire.Silence{
			{NS: wire.DefaultNS, Match: wire.MatchAny, Name: "web", From: from, Until: from + 600_000, Schedule: "0,10 * * * *", ForMS: 600_000},
		}
		w.register("web-1", "web-2")
		w.start()
		w.end(crash, "web-1")
		w.expect(soon, "web is degraded")
		time.Sleep(time.Until(from.Time()))
		w.end(crash, "web-2")
		w.expect(19 * time.Minute)
		w.expect(2*time.Minute, "web is down")
	})
}

func TestDismissalsOfTheClusterApply(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		dismiss := func(service string) {
			in := died(service, 0)
			in.Outcome, in.EndedAt, in.Dismissal = wire.OutcomeDismissed, in.Since, &wire.Dismissal{Author: "ann", At: in.Since}
			w.locked(func() { w.incidents = append(w.incidents, in) })
		}
		w.register("web-1", "db-1")
		dismiss("web") // an earlier incident
		w.start()
		w.end(crash, "web-1", "db-1")
		w.expect(time.Minute, "db and web are down")
		dismiss("web")
		w.checkContains(w.expect(soon, "web was dismissed"), "by ann")
		w.kill()
		dismiss("db")
		time.Sleep(time.Hour)
		w.start()
		w.expect(soon, "db was dismissed")
	})
}
