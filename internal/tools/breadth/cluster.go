//go:build linux

package main

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/localcluster"
)

const startTimeout = time.Minute

// cluster is three nodes with a secret, and so with TLS and tokens.
type cluster struct {
	options
	size int
	dir  string // has the nodes' data; the commands run in it

	nodes     *localcluster.Cluster
	profiles  []string // the nodes' addresses for pprof, if the cluster is held
	endpoints []string
	token     string

	client      *clientsdk.Client
	nodeClients map[*localcluster.Node]*clientsdk.Client

	runs int // of all rows so far, for names that are used once
}

// startCluster returns an empty cluster that is ready. The caller closes it.
func startCluster(ctx context.Context, o options, dir string, size int) (*cluster, error) {
	c := &cluster{options: o, size: size, dir: dir, nodeClients: map[*localcluster.Node]*clientsdk.Client{}}
	if _, err := c.output(ctx, "secret new --out secret"); err != nil {
		return nil, err
	}

	token, err := c.output(ctx, "secret show admin-token --secret-file secret")
	if err != nil {
		return nil, err
	}
	c.token = string(bytes.TrimSpace(token))

	c.nodes, err = localcluster.New(localcluster.Config{
		Binary: o.binary,
		Dir:    dir,
		Size:   3,
		Args:   []string{"--secret-file", filepath.Join(dir, "secret")},
		Get:    c.askNode,
	})
	if err != nil {
		return nil, err
	}

	if err := c.startNodes(ctx); err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

func (c *cluster) startNodes(ctx context.Context) error {
	if err := c.connect(); err != nil {
		return err
	}
	if c.hold {
		if err := c.offerProfiles(); err != nil {
			return err
		}
	}
	if err := c.nodes.Start(); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	return c.nodes.WaitReady(ctx)
}

func (c *cluster) offerProfiles() error {
	for _, n := range c.nodes.Nodes {
		port, err := c.nodes.Ports.Reserve()
		if err != nil {
			return err
		}
		n.Args = append(n.Args, "--debug-addr", localcluster.Loopback(port))
		c.profiles = append(c.profiles, localcluster.Loopback(port))
	}
	return nil
}

// connect creates the clients, which send nothing yet.
func (c *cluster) connect() (err error) {
	for _, n := range c.nodes.Nodes {
		endpoint := "https://" + n.HTTP
		client, err := clientsdk.New(clientsdk.Config{Endpoints: []string{endpoint}, Token: c.token})
		if err != nil {
			return err
		}

		c.endpoints = append(c.endpoints, endpoint)
		c.nodeClients[n] = client
	}

	c.client, err = clientsdk.New(clientsdk.Config{Endpoints: c.endpoints, Token: c.token})
	return err
}

// askNode sends a GET request to one node.
func (c *cluster) askNode(ctx context.Context, n *localcluster.Node, path string, out any) error {
	_, _, err := c.nodeClients[n].Do(ctx, http.MethodGet, path, nil, nil, out)
	return err
}

func (c *cluster) close() {
	if c.client != nil {
		c.client.Close()
	}
	for _, client := range c.nodeClients {
		client.Close()
	}
	c.nodes.Close()
}

// settings returns the variables with which commands and clients find the cluster.
func (c *cluster) settings() []string {
	return []string{"ROLLCALL_ADDR=" + strings.Join(c.endpoints, ","), "ROLLCALL_TOKEN=" + c.token}
}

func (c *cluster) printSettings() {
	log.Println("export", strings.Join(c.settings(), " "))
	log.Println("profiles:", strings.Join(c.profiles, " "))
}

// program returns a command that has the cluster's settings, and no others of rollcall.
func (c *cluster) program(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append(localcluster.Command(name).Env, c.settings()...)
	cmd.Stderr = new(bytes.Buffer)
	return cmd
}

// command returns a command of rollcall. No argument in the line has a space.
func (c *cluster) command(ctx context.Context, line string) *exec.Cmd {
	cmd := c.program(ctx, c.binary, strings.Fields(line)...)
	cmd.Dir = c.dir
	return cmd
}

// output runs a command of rollcall, and returns what it prints.
func (c *cluster) output(ctx context.Context, line string) ([]byte, error) {
	cmd := c.command(ctx, line)
	out, err := cmd.Output()
	return out, explain(cmd, err)
}

// explain adds the arguments and the standard error of a program that has ended to its error.
func explain(cmd *exec.Cmd, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%.300s: %w: %s", strings.Join(cmd.Args, " "), err, cmd.Stderr)
}

// writeTicketKey writes a new public key to a file for the commands.
func (c *cluster) writeTicketKey(name string) error {
	public, _, err := ed25519.GenerateKey(nil)
	if err != nil {
		return err
	}

	der, err := x509.MarshalPKIXPublicKey(public)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(c.dir, name), pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}), 0o600)
}
