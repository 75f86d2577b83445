package node

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
)

func aliveOf(service string) string {
	return fmt.Sprintf(`service_alive{namespace="default",service=%q}`, service)
}

func expiredOf(service string) string {
	return fmt.Sprintf(`service_expired_total{namespace="default",service=%q}`, service)
}

func (c *cluster) registerInstance(id, service string, ttl time.Duration) wire.Grant {
	c.t.Helper()
	return c.register(id, wire.Registration{Service: service, TTLMS: ttl.Milliseconds()})
}

func TestServiceMetricsFollowInstancesOnEveryNode(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		c.registerInstance("web-1", "web", 5*time.Second)
		c.registerInstance("web-2", "web", 5*time.Second)
		leaves := c.registerInstance("web-3", "web", time.Hour)
		c.startConsul(c.awaitLeader()).want(`PUT agent/service/register {"Name":"db"}`, 200, "")
		sleep(time.Second)
		c.wantOnAll(samples{aliveOf("web"): 3, expiredOf("web"): 0, aliveOf("db"): 1, "services_unlisted": 0})
		c.leave("web-3", leaves.Epoch)
		sleep(10 * time.Second)
		c.wantOnAll(samples{aliveOf("web"): 0, expiredOf("web"): 2, aliveOf("db"): 1, expiredOf("db"): 0})
	})
}

func TestRoomsAndContendersHaveNoSeries(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		start := func() *runningNode {
			r := c.startNodeAt("n1", testHost(1), config.Config{BootstrapExpect: 1, ServiceMetrics: 1})
			c.awaitReady()
			return r
		}
		r := start()
		sleep(time.Second) // the counters begin at the next tick
		for _, ttl := range []int64{1000, 3_600_000} {
			id := fmt.Sprint("private-", ttl)
			device := c.register(id, wire.Registration{Service: "private-app", Owner: "private-ann", TTLMS: ttl})
			c.register(id+".room", wire.Registration{Service: "private-room", Parent: &wire.Parent{ID: id, Epoch: device.Epoch}})
			c.register("job:"+id, wire.Registration{Lock: "job", TTLMS: ttl})
		}
		c.registerGateway(1)
		sleep(5 * time.Second)
		for _, acquisitions := range []float64{2, 0} {
			page := c.mustRequest(r, "GET", wire.PathMetrics, nil, 200)
			if text := string(page.body); strings.Contains(text, "private-") || strings.Contains(text, "sensors") {
				c.t.Errorf("a private name is in the metrics:\n%s", text)
			}
			parseSamples(c.t, page).want(c.t, samples{
				aliveOf("web"): 1, "services_unlisted": 0,
				`lock_holders{lock="job",namespace="default"}`: 1, `lock_acquisitions_total{lock="job",namespace="default"}`: acquisitions,
			})
			c.killNode(r)
			r = start()
		}
	})
}

func TestRestartsAndRestoresCountNoExpiry(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		c.registerInstance("a", "before", time.Second)
		sleep(5 * time.Second)
		away := c.anyFollower()
		c.killNode(away)
		c.registerInstance("b", "meanwhile", time.Second)
		sleep(5 * time.Second)
		away = c.startNode(number(away), 3)
		c.awaitReady()
		c.scrape(away).want(c.t, samples{aliveOf("before"): 0, expiredOf("before"): 0, aliveOf("meanwhile"): 0, expiredOf("meanwhile"): 0})

		c.registerInstance("c", "after", time.Second)
		sleep(5 * time.Second)
		c.wantOnAll(samples{aliveOf("after"): 0, expiredOf("after"): 1})

		backup, _ := c.makeForeignBackup()
		c.restoreBackup(c.awaitLeader(), "?force=true", backup)
		sleep(time.Second)
		c.wantOnAll(samples{aliveOf("after"): absent, expiredOf("after"): absent, aliveOf("web"): 1, expiredOf("web"): 0})
	})
}

func TestServiceMetricsAreBoundedOrOff(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		restart := func(limit int) {
			for _, r := range c.nodes {
				r.stopAndCheck(c.t)
			}
			c.startNodeAt("n1", testHost(1), config.Config{BootstrapExpect: 1, ServiceMetrics: limit})
			c.awaitReady()
		}
		restart(2)
		c.registerInstance("web", "web", time.Hour)
		c.leave("zoo", c.registerInstance("zoo", "zoo", time.Hour).Epoch)
		for i := range 5 {
			c.registerInstance(fmt.Sprint("flood", i), fmt.Sprint("flood", i), time.Hour)
		}
		want := samples{aliveOf("web"): 1, aliveOf("zoo"): 0, aliveOf("flood0"): absent, "services_unlisted": 5}
		c.wantOnAll(want)
		restart(2)
		c.wantOnAll(want)
		restart(-1)
		c.wantOnAll(samples{aliveOf("web"): absent, "services_unlisted": absent})
	})
}

