package api_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/consul"
	"github.com/rollcall/rollcall/api/wire"
)

func (g *guardedServer) putConsul(token wire.Credential, path, body string) {
	g.t.Helper()
	server, err := consul.New(consul.Config{Node: g.node, Access: g.api})
	if err != nil {
		g.t.Fatal(err)
	}

	w, r := httptest.NewRecorder(), httptest.NewRequest("PUT", "/v1/"+path, strings.NewReader(body))
	r.Header.Set("X-Consul-Token", token.Text())
	if server.ServeHTTP(w, r); w.Code != 200 {
		g.t.Fatalf("%s: %d %s", path, w.Code, w.Body)
	}
}

// follow makes the node get its results as a follower does.
func (n *node) follow() {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	n.forwards = true
}

// auditedChanges returns the actions of a token with their states, checks and changed fields.
func (g *guardedServer) auditedChanges(token wire.Credential) string {
	var words []string
	for _, line := range g.auditLines("token", token.ID) {
		for _, key := range []string{"action", "state", "check", "changed"} {
			if word, ok := line[key].(string); ok {
				words = append(words, word)
			}
		}
	}
	return strings.Join(words, " ")
}

func TestEveryChangeOfForeignTrafficIsAudited(t *testing.T) {
	critical := object{"status": "critical", "output": "503"}
	steps := []struct {
		change object
		want   string
	}{
		{object{"check": critical}, "drain draining critical"},
		{object{"check": object{"status": "critical", "output": "502"}}, ""},
		{object{"check": object{"status": "passing"}}, "drain alive passing"},
		{object{"check": object{"status": "passing"}}, ""},
		{object{"address": "192.0.2.9", "port": 81}, "update address,port"},
		{object{"address": "192.0.2.9"}, ""},
		{object{"tags": []string{"old"}}, "update tags"},
		{object{"merge_meta": object{"weight": "0"}}, "update weight"},
		{object{"merge_meta": object{"load": "7"}}, ""},
		{object{"meta": object{}}, "update weight"},
		{object{"state": "draining", "port": 82}, "drain draining port"},
		{object{"state": "alive"}, "drain alive"},
	}
	for _, transport := range []string{"HTTP", "session"} {
		testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
			g.node.follow()
			holder := g.addRole(wire.RoleService, "web-*")
			for _, own := range []bool{true, false} {
				id := fmt.Sprint("web-", own)
				epoch := into[wire.Grant](g.do("PUT", "/v1/leases/"+id, `{"port":80}`, showing(holder)).is(201)).Epoch
				for _, step := range steps {
					token, want := holder, ""
					if !own {
						token, want = g.addRole(wire.RoleService, "web-*"), step.want
					}

					body := object{"epoch": epoch}
					maps.Copy(body, step.change)
					if transport == "HTTP" {
						text, _ := json.Marshal(body)
						g.do("PATCH", "/v1/leases/"+id, string(text), showing(token)).is(200)
					} else {
						body["id"] = id
						g.dialSession(showing(token)).request(wire.OpUpdate, body).ok(t)
					}

					if got := g.auditedChanges(token); got != want {
						t.Errorf("%s, own %v, %v: audited %q, want %q", transport, own, step.change, got, want)
					}
				}
			}
		})
	}
}

func TestForeignPingsAreAudited(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		g.node.follow()
		holder := g.addRole(wire.RoleService, "web-*")
		for i, step := range [][2]string{
			{"?meta.load=7", ""},
			{"?port=81", "update port"},
			{"?meta.weight=0", "update weight"},
			{"?service=other", "replace"},
			{"?failed=true", "leave"},
		} {
			token, path := g.addRole(wire.RoleService, "web-*"), fmt.Sprintf("/v1/leases/web-%d/ping", i)
			g.do("POST", path+"?ttl=1m&service=web&port=80", "", showing(holder)).is(201)
			g.do("POST", path+"?port=79", "", showing(holder)).is(200)
			g.do("POST", path, "", showing(token)).is(200) // no proof of ownership
			g.do("POST", path+step[0], "", showing(token)).is(200)
			if got := g.auditedChanges(token) + g.auditedChanges(holder); got != step[1] {
				t.Errorf("%s: audited %q, want %q", step[0], got, step[1])
			}
		}
	})
}

