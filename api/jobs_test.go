package api_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/registry/policy"
)

func (c *client) job(id string) wire.Job {
	c.t.Helper()
	return into[wire.Job](c.do("GET", wire.PathJobs+"/"+id, "").is(200))
}

// report reports a run of the id that ping uses.
func (c *client) report(query, body string) *reply {
	c.t.Helper()
	return c.do("POST", "/v1/jobs/job/runs?"+query, body)
}

func TestPingTurnsAScheduleIntoATTL(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		for zone, hour := range map[string]int{"Europe/Berlin": 1, "Etc/GMT%2B5": 7, "Etc/GMT+6": 8, "": 2} {
			l := into[wire.Lease](g.ping("schedule=30+2+*+*+1-5&grace=10m&max_duration=2h&tz=" + zone).is(201))
			due := time.Date(2026, 11, 19, hour, 30, 0, 0, time.UTC).UnixMilli() // the day after wallStart
			if j := g.job("job"); int64(j.DueAt) != due || j.MaxDurationMS != 7_200_000 || l.TTLMS != due+600_000-wallStart {
				t.Errorf("tz=%s: TTL %d, %+v", zone, l.TTLMS, j)
			}
			g.do("DELETE", "/v1/jobs/job", "").is(200)
		}
	})
}

func TestZoneOfACalendarEventReplacesTZ(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		g.ping("schedule=Thu+02:30+Asia/Tokyo&tz=Europe/Berlin").is(201)
		if j := g.job("job"); j.Schedule != "Thu 02:30 Asia/Tokyo" || j.TZ != "Asia/Tokyo" || j.DueAt.Time().Format("Mon 15:04") != "Wed 17:30" {
			t.Errorf("pinged: %+v", j)
		}
		d := into[wire.Declared](g.do("POST", wire.PathExpectations, `{"expectations":[{"subject":{"kind":"job","name":"job"},"schedule":"daily UTC","tz":"Asia/Tokyo"}]}`).is(200))
		if d.Expectations[0].TZ != "UTC" {
			t.Errorf("declared: %+v", d)
		}
	})
}

func TestFailedJobIsPausedResumedAndRetired(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		g.do("POST", wire.PathExpectations, `{"expectations":[{"subject":{"kind":"job","name":"job"},"schedule":"@daily","tz":"Asia/Tokyo","max_duration_ms":60000}]}`).is(200)
		for range 2 { // a retry
			g.report("", `{"id":"a","start":true,"once":true,"host":"db1"}`).is(200)
		}
		if p := g.report("", `{"id":"b","start":true,"once":true}`).refuses(wire.CodeIDTaken); !strings.Contains(p.Detail, "db1") {
			t.Errorf("the loser reads %q", p.Detail)
		}
		g.report("exit=3", `{"id":"a","duration_ms":1500,"output":"disk full"}`).is(200)
		if j := g.job("job"); !j.Declared || len(j.Runs) != 1 || j.LastRun.DurationMS != 1500 {
			t.Errorf("after the run: %+v", j)
		}
		g.node.evaluate()
		if f := g.incidents("").Incidents[0].Failures[0]; f.Result != wire.RunFailed || f.Output != "disk full" {
			t.Errorf("the incident has %+v", f)
		}
		g.do("POST", "/v1/jobs/job/pause", "").is(200)
		gone := into[wire.Gone](g.ping("exit=1").is(200))
		g.node.advance(time.Minute)
		g.node.evaluate()
		if all := g.incidents("?state=all").Incidents; len(all) != 1 || all[0].Outcome != wire.OutcomePaused || gone.Certificate.Failed {
			t.Errorf("while paused: %+v, %+v", all, gone)
		}
		if j := into[wire.Job](g.do("POST", "/v1/jobs/job/resume", "").is(200)); j.State != wire.JobFailed {
			t.Errorf("resumed: got %s, want failed", j.State)
		}
		g.node.evaluate()
		if open := g.incidents("").Incidents; len(open) != 1 || open[0].Severity != wire.SeverityCritical {
			t.Errorf("resumed: got %+v, want one critical incident", open)
		}
		g.do("DELETE", "/v1/jobs/job", "").is(200)
		g.do("GET", "/v1/jobs/job", "").refuses(wire.CodeNotFound)
		for _, action := range []string{"job_pause", "job_resume", "job_retire"} {
			if lines := g.auditLines("action", action); len(lines) != 1 || lines[0]["id"] != "job" {
				t.Errorf("%s is audited as %v", action, lines)
			}
		}
	})
}

