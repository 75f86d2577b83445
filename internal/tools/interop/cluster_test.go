package interop

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// node is one process of rollcall.
type node struct {
	*localcluster.Node
	consul, dns string // addresses of its Consul API and its DNS server
}

// layout describes a cluster. Its nodes serve DNS for the zone "consul." unless it is secured.
type layout struct {
	size       int
	secured    bool
	sharedNode bool // the nodes serve the Consul API, which agents do not need

	prepare func(*localcluster.Node) // if set, changes each node before it starts
}

// cluster is nodes on loopback.
type cluster struct {
	layout
	t      testing.TB
	local  *clustertest.Cluster
	nodes  []*node
	client *http.Client
	scheme string

	readerToken string
}

func startCluster(t testing.TB, l layout) *cluster {
	c := &cluster{layout: l, t: t, client: &http.Client{Timeout: patience}, scheme: "http"}
	c.local = clustertest.New(t, localcluster.Config{Binary: findRollcall(t), Size: l.size, Args: []string{"--log-level", "warn"}})
	if c.secured {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(c.local.Secure().CA))
		c.scheme, c.client.Transport = "https", &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	}
	for _, n := range c.local.Nodes {
		added := &node{Node: n}
		if c.sharedNode {
			added.consul = clustertest.Addr(t)
			n.Args = append(n.Args, "--consul-addr", added.consul)
		}
		if !c.secured {
			added.dns = clustertest.Addr(t)
			n.Args = append(n.Args, "--dns-addr", added.dns, "--dns-zone", "consul.")
		}
		if c.prepare != nil {
			c.prepare(n)
		}
		c.nodes = append(c.nodes, added)
	}
	c.local.Start()
	for _, n := range c.nodes {
		c.call(n, "GET", "/readyz", "", nil)
	}
	if c.secured {
		c.readerToken = c.createToken(`{"role":"reader"}`)
	}
	return c
}

func (c *cluster) createToken(request string) string {
	var created struct{ Token string }
	c.call(c.nodes[0], "POST", "/v1/tokens", request, &created)
	return created.Token
}

// newAgent prepares an agent. In a secured cluster it has a token for its own node only,
// and accepts writes without a Consul token.
func (c *cluster) newAgent(name string, args ...string) *localcluster.Agent {
	agent, err := c.local.NewAgent(name, append([]string{"--advertise", "127.0.0.1"}, args...)...)
	check(c.t, err)
	if c.secured {
		file := filepath.Join(c.t.TempDir(), "token")
		check(c.t, os.WriteFile(file, []byte(c.createToken(`{"role":"service","ids":["agent:`+name+`"],"services":["*"]}`)), 0o600))
		agent.Args = append(agent.Args, "--token-file", file, "--insecure")
		for i, n := range c.nodes {
			agent.Endpoints[i] = "https://" + n.HTTP
		}
	}
	return agent
}

// startAgent returns when the agent's node is in the catalog.
func (c *cluster) startAgent(agent *localcluster.Agent) *localcluster.Agent {
	c.t.Helper()
	check(c.t, agent.Start())
	clustertest.Await(c.t, patience, agent.WaitReady, agent.Process)
	return agent
}

// call repeats a request to the HTTP API until it succeeds, and decodes the answer unless that
// is nil.
func (c *cluster) call(n *node, method, path, body string, answer any) {
	c.t.Helper()
	retry(c.t, patience, func() error {
		request, err := http.NewRequest(method, c.scheme+"://"+n.HTTP+path, strings.NewReader(body))
		check(c.t, err)
		request.Header.Set("Content-Type", "application/json")
		if c.secured {
			request.Header.Set("Authorization", "Bearer "+c.local.AdminToken)
		}
		response, err := c.client.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		if response.StatusCode/100 != 2 {
			return fmt.Errorf("%s %s at %s: %s: %s", method, path, n.ID, response.Status, text)
		}
		if err != nil || answer == nil {
			return err
		}
		return json.Unmarshal(text, answer)
	})
}

// makeLeader returns when n leads.
func (c *cluster) makeLeader(n *node) {
	retry(c.t, patience, func() error {
		var status struct{ Leader string }
		if c.call(n, "GET", "/v1/cluster", "", &status); status.Leader == n.ID {
			return nil
		}
		c.call(n, "POST", "/v1/cluster/transfer?to="+n.ID, "", nil)
		return fmt.Errorf("%q leads instead of %s", status.Leader, n.ID)
	})
}

// readPackagedFlags returns the flags that the packages give an agent, and the TTL among them.
func readPackagedFlags(t testing.TB) (flags []string, ttl time.Duration) {
	for line := range strings.Lines(readFile(t, "../../../deploy/package/agent.env")) {
		if value, ok := strings.CutPrefix(line, "AGENT_FLAGS="); ok {
			flags = strings.Fields(value)
		}
	}
	at := slices.Index(flags, "--ttl")
	if at < 0 {
		t.Fatalf("AGENT_FLAGS in agent.env has no --ttl: %q", flags)
	}
	ttl, err := time.ParseDuration(flags[at+1])
	check(t, err)
	return flags, ttl
}
