// Package localcluster runs rollcall nodes as child processes on this machine, for tests
// and benchmarks. A [Cluster] chooses the addresses and arguments of its nodes and waits
// until they are ready; an [Agent] connects a machine to it; a [Process] starts, signals and
// stops any program and keeps its log; [Ports] keeps clusters that run side by side from
// choosing the same port.
package localcluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Node is one `rollcall server`. Its data, addresses and log outlive its process. Changes
// to its fields take effect at the next start.
type Node struct {
	*Process
	ID, Binary, DataDir string
	HTTP, Raft, Gossip  string   // host:port
	Args                []string // follow the flags for the fields above
	Insecure            bool     // turns on the setting insecure
}

// Command returns the command that runs the node.
func (n *Node) Command() *exec.Cmd {
	cmd := Command(n.Binary, append([]string{
		"server", "--node-id", n.ID, "--data-dir", n.DataDir,
		"--http-addr", n.HTTP, "--raft-addr", n.Raft, "--gossip-addr", n.Gossip,
	}, n.Args...)...)

	if n.Insecure {
		cmd.Env = append(cmd.Env, "ROLLCALL_INSECURE=true") // a release without the setting would refuse the flag
	}
	return cmd
}

// Start starts or restarts the node. It does not wait until the node is ready.
func (n *Node) Start() error { return n.Process.Start(n.Command()) }

// Command is exec.Command without the ROLLCALL_ variables of this program's environment,
// which may configure the user's own cluster.
func Command(binary string, args ...string) *exec.Cmd {
	cmd := exec.Command(binary, args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "ROLLCALL_") })
	return cmd
}

// Config describes a cluster.
type Config struct {
	Binary string   // path of rollcall
	Dir    string   // for data and logs; the caller creates and removes it
	Size   int      // number of nodes, which are named n1, n2, …
	Args   []string // further arguments of every node

	// Insecure lets nodes without a secret listen beyond loopback, serve proxies and accept ticket keys.
	Insecure bool

	// Place, if set, gives node i its three addresses and may change its other fields.
	// By default the nodes get reserved ports on loopback.
	Place func(i int, n *Node)

	// Get, if set, sends the requests that check readiness and leadership. It fails
	// unless the status is 200, and decodes the response into out unless that is nil.
	// The default uses plain HTTP without a token.
	Get func(ctx context.Context, n *Node, path string, out any) error
}

// Cluster is a set of nodes that bootstrap one cluster together.
type Cluster struct {
	Nodes []*Node
	Ports Ports // released by Close; callers may reserve more
	get   func(ctx context.Context, n *Node, path string, out any) error

	binary, dir string
	agents      []*Agent
}

// New prepares a cluster and starts nothing. The caller calls Close.
func New(cfg Config) (*Cluster, error) {
	c := &Cluster{get: cfg.Get, binary: cfg.Binary, dir: cfg.Dir}
	if c.get == nil {
		c.get = get
	}
	var join []string
	for i := range cfg.Size {
		id := fmt.Sprint("n", i+1)
		dir := filepath.Join(cfg.Dir, id)
		n := &Node{Process: &Process{Name: id, LogFile: dir + ".log"}, ID: id, Binary: cfg.Binary, DataDir: dir}
		n.Insecure = cfg.Insecure
		if cfg.Place != nil {
			cfg.Place(i, n)
		} else if err := c.reserveAddrs(&n.HTTP, &n.Raft, &n.Gossip); err != nil {
			c.Close()
			return nil, err
		}
		c.Nodes, join = append(c.Nodes, n), append(join, n.Gossip)
	}
	bootstrap := []string{"--bootstrap-expect", strconv.Itoa(cfg.Size), "--join", strings.Join(join, ",")}
	for _, n := range c.Nodes {
		n.Args = slices.Concat(bootstrap, cfg.Args, n.Args)
	}
	return c, nil
}

func (c *Cluster) reserveAddrs(addrs ...*string) error {
	for _, addr := range addrs {
		port, err := c.Ports.Reserve()
		if err != nil {
			return err
		}
		*addr = Loopback(port)
	}
	return nil
}

