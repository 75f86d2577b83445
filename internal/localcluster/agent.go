package localcluster

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

// Agent is one `rollcall agent`. Its data, address and log outlive its process. Changes to
// its fields take effect at the next start.
type Agent struct {
	*Process
	Node, Binary, DataDir string
	Endpoints             []string // URLs of the cluster
	Consul                string   // host:port of its Consul API
	Args                  []string // follow the flags for the fields above
}

// NewAgent prepares an agent of the catalog node name, which uses all nodes of the cluster
// over plain HTTP. It starts nothing. Close kills the agent.
func (c *Cluster) NewAgent(name string, args ...string) (*Agent, error) {
	// Two agents may have the same name, to test that the second is refused.
	dir := filepath.Join(c.dir, fmt.Sprint("agent", len(c.agents)+1))
	a := &Agent{
		Process: &Process{Name: "agent " + name, LogFile: dir + ".log"},
		Node:    name, Binary: c.binary, DataDir: dir, Endpoints: c.Endpoints(), Args: args,
	}
	if err := c.reserveAddrs(&a.Consul); err != nil {
		return nil, err
	}
	c.agents = append(c.agents, a)
	return a, nil
}

// Command returns the command that runs the agent.
func (a *Agent) Command() *exec.Cmd {
	return Command(a.Binary, append([]string{
		"agent", "--node", a.Node, "--data-dir", a.DataDir,
		"--addr", strings.Join(a.Endpoints, ","), "--consul-addr", a.Consul,
	}, a.Args...)...)
}

// Start starts or restarts the agent. It does not wait until the agent is ready.
func (a *Agent) Start() error { return a.Process.Start(a.Command()) }

// WaitReady waits until the agent finds its own node in the catalog. It fails when ctx ends
// or the agent exits.
func (a *Agent) WaitReady(ctx context.Context) error {
	return Poll(ctx, []*Process{a.Process}, func(ctx context.Context) error {
		var listed *struct{} // the response is null for an unknown node
		if err := getJSON(ctx, "http://"+a.Consul+"/v1/catalog/node/"+a.Node, &listed); err != nil {
			return fmt.Errorf("%s is not ready: %w", a.Name, err)
		}
		if listed == nil {
			return fmt.Errorf("%s is not in the catalog", a.Name)
		}
		return nil
	})
}
