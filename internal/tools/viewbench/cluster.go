package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/rollcall/rollcall/internal/localcluster"
)

const startTimeout = 2 * time.Minute

// cluster is a running cluster whose leader gets all requests.
type cluster struct {
	*localcluster.Cluster
	client    *http.Client
	leader    *localcluster.Node
	debugAddr string // of the leader
}

func startCluster(ctx context.Context, o options, dir string) (*cluster, error) {
	addr := func(node, offset int) string { return localcluster.Loopback(o.port + 10*node + offset) }
	place := func(i int, n *localcluster.Node) {
		n.HTTP = addr(i, 0)
		n.Raft = addr(i, 1)
		n.Gossip = addr(i, 2)
		n.Args = append(n.Args, "--debug-addr", addr(i, 3))
	}
	nodes, err := localcluster.New(localcluster.Config{Binary: o.binary, Dir: dir, Size: o.nodes, Place: place})
	if err != nil {
		return nil, err
	}

	leader, err := awaitLeader(ctx, nodes)
	if err != nil {
		nodes.Close()
		return nil, err
	}
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: fillers}}
	return &cluster{Cluster: nodes, client: client, leader: nodes.Nodes[leader], debugAddr: addr(leader, 3)}, nil
}

func awaitLeader(ctx context.Context, nodes *localcluster.Cluster) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()

	if err := nodes.Start(); err != nil {
		return 0, err
	}
	if err := nodes.WaitReady(ctx); err != nil {
		return 0, err
	}
	return nodes.Leader(ctx)
}

// stop stops the nodes cleanly.
func (c *cluster) stop() {
	c.client.CloseIdleConnections()
	for _, n := range c.Nodes {
		n.Stop(startTimeout)
	}
}

// call sends a request to the leader. Both bodies are JSON, and may be nil.
func (c *cluster) call(ctx context.Context, method, path string, in, out any) error {
	var body []byte
	if in != nil {
		body, _ = json.Marshal(in) // never fails
	}

	response, err := c.fetch(ctx, method, "http://"+c.leader.HTTP+path, body)
	if err != nil || out == nil {
		return err
	}
	return json.Unmarshal(response, out)
}

func (c *cluster) fetch(ctx context.Context, method, url string, body []byte) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")

	response, err := c.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s %s: %s: %s", method, url, response.Status, text)
	}
	return text, err
}

// cpuTime returns the CPU time of a node's threads. Go does not end the threads of a node, so the sum never falls.
func cpuTime(n *localcluster.Node) (sum time.Duration) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", n.PID())) // the pattern is valid
	for _, file := range files {
		sum += time.Duration(readNumber(file, ""))
	}
	return sum
}

// memoryMB returns a line of a node's status file, such as VmRSS.
func memoryMB(n *localcluster.Node, name string) int64 {
	return readNumber(fmt.Sprintf("/proc/%d/status", n.PID()), name+":") >> 10
}

// readNumber is numberAfter for a file.
func readNumber(file, label string) int64 {
	text, _ := os.ReadFile(file)
	return numberAfter(text, label)
}

// numberAfter returns the first number after a label, or 0.
func numberAfter(text []byte, label string) (number int64) {
	_, rest, _ := strings.Cut(string(text), label)
	_, _ = fmt.Sscan(rest, &number)
	return number
}
