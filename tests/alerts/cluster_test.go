//go:build deploy && linux

package alerts_test

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/localcluster"
)

// cluster is three nodes, and the job under which Prometheus scrapes them.
type cluster struct {
	*localcluster.Cluster
	job     string
	targets []string
	token   string // of an admin; empty without a secret
}

func (c *cluster) secured() bool { return c.token != "" }

func newCluster(t *testing.T, job string, args ...string) *cluster {
	t.Helper()
	nodes, err := localcluster.New(localcluster.Config{Binary: rollcall, Dir: t.TempDir(), Size: 3, Args: args})
	check(t, err)
	t.Cleanup(func() {
		nodes.Close()
		if t.Failed() {
			t.Logf("%s:\n%s", job, nodes.Logs())
		}
	})
	return &cluster{Cluster: nodes, job: job}
}

// startCluster starts nodes that are scraped at their monitor ports.
func startCluster(t *testing.T, job string) *cluster {
	t.Helper()
	c := newCluster(t, job)
	for _, n := range c.Nodes {
		addr := reserveAddr(t, &c.Ports)
		n.Args, c.targets = append(n.Args, "--monitor-addr", addr), append(c.targets, addr)
	}
	check(t, c.Start())
	return c
}

// startSecuredCluster starts nodes that are scraped at their HTTP ports, with every feature
// that has metrics of its own. It writes the files that Prometheus needs into dir.
func startSecuredCluster(t *testing.T, job, dir string) *cluster {
	t.Helper()
	secret := filepath.Join(dir, "cluster.secret")
	write(t, secret, output(t, localcluster.Command(rollcall, "secret", "new")))
	show := func(what string) string {
		return output(t, localcluster.Command(rollcall, "secret", "show", what, "--secret-file", secret))
	}
	certificate := writeCertificate(t, dir)
	c := newCluster(t, job, "--secret-file", secret, "--tls-cert", certificate, "--tls-key", certificate,
		"--backup-dir", t.TempDir(), "--backup-interval", "1m", "--max-attempts", "1")
	c.token = show("admin-token")
	for _, n := range c.Nodes {
		c.targets = append(c.targets, n.HTTP)
	}
	check(t, c.Start())
	write(t, filepath.Join(dir, "ca.pem"), show("ca"))
	write(t, filepath.Join(dir, "reader.token"), c.run(t, "token", "create", "--role", "reader", "--expires", "90d"))
	return c
}

// writeCertificate writes a certificate and its key into one file. No client asks for its name.
func writeCertificate(t *testing.T, dir string) (path string) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	check(t, err)
	template := &x509.Certificate{DNSNames: []string{"rollcall.example"}, NotBefore: time.Now(), NotAfter: time.Now().AddDate(0, 3, 0)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	check(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	check(t, err)
	path = filepath.Join(dir, "own.pem")
	write(t, path, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}))+
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
	return path
}

func reserveAddr(t *testing.T, ports *localcluster.Ports) string {
	t.Helper()
	port, err := ports.Reserve()
	check(t, err)
	return localcluster.Loopback(port)
}

// command returns a client command for the cluster.
func (c *cluster) command(args ...string) *exec.Cmd {
	var addrs []string
	for _, n := range c.Nodes {
		addrs = append(addrs, n.HTTP)
	}
	cmd := localcluster.Command(rollcall, args...)
	cmd.Env = append(cmd.Env, "ROLLCALL_ADDR="+strings.Join(addrs, ","), "ROLLCALL_TOKEN="+c.token)
	return cmd
}

// run repeats a client command until it succeeds, and returns its output.
func (c *cluster) run(t *testing.T, args ...string) string {
	t.Helper()
	var stdout strings.Builder
	eventually(t, func(context.Context) error {
		var stderr strings.Builder
		stdout.Reset()
		cmd := c.command(args...)
		cmd.Stdout, cmd.Stderr = &stdout, &stderr
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("rollcall %s: %w: %s", strings.Join(args, " "), err, &stderr)
		}
		return nil
	})
	return stdout.String()
}

// leader waits until all nodes are ready, and returns the index of their leader.
func (c *cluster) leader(t *testing.T) (i int) {
	t.Helper()
	eventually(t, c.WaitReady)
	eventually(t, func(ctx context.Context) (err error) {
		i, err = c.Leader(ctx)
		return err
	})
	return i
}
