//go:build e2e && clients

package e2e_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/proxytest"
)

// TestProxiesCarryTheFourJobs runs the configurations of docs/operating/proxies.md. Each proxy has a
// namespace of its own.
func TestProxiesCarryTheFourJobs(t *testing.T) {
	t.Parallel()
	needs(t, "nginx", "haproxy", "caddy", "openssl")
	var groups sync.WaitGroup // not t.Parallel, whose few places these would take to wait
	defer groups.Wait()
	for _, mode := range []string{"open", "secured"} {
		c := startProxiedCluster(t, mode, rollcall, len(proxyPrograms))
		c.awaitRules(t)
		for i, program := range proxyPrograms {
			groups.Go(func() {
				t.Run(mode+"/"+program.Name, func(t *testing.T) {
					j := proxyJobs{t: t, ns: program.Name, runningProxy: startProxy(t, program, c.cluster, c.ports[i], c.caPEM, c.token)}
					defer j.startLongPoll()()
					if mode == "open" {
						defer j.holdWatches(1200)() // all that three nodes allow one user
					}
					j.findAService()
					j.seeWhoIsOnline()
					j.letOnlyOneRun()
					j.hearOfDeaths()
					j.reportRuns(c.cluster[0].endpoint())
					j.keepOperatorsOut()
				})
			})
		}
	}
}

// A proxiedCluster is three nodes that accept the public addresses of proxies.
type proxiedCluster struct {
	cluster
	ports []int  // for the proxies, at localhost
	caPEM string // empty for an open cluster
	token string // of the proxies' clients
}

// startProxiedCluster starts a cluster in the mode "open" or "secured".
func startProxiedCluster(t *testing.T, mode, binary string, proxies int) proxiedCluster {
	t.Helper()
	c := proxiedCluster{cluster: newCluster(t, 3, 3), token: "the-token-of-the-proxy"}
	var args, hosts []string
	if mode == "secured" {
		secret := newSecret(t)
		c.useSecret(t, secret)
		args, c.caPEM = []string{"--secret-file", secret.path}, secret.caPEM
	}
	for i := range proxies {
		c.ports = append(c.ports, clustertest.Port(t))
		hosts = append(hosts, proxytest.URL(c.ports[i]))
	}

	for _, p := range c.cluster {
		p.binary, p.args = binary, append(append(p.args, args...), "--allowed-hosts", strings.Join(hosts, ","))
		p.insecure = mode == "open"
		p.start()
	}
	c.awaitReady(t, 30*time.Second)
	if mode == "secured" {
		create := []string{"token", "create", "--role", "service", "--id", "*", "--service", "*", "-o", "json", "--ns", "default"}
		for _, program := range proxyPrograms {
			create = append(create, "--ns", program.Name) // the last release does not know --ns '*'
		}
		eventually(t, patience, "the cluster creates a token", func() bool { // once it has raised its rules level
			var created wire.CreatedToken
			out, _ := c.commandWith(binary, create...)
			err := json.Unmarshal([]byte(out), &created)
			c.token = created.Token
			return err == nil
		})
	}
	return c
}

// The node is not ready and breaks off every ping, so that the proxies also log errors.
func TestProxiesLogNoPingKey(t *testing.T) {
	t.Parallel()
	needs(t, "nginx", "haproxy", "caddy", "openssl")
	node := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path != wire.PathAlive {
			panic(http.ErrAbortHandler)
		}
	}))
	t.Cleanup(node.Close)
	addr := node.Listener.Addr().String()
	for _, program := range proxyPrograms {
		proxy := startProxy(t, program, cluster{{http: addr}, {http: addr}, {http: addr}}, clustertest.Port(t), "", "token")
		for _, method := range []string{"GET", "POST"} {
			ask(method, proxy.url, "/ping/rcp_pk234567abcd_hidden/backup", nil, nil, patience)
		}
		get(proxy.url, "/v1/alive?last", nil)
		eventually(t, patience, program.Name+" logs requests", func() bool { return strings.Contains(proxy.log(), "?last") })
		if strings.Contains(proxy.log(), "hidden") {
			t.Errorf("%s has logged the key", program.Name)
		}
	}
}

type proxyJobs struct {
	runningProxy
	t  *testing.T
	ns string
}

