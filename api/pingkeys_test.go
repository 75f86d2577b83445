package api_test

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/policy"
)

func (c *client) addPingKey(body string, options ...option) wire.PingKey {
	c.t.Helper()
	return into[wire.PingKey](c.do("POST", wire.PathPingKeys, body, options...).is(201))
}

func TestEverySignalByEveryMethod(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		const rid = "?rid=0b9f6c1e-52a7-4d08-9c3b-7e41a5d2f860"
		key := g.addPingKey(`{"jobs":["*"]}`).Key
		for _, method := range []string{"GET", "HEAD", "POST"} {
			url := "/ping/" + key + "/" + method
			for _, step := range [][3]string{ // the rest of the URL; the status; the state, the number of runs and the reason
				{"?create=1", "201 Created", "ok 1"},
				{"/start" + rid, "200 OK", "running 2"},
				{"/log", "200 OK", "running 2"},
				{"/0?rid=another", "200 OK", "ok 3"},
				{rid, "200 OK", "ok 3"},
				{"/fail?create=1&unknown=1", "200 OK", "failed 4"},
				{"/log", "200 OK", "failed 4"},
				{"", "200 OK", "ok 5"},
				{"/255", "200 OK", "failed 6 exit code 255"},
				{"/KILL", "200 OK", "failed 7 killed by signal 9 (SIGKILL)"},
				{"/RTMIN+0", "200 OK", "failed 8 killed by signal 34 (SIGRTMIN+0)"},
			} {
				r := g.do(method, url+step[0], "")
				if r.Status != step[1] || method != "HEAD" && string(r.body) != step[1][4:] || r.Header.Get("Ping-Body-Limit") == "" {
					t.Errorf("%s %s: %s %v %s", method, step[0], r.Status, r.Header, r.body)
				}
				if j := g.job(method); strings.TrimSpace(fmt.Sprintln(j.State, len(j.Runs), j.Runs[0].Reason)) != step[2] {
					t.Errorf("%s %s: got %+v, want %s", method, step[0], j, step[2])
				}
			}
			for rest, status := range map[string]int{"/256": 400, "/-1": 400, "/stop": 400, "?rid=a/b": 400, "-new": 404, "-new?create=0": 404} {
				g.do(method, url+rest, "").is(status)
			}
		}
		for _, sloppy := range []string{"/GET/", "//GET", "/GET//start"} {
			g.do("HEAD", "/ping/"+key+sloppy, "").is(200)
		}
		for _, path := range []string{pingPath, "/v1/jobs/job/runs"} {
			g.do("GET", path, "").is(405)
			g.do("HEAD", path, "").is(405)
		}
	})
}

func TestPingStoresTheCleanEndOfItsOutput(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		keeps, drops := g.addPingKey(`{"jobs":["job"],"keep_output":true}`).Key, g.addPingKey(`{"jobs":["job"]}`).Key
		filler, secrets := strings.Repeat("-", wire.MaxRunOutput-20), g.first.Text()+" /ping/"+drops+"/job"
		for i, c := range []struct{ key, signal, body, want string }{
			{drops, "fail", "password", ""},
			{drops, "log", "password", ""},
			{keeps, "log", "a=b&c", "a=b&c"},
			{keeps, "0", strings.Repeat("é", 2<<20) + "end", strings.Repeat("é", wire.MaxRunOutput/2-2) + "end"},
			{keeps, "1", "\x00\x1b[31mred\x1b[0m\xff\r\n", "red\ufffd\n"},
			{keeps, "0", secrets, "[token] /ping/[ping key]/job"},
			{keeps, "0", keeps + filler, "[ping key]" + filler},
		} {
			g.send("POST", "/ping/"+c.key+"/job/"+c.signal, []byte(c.body), header("Content-Type", "application/x-www-form-urlencoded")).is(200)
			if got := g.job("job").Runs[0].Output; got != c.want {
				t.Errorf("case %d: stored %d bytes: %.80q", i, len(got), got)
			}
		}
		g.report("", fmt.Sprintf(`{"output":%q}`, secrets)).is(200)
		if got := g.job("job").Runs[0].Output; got != "[token] /ping/[ping key]/job" {
			t.Errorf("a run has stored %q", got)
		}
	})
}

