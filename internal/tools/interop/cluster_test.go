package interop

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// node is one process of rollcall, with its addresses.
type node struct {
	id                         string
	http, raft, gossip, consul string
	kill                       func()
}

// cluster is three nodes on loopback.
type cluster struct {
	t      *testing.T
	dir    string
	nodes  []*node
	client *http.Client
	scheme string

	secured                     bool
	ca, adminToken, readerToken string
}

func startCluster(t *testing.T, secured bool) *cluster {
	c := &cluster{t: t, dir: t.TempDir(), client: &http.Client{Timeout: patience}, scheme: "http", secured: secured}
	if secured {
		c.createSecret()
	}
	for a := range slices.Chunk(freeAddresses(t, 12), 4) {
		c.nodes = append(c.nodes, &node{id: fmt.Sprint("n", len(c.nodes)), http: a[0], raft: a[1], gossip: a[2], consul: a[3]})
	}
	for _, n := range c.nodes {
		c.startNode(n)
	}
	for _, n := range c.nodes {
		c.call(n, "GET", "/readyz", "", nil)
	}
	if secured {
		var created struct{ Token string }
		c.call(c.nodes[0], "POST", "/v1/tokens", `{"role":"reader"}`, &created)
		c.readerToken = created.Token
	}
	return c
}

func freeAddresses(t *testing.T, count int) (addresses []string) {
	for range count {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		check(t, err)
		defer listener.Close() // not earlier, so that the ports differ
		addresses = append(addresses, listener.Addr().String())
	}
	return addresses
}

func (c *cluster) createSecret() {
	run := func(args ...string) string {
		output, err := newCommand(c.dir, findRollcall(c.t), args...).Output()
		check(c.t, err)
		return strings.TrimSpace(string(output))
	}
	check(c.t, os.WriteFile(filepath.Join(c.dir, "secret"), []byte(run("secret", "new")), 0o600))
	c.ca = run("secret", "show", "ca", "--secret-file", "secret")
	c.adminToken = run("secret", "show", "admin-token", "--secret-file", "secret")
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(c.ca))
	c.scheme, c.client.Transport = "https", &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
}

func (c *cluster) startNode(n *node) {
	args := []string{
		"server", "--node-id", n.id, "--data-dir", n.id, "--bootstrap-expect", "3", "--log-level", "warn",
		"--http-addr", n.http, "--raft-addr", n.raft, "--gossip-addr", n.gossip, "--consul-addr", n.consul,
		"--join", c.nodes[0].gossip + "," + c.nodes[1].gossip + "," + c.nodes[2].gossip,
	}
	if c.secured {
		args = append(args, "--secret-file", "secret")
	}
	n.kill = startProcess(c.t, n.id, newCommand(c.dir, findRollcall(c.t), args...))
}

// call repeats a request to the HTTP API until it succeeds, and decodes the answer unless that
// is nil.
func (c *cluster) call(n *node, method, path, body string, answer any) {
	c.t.Helper()
	waitFor(c.t, func() error {
		request, err := http.NewRequest(method, c.scheme+"://"+n.http+path, strings.NewReader(body))
		check(c.t, err)
		request.Header.Set("Content-Type", "application/json")
		if c.secured {
			request.Header.Set("Authorization", "Bearer "+c.adminToken)
		}
		response, err := c.client.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		if response.StatusCode/100 != 2 {
			return fmt.Errorf("%s %s at %s: %s: %s", method, path, n.id, response.Status, text)
		}
		if err != nil || answer == nil {
			return err
		}
		return json.Unmarshal(text, answer)
	})
}

// makeLeader returns when n leads.
func (c *cluster) makeLeader(n *node) {
	waitFor(c.t, func() error {
		var status struct{ Leader string }
		if c.call(n, "GET", "/v1/cluster", "", &status); status.Leader == n.id {
			return nil
		}
		c.call(n, "POST", "/v1/cluster/transfer", "", nil)
		return fmt.Errorf("%q leads instead of %s", status.Leader, n.id)
	})
}