func TestChangesOfTrafficInTheConsulAPIAreAudited(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		const register, check = "agent/service/register", `"Name":"a","Check":{"TTL":"1m","Status":"passing"}`
		for _, step := range [][3]string{
			{register, `{` + check + `}`, ""},
			{register, `{` + check + `}`, ""},
			{register, `{"Port":81,` + check + `}`, "update port"},
			{register, `{"Port":81,"Weights":{"Passing":9,"Warning":1},` + check + `}`, "update weights"},
			{"agent/check/warn/service:a", "", "update warning"},
			{"agent/check/fail/service:a", "", "drain draining critical"},
			{"agent/check/pass/service:a", "", "drain alive passing"},
			{"agent/check/pass/service:a?note=fine", "", ""},
			{"catalog/register", `{"Node":"db","Address":"192.0.2.1"}`, ""},
			{"catalog/register", `{"Node":"db","Address":"192.0.2.2"}`, "update address"},
		} {
			token := g.addRole(wire.RoleService, "*")
			g.putConsul(token, step[0], step[1])
			if got := g.auditedChanges(token); got != step[2] {
				t.Errorf("%q: audited %q", step, got)
			}
		}
	})
}

func TestClosingASessionWithAForeignInstanceIsAudited(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		token := g.addRole(wire.RoleService, "web-*")
		epoch := into[wire.Grant](g.do("PUT", "/v1/leases/web-1", `{"port":80,"leave_on_close_ms":0}`, showing(g.first)).is(201)).Epoch

		s := g.dialSession(showing(token))
		s.request(wire.OpHeartbeat, object{"id": "web-1", "epoch": epoch, "seq": 1}).ok(t)
		s.sendRaw(websocket.CloseMessage, string(websocket.FormatCloseMessage(websocket.CloseNormalClosure, "")))
		s.expectClose(websocket.CloseNormalClosure)
		time.Sleep(time.Second)
		synctest.Wait()

		if got := g.auditedChanges(token); got != "leave" {
			t.Errorf("audited %q", got)
		}
	})
}

func TestReportsCannotFloodTheAuditLog(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		holder, other, epoch := g.addRole(wire.RoleService, "*"), g.addRole(wire.RoleService, "*"), g.addLease("a")
		patch := func(token wire.Credential, member string) {
			g.do("PATCH", "/v1/leases/a", fmt.Sprintf(`{"epoch":%d,%s}`, epoch, member), showing(token)).is(200)
		}

		for range 30 {
			patch(holder, `"check":{"status":"critical"}`)
			patch(holder, `"check":{"status":"passing"}`)
		}
		if n := len(g.auditLines("token", holder.ID)); n != 10 {
			t.Errorf("60 reports left %d records", n)
		}

		patch(other, `"check":{"status":"critical"}`)
		patch(holder, `"state":"draining"`)
		if g.auditedChanges(other) != "drain draining critical" || !strings.HasSuffix(g.auditedChanges(holder), "drain draining") {
			t.Errorf("the flood hides records:\n%s", &g.audit)
		}
	})
}

func TestIndeterminateBatchesAndPatchesAreAudited(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		token, epoch := g.addRole(wire.RoleGateway), g.addLease("a")
		g.addLease("b")
		s, batch := g.dialSession(showing(token)), []object{{"id": "a"}, {"id": "new"}, {"id": "b"}}

		g.node.failWrites(api.ErrOverloaded) // certainly without effect
		s.request(wire.OpRegistrations, object{"leases": batch})
		s.request(wire.OpUpdate, object{"id": "a", "epoch": epoch, "port": 81})

		g.node.failWrites(api.ErrNoLeader)
		s.request(wire.OpRegistrations, object{"leases": batch})
		s.request(wire.OpUpdate, object{"id": "a", "epoch": epoch, "merge_meta": object{"load": "7"}})
		s.request(wire.OpUpdate, object{"id": "a", "epoch": epoch, "port": 81})

		if got := g.auditedActions(token); got != "replace a failed;replace b failed;update a failed;" {
			t.Errorf("audited %q", got)
		}
	})
}