func TestPingKeyReachesOnlyItsJobsOnAnOpenCluster(t *testing.T) {
	_, c := newServer(t)
	key := into[wire.PingKey](c.do("POST", "/v1/ping-keys?ns=shop", `{"jobs":["job","nas-*"]}`).is(201))
	for _, path := range []string{"job", "/job", "none/job", key.ID + "/job", key.Key + "a/job", key.Key + "/job2", key.Key + "/nas"} {
		c.do("POST", "/ping/"+path+"?create=1", "").refuses(wire.CodeNotFound)
	}
	c.do("GET", "/ping/"+key.Key+"/job?ns=default&service=pay&ttl=1s", "").is(200)
	c.do("GET", "/v1/jobs/job", "").refuses(wire.CodeNotFound)
	if j := c.job("job?ns=shop"); j.Service != "" || j.TTLMS+j.GraceMS != wire.DefaultPingTTL.Milliseconds() {
		t.Errorf("the key has made %+v", j)
	}
	c.register("nas-1?ns=shop", "")
	c.do("GET", "/ping/"+key.Key+"/nas-1/fail?create=1", "").refuses(wire.CodeSuperseded)

	c.do("DELETE", "/v1/ping-keys/"+key.ID, "").refuses(wire.CodeNotFound)
	for range 2 {
		c.do("DELETE", "/v1/ping-keys/"+key.ID+"?ns=shop", "").is(200)
	}
	c.do("GET", "/ping/"+key.Key+"/job", "").refuses(wire.CodeNotFound)
	for ns, want := range map[string]int{"default": 0, "shop": 1} {
		if keys := into[wire.PingKeys](c.do("GET", "/v1/ping-keys?ns="+ns, "").is(200)).Keys; len(keys) != want || want == 1 && keys[0].RevokedAt == 0 {
			t.Errorf("%s has %+v", ns, keys)
		}
	}
}

func TestPingKeysAndTokensAreKeptApart(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		token := g.addToken(policy.Token{Role: wire.RoleAdmin, Namespaces: []string{"default"}})
		key, admin := g.addPingKey(`{"jobs":["job"]}`, showing(token)), showing(g.first)
		g.ping("", header("Authorization", "Bearer "+key.Key)).refusesCaller(wire.ReasonUnknownToken)
		g.do("GET", "/ping/"+token.Text()+"/job", "").refusesCaller(wire.ReasonNoToken)
		g.do("GET", "/ping/rcp_"+strings.TrimPrefix(token.Text(), wire.TokenPrefix)+"/job?create=1", "", admin).refuses(wire.CodeNotFound)
		g.do("DELETE", "/v1/tokens/"+key.ID, "", admin).refuses(wire.CodeNotFound)
		g.do("DELETE", "/v1/ping-keys/"+token.ID, "", admin).refuses(wire.CodeNotFound)
		g.do("POST", wire.PathTokens, `{"role":"`+policy.PingRole+`"}`, admin).invalid("role")
		if list := string(g.do("GET", wire.PathTokens, "", admin).is(200).body); strings.Contains(list, key.ID) {
			t.Errorf("the tokens include the key: %s", list)
		}
		g.do("GET", "/ping/"+key.Key+"/job", "").is(200)
	})
}