func TestJobsAreFilteredAndPaged(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		for _, path := range []string{"leases/a1/ping?service=db", "jobs/a2/runs", "jobs/b/runs?exit=1&service=db", "jobs/c/runs?ns=shop"} {
			g.do("POST", "/v1/"+path, "")
		}
		g.register("web-1", "")
		for query, want := range map[string]string{
			"": "3 map[failed:1 ok:2] b a1 a2", "offset=1&limit=1": "3 map[failed:1 ok:2] a1", "service=db": "2 map[failed:1 ok:1] b a1",
			"prefix=a": "2 map[ok:2] a1 a2", "ns=shop": "1 map[ok:1] c", "ns=lab": "0 map[]",
		} {
			page := into[wire.Jobs](g.do("GET", "/v1/jobs?"+query, "").is(200))
			got := fmt.Sprint(page.Total, page.Counts)
			for _, j := range page.Jobs {
				got += " " + j.ID
			}
			if got != want {
				t.Errorf("%q: got %s, want %s", query, got, want)
			}
		}
	})
}

func TestInvalidRequestsAboutJobsNameTheField(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		for field, queries := range map[string]string{
			"schedule": "schedule=nightly schedule=61+*+*+*+* schedule=*+*+*+*+*+* schedule=0+0+30+2+* schedule=@every+1h schedule=@reboot schedule=@daily&ttl=1h " +
				"schedule=0+0+31W+2+* schedule=" + strings.Repeat("1,", 128) + "1+*+*+*+*",
			"tz": "tz=Mars/Olympus tz=Local tz=../UTC", "grace": "grace=soon grace=41d", "max_duration": "max_duration=-1h", "ttl": "ttl=40d&grace=1h",
		} {
			for query := range strings.FieldsSeq(queries) {
				g.ping(query).invalid(field)
				g.report(query, "").invalid(field)
			}
		}
		if p := g.ping("ttl=40d&grace=1h").refuses(wire.CodeInvalidRequest); !strings.Contains(p.Detail, "--max-ping-ttl") {
			t.Errorf("a long TTL: %s", p.Detail)
		}
		for body, field := range map[string]string{
			`{"id":"` + strings.Repeat("a", 65) + `"}`: "id", `{"duration_ms":-1}`: "duration_ms",
			`{"start":true,"once":true}`: "once", `{"id":"a","start":true,"once":true}`: "once",
			`{"retry_failed":true}`: "retry_failed", `{"heartbeat":true}`: "heartbeat",
			`{"alive":true}`: "alive", `{"id":"a","alive":true,"heartbeat":true}`: "alive",
			`{"id":"a","alive":true,"stopped":true}`: "stopped",
		} {
			g.report("", body).invalid(field)
		}
		g.report("", `{"stopped":true}`).refuses(wire.CodeNotFound)
		g.report("exit=1", `{"start":true}`).invalid("start")
		g.report("exit=1", `{"id":"a","stopped":true}`).invalid("stopped")
		for rest, field := range map[string]string{
			`"job"},"schedule":"@reboot"`: "schedule", `"job"},"schedule":"@daily","ttl_ms":1000`: "schedule", `"job"},"tz":"Berlin"`: "tz", `"lock"},"ttl_ms":1000`: "subject",
		} {
			g.do("POST", wire.PathExpectations, `{"expectations":[{"subject":{"name":"job","kind":`+rest+`}]}`).invalid("expectations[0]." + field)
		}
		g.do("GET", "/v1/jobs/job", "").refuses(wire.CodeNotFound)
	})
}

func TestPingedLeaseIsShownAsAJob(t *testing.T) {
	_, c := newServer(t)
	c.ping("ttl=1h").is(201)
	if j := c.job("job"); j.State != wire.JobOK || j.TTLMS != 3_600_000 || len(j.Runs) != 1 {
		t.Errorf("a pinged lease: %+v", j)
	}
}

func TestJobsOfANamespaceAreLimited(t *testing.T) {
	testIncidents(t, func(_ *testing.T, g *guardedServer) {
		for i := range job.MaxJobsPerNS {
			j := job.Load(g.node.View, "default", fmt.Sprint(i))
			j.Pause()
			g.node.do(j.Command(0))
		}
		g.report("", "").refuses(wire.CodeQuotaExceeded)
		g.ping("").is(201)
		g.report("ns=shop", "").is(200)
		g.do("POST", "/v1/jobs/0/runs", "").is(200)
		g.do("POST", wire.PathExpectations, `{"expectations":[{"subject":{"kind":"job","name":"job"}}]}`).is(200)
		g.report("", "").is(200)
	})
}

