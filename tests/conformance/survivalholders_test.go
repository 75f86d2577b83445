//go:build deploy && linux

package conformance_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// holderKind is a column of the table. A driver has all its clients in one process, and a command is one client.
type holderKind struct {
	name          string
	clients       int
	leases, locks int    // of each client
	idPrefix      string // precedes the holder's name in the id of its lease

	driver  []string
	command func(t *testing.T, p *path, name string) *exec.Cmd // if there is no driver
}

func (k holderKind) total() int { return k.clients * (k.leases + k.locks) }

func findHolderKinds(t *testing.T) (kinds []holderKind) {
	t.Helper()
	clients := findClients(t)

	// Without FULL=1, a driver has half as many clients, so that two slow cores can run them all.
	perDriver := testenv.Length(nodes, 2*nodes)
	for _, c := range clients {
		kinds = append(kinds, holderKind{name: c.name, clients: perDriver, leases: 2, locks: 2, driver: c.command})
	}
	return append(kinds,
		holderKind{name: "batches", clients: testenv.Length(1, 2), leases: 100, locks: 2, driver: clients[0].command},
		holderKind{name: "run", clients: 2, leases: 1, command: runCommand},
		holderKind{name: "lock", clients: 2, locks: 1, command: lockCommand},
		holderKind{name: "agent", clients: 1, leases: 1, idPrefix: catalog.MachineID(""), command: agentCommand},
	)
}

func runCommand(_ *testing.T, _ *path, name string) *exec.Cmd {
	return localcluster.Command(rollcall, "run", "--service", "web", "--id", name, "--", "cat")
}

func lockCommand(_ *testing.T, _ *path, name string) *exec.Cmd {
	return localcluster.Command(rollcall, "lock", name, "--", "sh", "-c", `trap "echo told; exit" TERM; read -r line`)
}

// agentCommand gives the agent the TTL of the other holders, which is shorter than its own default.
func agentCommand(t *testing.T, p *path, name string) *exec.Cmd {
	t.Helper()
	agent, err := p.cluster.NewAgent(name, "--ttl", ttl.String())
	must(t, err)
	agent.Endpoints = p.endpoints
	return agent.Command()
}

// startHolders returns when the cell has its first lease. Programs that all start at once would
// starve the proxies on a slow machine, and locks would be lost before the fault.
func (c *cell) startHolders(t *testing.T) {
	t.Helper()
	var commands []*exec.Cmd
	if driver := c.kind.driver; driver != nil {
		cmd := localcluster.Command(driver[0], slices.Concat(driver[1:], []string{"fleet", c.prefix()})...)
		cmd.Env = append(cmd.Env, "DRIVER_FROM_ENV=1", fmt.Sprintf("DRIVER_FLEET=%d %d %d", c.kind.clients, c.kind.leases, c.kind.locks))
		commands = append(commands, cmd)
	} else {
		for i := range c.kind.clients {
			commands = append(commands, c.kind.command(t, c.path, fmt.Sprint(c.prefix(), i)))
		}
	}

	// Only a cell that has failed shows its log.
	logFile := filepath.Join(t.TempDir(), "log")
	for _, cmd := range commands {
		cmd.Env = append(cmd.Env, c.path.env()...)
		cmd.Stdout = stopRecorder{&c.stops}
		input, err := cmd.StdinPipe()
		must(t, err)

		process := &localcluster.Process{Name: c.prefix(), LogFile: logFile}
		must(t, process.Start(cmd))
		c.log = process.LogTail
		t.Cleanup(func() {
			input.Close()
			process.Kill()
		})
	}

	c.awaitFirstLease(t)
}

func (c *cell) awaitFirstLease(t *testing.T) {
	t.Helper()
	query := clientsdk.Query{Prefix: c.kind.idPrefix + c.prefix(), Limit: 1}
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()

	err := localcluster.Poll(ctx, nil, func(ctx context.Context) error {
		page, err := c.path.cluster.admin.Alive(ctx, query)
		if err == nil && page.Count == 0 {
			return errors.New("no lease is alive")
		}
		return err
	})
	if err != nil {
		t.Fatalf("start %s through %s: %v; its log ends with:\n%s", c.kind.name, c.path.name, err, c.log())
	}
}

// stopRecorder is the output of a holder. It notes the time of each event "told".
type stopRecorder struct{ stops *list[time.Time] }

func (r stopRecorder) Write(output []byte) (int, error) {
	for range bytes.Count(output, []byte("told")) {
		r.stops.add(time.Now())
	}
	return len(output), nil
}
