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

	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// cluster is three nodes, and the job under which Prometheus scrapes them.
type cluster struct {
	*clustertest.Cluster
	job     string
	targets []string
}

func (c *cluster) secured() bool { return c.AdminToken != "" }

func newCluster(t *testing.T, job string, args ...string) *cluster {
	t.Helper()
	return &cluster{Cluster: clustertest.New(t, localcluster.Config{Binary: rollcall, Size: 3, Args: args}), job: job}
}

// startCluster starts nodes that are scraped at their monitor ports.
func startCluster(t *testing.T, job string) *cluster {
	t.Helper()
	c := newCluster(t, job)
	for _, n := range c.Nodes {
		addr := clustertest.Addr(t)
		n.Args, c.targets = append(n.Args, "--monitor-addr", addr), append(c.targets, addr)
	}
	c.Start()
	return c
}

// startSecuredCluster starts nodes that are scraped at their HTTP ports, with every feature
// that has metrics of its own. It writes the files that Prometheus needs into dir.
func startSecuredCluster(t *testing.T, job, dir string) *cluster {
	t.Helper()
	certificate := writeCertificate(t, dir)
	c := newCluster(t, job, "--tls-cert", certificate, "--tls-key", certificate,
		"--backup-dir", t.TempDir(), "--backup-interval", "1m", "--max-attempts", "1")
	c.targets = c.Secure().Start().Addrs()
	write(t, filepath.Join(dir, "ca.pem"), c.CA)
	write(t, filepath.Join(dir, "reader.token"), c.run(t, "token", "create", "--role", "reader", "--ns", "*", "--expires", "90d"))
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

// command returns a client command for the cluster.
func (c *cluster) command(args ...string) *exec.Cmd {
	cmd := localcluster.Command(rollcall, args...)
	cmd.Env = append(cmd.Env, "ROLLCALL_ADDR="+strings.Join(c.Addrs(), ","), "ROLLCALL_TOKEN="+c.AdminToken)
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
