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
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/localcluster"
)

// node is one process of rollcall.
type node struct {
	*localcluster.Node
	consul string // address of its Consul API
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
	cfg := localcluster.Config{Binary: findRollcall(t), Dir: c.dir, Size: 3, Args: []string{"--log-level", "warn"}}
	if secured {
		c.createSecret()
		cfg.Args = append(cfg.Args, "--secret-file", filepath.Join(c.dir, "secret"))
	}
	local, err := localcluster.New(cfg)
	check(t, err)
	t.Cleanup(func() {
		if local.Close(); t.Failed() {
			t.Log(local.Logs())
		}
	})
	for _, n := range local.Nodes {
		port, err := local.Ports.Reserve()
		check(t, err)
		consul := localcluster.Loopback(port)
		n.Args = append(n.Args, "--consul-addr", consul)
		c.nodes = append(c.nodes, &node{n, consul})
	}
	check(t, local.Start())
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

// call repeats a request to the HTTP API until it succeeds, and decodes the answer unless that
// is nil.
func (c *cluster) call(n *node, method, path, body string, answer any) {
	c.t.Helper()
	waitFor(c.t, func() error {
		request, err := http.NewRequest(method, c.scheme+"://"+n.HTTP+path, strings.NewReader(body))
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
	waitFor(c.t, func() error {
		var status struct{ Leader string }
		if c.call(n, "GET", "/v1/cluster", "", &status); status.Leader == n.ID {
			return nil
		}
		c.call(n, "POST", "/v1/cluster/transfer", "", nil)
		return fmt.Errorf("%q leads instead of %s", status.Leader, n.ID)
	})
}
