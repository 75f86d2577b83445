package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/ledger"
)

func downOf(service string) string {
	return fmt.Sprintf(`service_down{namespace="default",service=%q}`, service)
}

func openOf(kind string, silenced bool) string {
	return fmt.Sprintf(`incidents_open{kind=%q,silenced="%t"}`, kind, silenced)
}

// evictLast registers the only instance of a service, evicts it, and waits for the incident.
func (c *cluster) evictLast(service string) {
	c.t.Helper()
	c.registerInstance(service+"-1", service, time.Hour)
	c.mustRequest(c.anyFollower(), "DELETE", "/v1/leases/"+service+"-1?evict=true", nil, 200)
	sleep(time.Second)
}

func (c *cluster) listIncidents(r *runningNode, query string) (page wire.Incidents) {
	c.t.Helper()
	c.mustRequest(r, "GET", wire.PathIncidents+query, nil, 200).decodeInto(c.t, &page)
	return page
}

func (c *cluster) dismissService(service string) {
	c.t.Helper()
	id := c.listIncidents(c.awaitLeader(), "?service="+service).Incidents[0].ID
	c.mustRequest(c.anyFollower(), "POST", fmt.Sprintf("%s/%d/dismiss", wire.PathIncidents, id), nil, 200)
}

func (c *cluster) expectService(service string) {
	c.t.Helper()
	x := wire.Expectation{Subject: wire.Subject{Kind: wire.SubjectService, Name: service}, Min: 1, GraceMS: 1000}
	c.mustRequest(c.anyFollower(), "POST", wire.PathExpectations, wire.Declaration{Expectations: []wire.Expectation{x}}, 200)
}

func (c *cluster) silenceName(name string, length time.Duration) {
	c.t.Helper()
	c.mustRequest(c.anyFollower(), "POST", wire.PathSilences, wire.NewSilence{Name: name, ForMS: length.Milliseconds()}, 200)
}

func TestIncidentsSilencesAndExpectationsSurviveFailoverRestartAndRestore(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		c.silenceName("web", time.Hour)
		c.expectService("api")
		c.evictLast("web")
		c.evictLast("pay")
		c.dismissService("pay")
		sleep(time.Second)
		describe := func(r *runningNode) (all string) {
			for _, path := range []string{
				"/v1/incidents?service=web&", "/v1/incidents?service=api&", "/v1/incidents?state=all&service=pay&", "/v1/silences?", "/v1/expectations?",
			} {
				all += string(c.mustRequest(r, "GET", path+"consistency=linearizable", nil, 200).body)
			}
			return all
		}
		want := describe(c.awaitLeader())
		for _, part := range []string{`"silenced":true`, `"cause":"missing"`, `"outcome":"dismissed"`, `"until"`, `"grace_ms"`} {
			if !strings.Contains(want, part) {
				t.Fatalf("%s is not in %s", part, want)
			}
		}
		check := func(after string) {
			c.awaitReady()
			sleep(2 * time.Second)
			for _, r := range c.nodes {
				if got := describe(r); got != want {
					t.Fatalf("after %s, %s has\n%s\nwant\n%s", after, r.name, got, want)
				}
			}
		}
		backup := c.takeBackup(c.anyFollower())

		c.killNode(c.awaitLeader())
		sleep(5 * time.Second)
		check("a failover")

		c.stopTogether(c.leaderFirst()...)
		c.startThreeNodes()
		check("a restart")

		c.dismissService("web")
		c.mustRequest(c.anyFollower(), "DELETE", "/v1/silences?name=web", nil, 200)
		c.mustRequest(c.anyFollower(), "DELETE", "/v1/expectations?kind=service&name=api", nil, 200)
		sleep(time.Second)
		c.restoreBackup(c.anyFollower(), "", backup)
		check("a restore")

		c.evictLast("new")
		if page := c.listIncidents(c.anyFollower(), "?service=new"); page.Open != 1 {
			t.Errorf("a death after the restore: %+v", page)
		}
	})
}

func TestFollowerForwardsTheLargestDeclaration(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		path := wire.PathExpectations + "?ns=" + strings.Repeat("n", wire.MaxName)
		for round := range 2 { // the second also deletes as many
			d := wire.Declaration{Prune: true}
			for i := range ledger.MaxExpectationsPerNS {
				subject := wire.Subject{Kind: wire.SubjectInstance, Name: fmt.Sprintf("%d%0*d", round, wire.MaxID-1, i)}
				d.Expectations = append(d.Expectations, wire.Expectation{Subject: subject, Tolerate: wire.MaxTolerate, GraceMS: wire.MaxGrace.Milliseconds()})
			}
			var done wire.Declared
			if c.mustRequest(c.anyFollower(), "POST", path, d, 200).decodeInto(t, &done); done.Changed+len(done.Deleted) != (round+1)*len(d.Expectations) {
				t.Errorf("round %d changed %d and deleted %d", round, done.Changed, len(done.Deleted))
			}
		}
	})
}

func TestServiceDownFollowsTheIncident(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		c.expectService("api")
		parent := c.registerInstance("pay-2", "pay", time.Hour)
		c.evictLast("pay")
		c.register("member", wire.Registration{Service: "room", Parent: &wire.Parent{ID: "pay-2", Epoch: parent.Epoch}})
		c.mustRequest(c.awaitLeader(), "DELETE", "/v1/leases/member?evict=true", nil, 200)
		c.evictLast("web")
		c.wantOnAll(samples{downOf("web"): 1, aliveOf("web"): 0, `service_failed_total{namespace="default",service="web"}`: 1, downOf("pay"): 0})

		c.silenceName("web", 30*time.Second)
		sleep(time.Second)
		c.wantOnAll(samples{downOf("web"): 0, aliveOf("web"): 0, openOf("service", true): 1})
		sleep(time.Minute)
		c.wantOnAll(samples{downOf("web"): 1, downOf("api"): 1, downOf("room"): absent, openOf("service", true): 0})

		c.dismissService("web")
		sleep(time.Second)
		c.wantOnAll(samples{downOf("web"): 0, aliveOf("web"): absent})
		c.leave("web-2", c.registerInstance("web-2", "web", time.Hour).Epoch)
		sleep(time.Second)
		c.wantOnAll(samples{downOf("web"): 0, aliveOf("web"): 0})
	})
}
