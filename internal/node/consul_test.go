package node

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/consul"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
)

// consulClient calls the Consul API of one node without a port, which virtual time cannot have.
type consulClient struct {
	t      *testing.T
	server *consul.Server
	token  string
}

func (c *cluster) startConsul(r *runningNode) consulClient {
	server, err := consul.New(consul.Config{Node: r.Node, Access: r.api})
	if err != nil {
		c.t.Fatal(err)
	}
	go server.Run(r.ctx)
	return consulClient{t: c.t, server: server}
}

// startConsulOnFollowers starts three nodes, of which the leader does not serve the Consul API.
func (c *cluster) startConsulOnFollowers() (a, b consulClient) {
	c.startThreeNodes()
	sleep(15 * time.Second) // the leader raises the rules level
	for _, r := range c.nodes {
		if r != c.awaitLeader() {
			a, b = b, c.startConsul(r)
		}
	}
	return a, b
}

// want sends "METHOD path body", and checks the status and a part of the answer.
func (c consulClient) want(request string, status int, text string) answer {
	c.t.Helper()
	parts := strings.SplitN(request+" ", " ", 3)
	w, r := httptest.NewRecorder(), httptest.NewRequest(parts[0], "https://localhost/v1/"+parts[1], strings.NewReader(parts[2]))
	r.Header.Set("X-Consul-Token", c.token)
	if c.server.ServeHTTP(w, r); w.Code != status || !strings.Contains(w.Body.String(), text) {
		c.t.Errorf("%s: %d %s\nwant %d %s", request, w.Code, w.Body, status, text)
	}
	return answer{w.Code, w.Header(), w.Body.Bytes()}
}

func (c *cluster) wantLeaseState(id, want string) {
	c.t.Helper()
	if got := c.readLease(c.awaitLeader(), id).State; got != want {
		c.t.Errorf("lease %s is %s, want %s", id, got, want)
	}
}

func TestConsulChecksExpireAndReviveAcrossAFailover(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		a, b := c.startConsulOnFollowers()
		a.want(`PUT agent/service/register {"Name":"db"}`, 200, "")
		a.want(`PUT agent/service/register {"Name":"web","Check":{"TTL":"10s","DeregisterCriticalServiceAfter":"1m"}}`, 200, "")
		b.want("PUT agent/check/pass/service:web?note=fine", 200, "")
		index := a.want("GET health/service/web?passing", 200, "fine").header.Get("X-Consul-Index")

		old := c.awaitLeader()
		c.killNode(old)
		b.want("GET health/service/web?passing", 200, "fine")
		b.want("GET health/service/web?index="+index, 200, "TTL expired (last output before timeout follows): fine")
		sleep(30 * time.Second)
		c.wantLeaseState("web", "expired")

		restarted := c.startConsul(c.startNodeAt(old.name, old.host, config.Config{BootstrapExpect: 3}))
		c.awaitReady()
		restarted.want("GET health/service/web?index="+index, 200, "TTL expired")
		restarted.want("PUT agent/check/pass/service:web", 200, "")
		c.wantLeaseState("web", "alive")
		sleep(65 * time.Second)
		a.want("GET agent/health/service/id/web", 503, "TTL expired")
		sleep(10 * time.Second)
		a.want("GET catalog/services", 200, `{"db":[]}`)
		a.want("PUT agent/check/pass/service:web", 404, "Unknown check")
		c.wantLeaseState("db", "alive")
	})
}

func TestDrainOfACriticalConsulServiceOutlastsItsTTL(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		a, b := c.startConsulOnFollowers()
		setState := func(state string) {
			leader := c.awaitLeader()
			c.mustRequest(leader, "PATCH", "/v1/leases/web", wire.Patch{Epoch: c.readLease(leader, "web").Epoch, State: &state}, 200)
		}
		a.want(`PUT agent/service/register {"Name":"web","Check":{"TTL":"3s"}}`, 200, "")
		setState("draining")
		sleep(10 * time.Second)
		c.wantLeaseState("web", "expired")
		b.want("PUT agent/check/pass/service:web?note=up", 200, "")
		c.wantLeaseState("web", "draining")
		setState("alive")
		a.want("GET health/service/web?passing", 200, `"Output":"up"`)

		b.want("PUT agent/check/pass/service:web?note=deferred", 200, "")
		sleep(10 * time.Second)
		a.want("GET health/checks/web", 200, "follows): deferred")
	})
}