func TestPingKeyIsNeverShownAgain(t *testing.T) {
	var shown auditBuffer
	config := api.Config{Access: api.AccessConfig{Mode: api.AccessOptional}, Logger: slog.New(slog.NewJSONHandler(&shown, &slog.HandlerOptions{Level: slog.LevelDebug}))}
	testGuarded(t, config, func(t *testing.T, g *guardedServer) {
		key := g.addPingKey(`{"jobs":["job"]}`)
		send := func(method, paths string) {
			for path := range strings.FieldsSeq(strings.ReplaceAll(paths, "KEY", key.Key)) {
				r := g.do(method, path, "", header("Traceparent", "00-"+strings.Repeat("1", 32)+"-"+strings.Repeat("2", 16)+"-01"))
				fmt.Fprintln(&shown, r.Header, string(r.body))
			}
		}
		for _, method := range []string{"GET", "POST", "DELETE", "OPTIONS"} {
			send(method, `/ping/KEY/job /ping/KEY/job/fail /ping/KEY /ping/KEY/other /ping/KEYa/job /ping/job/KEY /ping/KEY/job/KEY /ping/KEY/job/0/KEY /ping/KEY%2Fjob
				/ping/ping/KEY/job /KEY/job /v1/ping/KEY/job /ping/KEY/job?rid=KEY /v1/ping-keys/KEY /v1/tokens/KEY /v1/jobs/KEY /v1/jobs?KEY`)
		}
		g.node.fail = errors.New("on purpose")
		send("GET", "/ping/KEY/job")
		g.node.fail = nil
		send("DELETE", "/v1/ping-keys/"+key.ID)
		send("GET", "/ping/KEY/job /metrics /v1/ping-keys /v1/access/unsecured /v1/jobs/job /v1/events")

		all := shown.String() + g.audit.String()
		for line := range strings.Lines(all) {
			if strings.Contains(line, key.Key[len(key.Key)-20:]) {
				t.Errorf("the key is in %s", line)
			}
		}
		for _, want := range []string{`"DEBUG"`, `"request failed"`, `"ping_key_create"`, `"ping_key_revoke"`, `"refusal","token":"` + key.ID} {
			if !strings.Contains(all, want) {
				t.Errorf("the logs lack %s", want)
			}
		}
	})
}

func TestPingKeysAreLimited(t *testing.T) {
	testIncidents(t, func(_ *testing.T, g *guardedServer) {
		for _, jobs := range []string{"", `"a*b"`, strings.Repeat(`"a",`, wire.MaxTokenBindings) + `"a"`} {
			g.do("POST", wire.PathPingKeys, `{"jobs":[`+jobs+`]}`).refuses(wire.CodeInvalidRequest)
		}
		const body = `{"jobs":["job"]}`
		fill := func(ns string, n int) {
			for range n {
				g.addToken(policy.Token{Role: policy.PingRole, Namespaces: []string{ns}})
			}
		}
		fill("default", 999)
		last := g.addPingKey(body)
		g.do("POST", wire.PathPingKeys, body).refuses(wire.CodeQuotaExceeded)
		g.do("DELETE", "/v1/ping-keys/"+last.ID, "").is(200)
		fill("shop", 4000)
		g.addPingKey(body)
		g.do("POST", "/v1/ping-keys?ns=lab", body).refuses(wire.CodeQuotaExceeded)
	})
}

func TestPingKeyCannotStandInForAnInstance(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		url := "/ping/" + g.addPingKey(`{"jobs":["db-*"]}`).Key + "/"
		g.node.kill("default", "db-1", "")
		g.node.evaluate()
		g.node.kill("default", "db-2", "db")
		g.do("POST", wire.PathExpectations, `{"expectations":[{"subject":{"kind":"instance","name":"db-3"}}]}`).is(200)
		for _, id := range []string{"db-1", "db-2", "db-3"} {
			g.do("GET", url+id+"?create=1", "").refuses(wire.CodeNotFound)
		}
		g.node.do(&registry.Serve{Term: 1, ClusterID: "c1", Retention: registry.Retention{History: history.Limits{EndMS: 1000}}})
		g.node.pass(time.Minute)
		g.do("GET", "/v1/leases/db-1", "").is(404) // only its incident is left
		g.do("GET", url+"db-1?create=1", "").refuses(wire.CodeNotFound)
		g.do("POST", wire.PathExpectations, `{"expectations":[{"subject":{"kind":"job","name":"db-1"}}]}`).is(200)
		g.do("GET", url+"db-1", "").is(200)
	})
}

func TestPingKeyGivesItsJobsAServiceAndTags(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		const body = `{"jobs":["*"],"service":"nas","tags":["storage"]}`
		key := g.addPingKey(body)
		g.ping("service=db").is(201)
		for id, want := range map[string]string{"new": "nas [storage]", "job": "db [storage]"} {
			g.do("GET", "/ping/"+key.Key+"/"+id+"/fail?create=1", "")
			g.node.evaluate()
			if in := g.incidents("?service=" + strings.Fields(want)[0]).Incidents; len(in) != 1 || fmt.Sprint(in[0].Service, " ", in[0].Failures[0].Tags) != want {
				t.Errorf("%s: %+v, want %s", id, in, want)
			}
		}
		if key.Service != "nas" || len(key.Tags) != 1 {
			t.Errorf("the key is shown as %+v", key)
		}
	})
}