func TestMailMetrics(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		const box = "/v1/mailboxes/a"
		r := c.startNodeAt("n1", testHost(1), config.Config{BootstrapExpect: 1, Mail: config.Mail{MaxAttempts: 1}})
		c.awaitReady()
		var sent wire.Sent
		for range 3 {
			c.mustRequest(r, "POST", box+"/messages", wire.NewMessage{Body: json.RawMessage("1234")}, 201).decodeInto(c.t, &sent)
		}
		c.mustRequest(r, "POST", box+"/nack", wire.Nack{IDs: []string{sent.ID}}, 200)
		c.wantOnAll(samples{"mail_messages": 2, "dead_letters": 1, "mail_bytes": 3*(4+128) + 384, "mail_limit_bytes": 4 << 30})
		c.mustRequest(r, "POST", box+"/dead/"+sent.ID+"/requeue", nil, 201)
		c.wantOnAll(samples{"mail_messages": 3, "dead_letters": 0})
	})
}

func TestTokenMetricsShowOnlyIDsOfExpiringTokens(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		s := c.startSecuredNodes(1)
		series := func(t wire.CreatedToken) string { return fmt.Sprintf("token_expiry_timestamp_seconds{token=%q}", t.ID) }
		asked := wire.NewToken{Role: wire.RoleReader, Name: "private-name", Namespaces: []string{"tenant"}, ExpiresInMS: 3_600_000}
		expiring, revoked, lasting := s.createToken(asked), s.createToken(asked), s.createToken(wire.NewToken{Role: wire.RoleReader})
		s.mustAdmin("DELETE "+wire.PathTokens+"/"+revoked.ID, "", nil)

		page := s.admin.send(lasting.Token, "GET /metrics", "")
		got := parseSamples(c.t, page)
		got.want(c.t, samples{series(revoked): absent, series(lasting): absent, tlsSeries: absent})
		if left := got[series(expiring)] - float64(time.Now().Unix()); left < 3590 || left > 3601 {
			c.t.Errorf("the token expires in %v s, want an hour", left)
		}
		if strings.Contains(string(page.body), asked.Name) {
			c.t.Error("the name of a token is in the metrics")
		}
		if a := s.admin.send(expiring.Token, "GET /metrics", ""); a.status != 403 {
			c.t.Errorf("a tenant reads the metrics: %d, want 403", a.status)
		}
	})
}

const tlsSeries = `tls_certificate_expiry_timestamp_seconds{certificate="tls-cert"}`

// writeChain writes a key and certificates with these expiries to one file.
func writeChain(t *testing.T, path string, expiries ...time.Time) {
	t.Helper()
	must := func(der []byte, err error) []byte {
		if err != nil {
			t.Fatal(err)
		}
		return der
	}
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	text := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))})
	for _, expiry := range expiries {
		c := &x509.Certificate{NotAfter: expiry, DNSNames: []string{"example.com"}}
		der := must(x509.CreateCertificate(rand.Reader, c, c, key.Public(), key))
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	must(nil, os.WriteFile(path, text, 0o600))
}

func TestCertificateMetricFollowsTheChainAndItsReload(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		file := filepath.Join(c.dir, "chain.pem")
		soon, later, last := time.Now().Add(time.Hour), time.Now().Add(2*time.Hour), time.Now().Add(3*time.Hour)
		writeChain(c.t, file, later, soon)
		c.startNodeAt("n1", testHost(1), config.Config{BootstrapExpect: 1, Security: config.Security{TLSCert: file, TLSKey: file}})
		c.awaitReady()
		client := (&securedCluster{cluster: c}).newClient(testHost(1), viaNetHTTP)
		client.transport.TLSClientConfig.InsecureSkipVerify = true
		parseSamples(c.t, client.send("", "GET /metrics", "")).want(c.t, samples{tlsSeries: float64(soon.Unix())})
		writeChain(c.t, file, later, last)
		sleep(2 * time.Second)
		parseSamples(c.t, client.send("", "GET /metrics", "")).want(c.t, samples{tlsSeries: float64(later.Unix())})
	})
}