// expect runs a command, which must exit with that code and print that text.
func (j proxyJobs) expect(code int, text string, args ...string) {
	j.t.Helper()
	if out, got := outputOf(j.command(j.ns, args...)); got != code || !strings.Contains(out, text) {
		j.t.Errorf("rollcall %s: exit code %d, want %d and %q:\n%s", strings.Join(args, " "), got, code, text, out)
	}
}

// await runs a command until it prints that text.
func (j proxyJobs) await(text string, args ...string) {
	j.t.Helper()
	eventually(j.t, patience, fmt.Sprintf("rollcall %s prints %q", args[0], text), func() bool {
		out, _ := outputOf(j.command(j.ns, args...))
		return strings.Contains(out, text)
	})
}

// start runs a command in the background, and returns a function that waits for a text in its output.
func (j proxyJobs) start(args ...string) (await func(text string)) {
	output := clustertest.StartGroup(j.t, j.command(j.ns, args...))
	return func(text string) {
		j.t.Helper()
		eventually(j.t, patience, fmt.Sprintf("rollcall %s prints %q", args[0], text), func() bool { return strings.Contains(output(), text) })
	}
}

// startLongPoll waits for mail for longer than the proxy's timeout for other requests.
func (j proxyJobs) startLongPoll() (check func()) {
	done := make(chan answer, 1)
	go func() {
		done <- ask("GET", j.url, "/v1/mailboxes/nobody/messages?wait_ms=11000&ns="+j.ns, nil, nil, time.Minute)
	}()
	return func() {
		if a := <-done; !a.ok() {
			j.t.Errorf("a long poll got %s", a)
		}
	}
}

// holdWatches opens n streams on which nothing happens, each on a connection of its own.
func (j proxyJobs) holdWatches(n int) (stop func()) {
	ctx, stop := context.WithCancel(j.t.Context())
	for i := range n {
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, j.url+wire.PathWatch+"?ns=idle", nil)
		req.Header.Set("Accept", "text/event-stream")
		res, err := web.Do(req) //nolint:bodyclose // stop closes it
		if err != nil || res.StatusCode != http.StatusOK {
			j.t.Errorf("watch %d: %v, %v", i, res, err)
			break
		}
	}
	return stop
}

func (j proxyJobs) findAService() {
	j.start("run", "--service", "web", "--id", "web-1", "--address", "192.0.2.1:80", "--", "sleep", "600")
	j.await("web-1", "alive", "web")

	dir, agent := j.t.TempDir(), clustertest.Addr(j.t)
	writePrivateFile(j.t, filepath.Join(dir, "services.yaml"), "services: [{name: db, port: 5432}]")
	j.start("agent", "--node", "m1", "--ttl", "1m", "--consul-addr", agent, "--data-dir", filepath.Join(dir, "data"), "--services", filepath.Join(dir, "services.yaml"))
	j.await("5432", "alive", "db")
	eventually(j.t, patience, "the agent lists web", func() bool {
		var instances []any
		return get("http://"+agent, "/v1/health/service/web?passing", &instances).ok() && len(instances) == 1
	})
}

func (j proxyJobs) seeWhoIsOnline() {
	// The SDK would fall back to single requests in silence, so this connects as a page does.
	trust := trustCA(j.t, j.caPEM)
	trust.ServerName = "localhost"
	header := bearer(j.token)
	header.Set("Origin", j.url)
	conn, res, err := (&websocket.Dialer{TLSClientConfig: trust, Subprotocols: []string{wire.SessionJSON}}).Dial("wss"+strings.TrimPrefix(j.url, "https")+wire.PathSession, header)
	if err != nil {
		j.t.Fatalf("open a session: %v", err)
	}
	defer res.Body.Close()
	defer conn.Close()

	c, err := clientsdk.New(clientsdk.Config{Endpoints: []string{j.url}, Namespace: j.ns, Token: j.token, CACert: j.caFile, Session: true})
	if err != nil {
		j.t.Fatal(err)
	}
	defer c.Close()
	if _, err := admin.New(c).Access(j.t.Context()); err != nil { // a gateway asks for the ids of its token
		j.t.Error(err)
	}
	printed := j.start("watch", "--view", "owners", "--owner", "ann")
	device, err := c.Register(j.t.Context(), clientsdk.Registration{ID: "phone", Owner: "ann", TTL: 10 * time.Minute})
	if err != nil {
		j.t.Fatal(err)
	}
	printed("online")
	j.expect(0, "", "send", "--owner", "ann", "hello")
	j.await("hello", "recv", "phone")
	if _, err := device.Leave(j.t.Context()); err != nil {
		j.t.Error(err)
	}
	j.expect(3, "offline", "owner", "ann", "--consistency", "leader")
}