// Start starts all nodes. It does not wait until they are ready.
func (c *Cluster) Start() error {
	for _, n := range c.Nodes {
		if err := n.Start(); err != nil {
			return err
		}
	}
	return nil
}

// Close kills all agents and nodes and releases their ports. Data and logs stay.
func (c *Cluster) Close() {
	for _, a := range c.agents {
		a.Kill()
	}
	for _, n := range c.Nodes {
		n.Kill()
	}
	c.Ports.Release()
}

// Endpoints returns the nodes' URLs for plain HTTP.
func (c *Cluster) Endpoints() (urls []string) {
	for _, n := range c.Nodes {
		urls = append(urls, "http://"+n.HTTP)
	}
	return urls
}

// Processes returns the nodes' processes.
func (c *Cluster) Processes() (processes []*Process) {
	for _, n := range c.Nodes {
		processes = append(processes, n.Process)
	}
	return processes
}

// Logs returns the end of the log of each node and agent.
func (c *Cluster) Logs() string {
	var b strings.Builder
	for _, n := range c.Nodes {
		fmt.Fprintf(&b, "the end of the log of %s:\n%s\n", n.ID, n.LogTail())
	}
	for _, a := range c.agents {
		fmt.Fprintf(&b, "the end of the log of %s:\n%s\n", a.Name, a.LogTail())
	}
	return b.String()
}

// CheckReady asks one node once whether it is ready.
func (c *Cluster) CheckReady(ctx context.Context, n *Node) error {
	if err := c.get(ctx, n, "/readyz", nil); err != nil {
		return fmt.Errorf("%s is not ready: %w", n.ID, err)
	}
	return nil
}

// Leader asks every node once and returns the index of the leader. It fails unless all
// nodes name the same one.
func (c *Cluster) Leader(ctx context.Context) (int, error) {
	var names []string
	for _, n := range c.Nodes {
		var view struct{ Leader string }
		if err := c.get(ctx, n, "/v1/cluster", &view); err != nil {
			return -1, fmt.Errorf("ask %s for the leader: %w", n.ID, err)
		}
		names = append(names, view.Leader)
	}
	leader := slices.IndexFunc(c.Nodes, func(n *Node) bool { return n.ID == names[0] })
	if leader < 0 || slices.Min(names) != slices.Max(names) {
		return -1, fmt.Errorf("the nodes agree on no leader: %q", names)
	}
	return leader, nil
}

// WaitReady waits until every node is ready and all name the same leader. It fails when
// ctx ends or a node exits.
func (c *Cluster) WaitReady(ctx context.Context) error {
	return Poll(ctx, c.Processes(), func(ctx context.Context) error {
		for _, n := range c.Nodes {
			if err := c.CheckReady(ctx, n); err != nil {
				return err
			}
		}
		_, err := c.Leader(ctx)
		return err
	})
}

const (
	pollInterval   = 20 * time.Millisecond
	requestTimeout = 2 * time.Second
)

// Poll repeats a probe until it succeeds. It fails when one of the processes exits, or
// with the probe's last error when ctx ends.
func Poll(ctx context.Context, processes []*Process, probe func(context.Context) error) error {
	var last error
	for {
		err := probe(ctx)
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil { // a probe that ctx cut short explains nothing
			last = err
		}
		for _, p := range processes {
			if err := p.ExitError(); err != nil {
				return err
			}
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ctx.Err(), last)
		}
	}
}

// probeClient uses no proxy and keeps no connection, which a restart would break.
var probeClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: requestTimeout}

func get(ctx context.Context, n *Node, path string, out any) error {
	return getJSON(ctx, "http://"+n.HTTP+path, out)
}

func getJSON(ctx context.Context, url string, out any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := probeClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status + ": " + strings.TrimSpace(string(body)))
	}
	if err != nil || out == nil {
		return err
	}
	return json.Unmarshal(body, out)
}