func TestEachConsulCheckAndSessionHasItsOwnTTL(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		a, b := c.startConsulOnFollowers()
		var kept, silent struct{ ID string }
		a.want(`PUT session/create {"TTL":"10s"}`, 200, "").decodeInto(c.t, &kept)
		a.want(`PUT session/create {"TTL":"10s"}`, 200, "").decodeInto(c.t, &silent)
		a.want(`PUT agent/check/register {"Name":"cron","TTL":"5s","Status":"passing"}`, 200, "")
		a.want(`PUT agent/service/register {"Name":"web","Checks":[{"TTL":"10s"},{"TTL":"22s","Status":"passing"}]}`, 200, "")
		for range 5 {
			b.want("PUT agent/check/pass/service:web:1", 200, "")
			b.want("PUT session/renew/"+kept.ID, 200, kept.ID)
			c.wantLeaseState("web", "alive")
			sleep(5 * time.Second)
		}
		c.wantLeaseState("web", "draining")
		a.want("GET health/state/critical", 200, `"cron"`)
		a.want("GET session/info/"+kept.ID, 200, kept.ID)
		a.want("PUT session/renew/"+silent.ID, 404, "not found")
		a.want("PUT agent/check/pass/service:web:2", 200, "")
		c.wantLeaseState("web", "alive")
	})
}

func TestConcurrentConsulReportsThroughAllNodesAreKept(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		a, b := c.startConsulOnFollowers()
		clients := []consulClient{a, b, c.startConsul(c.awaitLeader())}
		a.want(`PUT agent/service/register {"Name":"web","Checks":[{"TTL":"3s"},{"TTL":"3s"}]}`, 200, "")
		for round := range 12 {
			var reports sync.WaitGroup
			for i := range 12 { // every other round has a single note, and the last ones are only renewals
				note := fmt.Sprint(i * max(0, 6-round) * (round % 2))
				reports.Go(func() {
					clients[i%3].want(fmt.Sprintf("PUT agent/check/pass/service:web:%d?note=%s", 1+i%2, note), 200, "")
				})
			}
			reports.Wait()
			sleep(2 * time.Second)
			b.want("GET agent/health/service/id/web?format=text", 200, "passing")
		}
		a.want("PUT agent/check/fail/service:web:1", 200, "")
		b.want("PUT agent/check/pass/service:web:1?note=0", 200, "")
		c.wantLeaseState("web", "alive")
	})
}

func TestTheConsulAPIChecksTokens(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		s := c.startSecuredNodes(1)
		nobody := c.startConsul(c.awaitLeader())
		with := func(token string) consulClient { return consulClient{c.t, nobody.server, token} }
		readerToken := s.createToken(wire.NewToken{Role: wire.RoleReader})
		reader, admin := with(readerToken.Token), with(s.adminToken)
		bound := with(s.createToken(wire.NewToken{Role: wire.RoleService, IDs: []string{"own*"}}).Token)
		elsewhere := with(s.createToken(wire.NewToken{Role: wire.RoleReader, Namespaces: []string{"other"}}).Token)

		bound.want(`PUT agent/service/register {"Name":"own","Check":{"TTL":"1m"}}`, 200, "")
		bound.want("PUT agent/check/pass/service:own", 200, "")
		bound.want(`PUT agent/service/register {"Name":"own","Check":{"TTL":"1m","CheckID":"service:web"}}`, 403, "Permission denied")
		var session struct{ ID string }
		admin.want("PUT session/create", 200, "").decodeInto(c.t, &session)
		for _, write := range []string{
			`agent/service/register {"Name":"web"}`, `agent/check/register {"Name":"own2","TTL":"1m","ServiceID":"web"}`,
			"agent/check/fail/own2", "agent/check/deregister/own2", "agent/service/maintenance/web?enable=1",
			"agent/service/deregister/web", `catalog/register {"Node":"own","Address":"h"}`, `catalog/deregister {"Node":"own"}`,
			"session/create", "session/renew/" + session.ID, "session/destroy/" + session.ID,
		} {
			for _, refused := range []consulClient{nobody, reader, bound} {
				refused.want("PUT "+write, 403, "Permission denied")
			}
			admin.want("PUT "+write, 200, "")
		}
		nobody.want("GET status/leader", 200, ":7701")
		nobody.want("GET status/peers", 200, ":7701")
		for _, read := range []string{"catalog/services", "agent/self"} {
			reader.want("GET "+read, 200, "")
			nobody.want("GET "+read, 403, "Permission denied")
			elsewhere.want("GET "+read, 403, "Permission denied")
		}
		admin.want("GET agent/members", 200, `"n1"`)
		if a := s.admin.send(s.adminToken, "GET /v1/alive?ns=consul:default", ""); a.status != 400 {
			c.t.Errorf("the namespace of records: %d %s", a.status, a.body)
		}

		index := reader.want("GET catalog/services", 200, "own").header.Get("X-Consul-Index")
		var blocked sync.WaitGroup
		blocked.Go(func() { reader.want("GET catalog/services?wait=5s&index="+index, 403, "ACL not found") })
		sleep(time.Second)
		s.mustAdmin("DELETE "+wire.PathTokens+"/"+readerToken.ID, "", nil)
		blocked.Wait()
	})
}