func (j proxyJobs) letOnlyOneRun() {
	printed := j.start("watch", "--on", "died", "--after", "0")
	j.expect(7, "", "lock", "job", "--ttl", "1m", "--", "sh", "-c", "exit 7")
	printed("exit code 7")
	j.start("lock", "job", "--ttl", "10m", "--wait", "0", "--", "sh", "-c", "echo running; sleep 600")("running")
	j.expect(75, "", "lock", "job", "--wait", "0", "--", "true")
}

func (j proxyJobs) hearOfDeaths() {
	var alerted atomic.Bool
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { alerted.Store(true) }))
	j.t.Cleanup(receiver.Close)
	j.start("watch", "--post", receiver.URL, "--format", "slack", "--after", "0", "--group-wait", "100ms")
	defer eventually(j.t, patience, "an alert arrives", alerted.Load)

	printed := j.start("watch", "--on", "died", "--after", "0")
	j.expect(9, "", "run", "--service", "web", "--id", "web-2", "--ttl", "1m", "--", "sh", "-c", "exit 9")
	printed("exit code 9")
	j.expect(0, "", "ping", "backup", "--ttl", "1h", "--failed", "--reason", "disk full")
	printed("disk full")
	j.expect(0, "", "register", "web-3", "--ttl", "10m")
	j.await("web-3", "alive")
	j.expect(0, "", "leave", "web-3", "--failed", "--reason", "a&evict=true; b")
	printed("a&evict=true; b")
}

func (j proxyJobs) reportRuns(node string) {
	var key wire.PingKey
	for i, a := range []answer{
		ask("POST", node, wire.PathPingKeys+"?ns="+j.ns, wire.NewPingKey{Jobs: []string{"nas"}, KeepOutput: true}, &key, patience),
		ask("POST", j.url, "/v1/jobs/nas/runs?ns="+j.ns, wire.RunReport{Start: true}, nil, patience),
	} {
		if !a.ok() {
			j.t.Fatalf("request %d got %s", i, a)
		}
	}
	if a := send(j.t.Context(), "POST", j.url+"/ping/"+key.Key+"/nas/0", bearer("wrong"), strings.Repeat("x", 3<<20), nil); !a.ok() {
		j.t.Errorf("a ping with a key got %s", a)
	}
	for _, path := range []string{"/ping/../v1/alive", "/v1/alive/../../ping/x", "/v1/alive?/ping/", "/v1/owners/..%2F..%2Fping%2Fx"} {
		if a := send(j.t.Context(), "GET", j.url+path, bearer("wrong"), nil, nil); a.ok() {
			j.t.Errorf("%s with a wrong token got %s", path, a)
		}
	}
	if a := ask("POST", j.url, "/v1/jobs/nas/pause?ns="+j.ns, nil, nil, patience); a.ok() {
		j.t.Errorf("a pause got %s", a)
	}
}

func (j proxyJobs) keepOperatorsOut() {
	for _, query := range []string{"evict=true", "evict=true&epoch=1", "evict=true&epoch=", "evict=true&xepoch=1", "evict=true&epoch=1;", "evict=true&epoch=%zz"} {
		if a := ask("DELETE", j.url, "/v1/leases/web-1?ns="+j.ns+"&"+query, nil, nil, patience); a.ok() {
			j.t.Errorf("DELETE with %s got %s", query, a)
		}
	}
	j.expect(0, "web-1", "alive", "web", "--consistency", "leader")
	for _, path := range []string{wire.PathCluster, wire.PathMetrics, wire.PathSnapshot, wire.PathPingKeys} {
		if a := get(j.url, path, nil); a.ok() {
			j.t.Errorf("%s got %s", path, a)
		}
	}
	if a := send(j.t.Context(), http.MethodGet, j.url+wire.PathAlive, bearer("wrong"), nil, nil); a.ok() {
		j.t.Errorf("a wrong token got %s", a)
	}
}