func TestOnlyTheServiceOfAJobMayUseItsID(t *testing.T) {
	const declare = `{"expectations":[{"subject":{"kind":"job","name":"job"},"service":"db"}]}`
	for name, requests := range map[string][][2]string{
		"healthy":             {{pingPath + "?service=db&schedule=@daily"}},
		"failed":              {{pingPath + "?service=db&schedule=@daily&exit=1"}},
		"failed, and plain":   {{pingPath + "?service=db&exit=1"}},
		"paused":              {{pingPath + "?service=db"}, {"/v1/jobs/job/pause"}},
		"declared":            {{wire.PathExpectations, declare}},
		"declared over pings": {{pingPath + "?service=web"}, {wire.PathExpectations, declare}},
	} {
		t.Run(name, func(t *testing.T) {
			testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
				bound := func(service string) option {
					return showing(g.addToken(policy.Token{Role: wire.RoleService, IDs: []string{"*"}, Services: []string{service}}))
				}
				web, admin := bound("web"), showing(g.first)
				for _, r := range requests {
					if got := g.do("POST", r[0], r[1], admin); got.StatusCode >= 300 {
						t.Fatalf("%s: %s", r[0], got.body)
					}
				}
				for _, query := range []string{"", "service=", "service=web", "service=web&exit=1"} {
					g.ping(query, web).refuses(wire.CodeForbidden)
					g.do("POST", "/v1/jobs/job/runs?"+query, "", web).refuses(wire.CodeForbidden)
				}
				g.do("PUT", "/v1/leases/job", `{"service":"web"}`, web).refuses(wire.CodeForbidden)
				if got := g.do("PUT", "/v1/leases/job", "", web, header("If-None-Match", "*")); got.StatusCode < 400 {
					t.Errorf("a registration of an absent id: %s", got.Status)
				}
				g.do("POST", "/v1/jobs/job/runs?exit=1", "", bound("db")).is(200)
				g.do("DELETE", "/v1/jobs/job", "", admin).is(200)
				g.ping("service=web", web).is(201)
			})
		})
	}
}

func TestOptionsOfJobsAreAccepted(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		for _, r := range [][2]string{
			{pingPath + "?await_retry=true"},
			{pingPath + "?schedule=daily"},
			{pingPath + "?schedule=0+0+*+*+5L"},
			{"/v1/jobs/job/runs", `{"id":"a","heartbeat":true}`},
			{wire.PathExpectations, `"service":"db"`},
			{wire.PathExpectations, `"tags":["a"]`},
			{wire.PathExpectations, `"await_retry":true`},
			{wire.PathExpectations, `"schedule":"daily"`},
		} {
			if r[0] == wire.PathExpectations {
				r[1] = `{"expectations":[{"subject":{"kind":"job","name":"job"},` + r[1] + `}]}`
			}
			if got := g.do("POST", r[0], r[1]); got.StatusCode >= 300 {
				t.Errorf("%v: got %s, want a success", r, got.body)
			}
		}
	})
}

func TestSuccessDoesNotHideAStuckRunThatIsAlive(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		const sign = `{"id":"a","alive":true,"duration_ms":7200000}`
		g.do("POST", "/v1/jobs/job/runs?max_duration=1h", sign).is(200)
		g.ping("").is(200)
		if got := g.do("GET", "/v1/jobs/job", ""); !strings.Contains(string(got.body), `"state":"hung"`) {
			t.Errorf("after a success beside a stuck run: %s", got.body)
		}
	})
}

func TestPingOfAFailureThatAwaitsARetry(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		g.ping("grace=1h&await_retry=true&exit=1").is(201)
		if j := g.job("job"); j.RetryUntil != wallStart+3_600_000 || j.LastRun.Result != wire.RunFailed {
			t.Errorf("the job is %+v", j)
		}
		for _, query := range []string{"exit=2", "exit=3&await_retry=true"} {
			if gone := into[wire.Gone](g.ping(query).is(200)); gone.Certificate.Reason != "exit code 2" {
				t.Errorf("%s: %+v", query, gone.Certificate)
			}
		}
	})
}
