//go:build e2e

package e2e_test

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// process is one node. Its data and addresses outlive the process.
type process struct {
	t                *testing.T
	id               string
	dir              string // of its data
	http, raft, goss string // host:port
	args             []string
	binary           string   // rollcall unless set
	env              []string // beside that of the test
	insecure         bool     // turns on the setting insecure
	token            string   // with which clients come, by https; none and http unless set

	child  *localcluster.Process
	cmd    *exec.Cmd
	ended  <-chan struct{} // closed when cmd has ended
	paused bool
}

func newProcess(t *testing.T, id string, args ...string) *process {
	t.Helper()
	return &process{
		t: t, id: id, dir: filepath.Join(t.TempDir(), id), args: args,
		http: clustertest.Addr(t), raft: clustertest.Addr(t), goss: clustertest.Addr(t), child: clustertest.NewProcess(t, id),
	}
}

func (p *process) endpoint() string {
	if p.token != "" {
		return "https://" + p.http
	}
	return "http://" + p.http
}

func (p *process) log() string {
	text, _ := os.ReadFile(p.child.LogFile)
	return string(text)
}

// start runs the node; it may be called again after its end.
func (p *process) start() {
	p.t.Helper()
	node := localcluster.Node{
		ID: p.id, Binary: cmp.Or(p.binary, rollcall), DataDir: p.dir, HTTP: p.http, Raft: p.raft, Gossip: p.goss, Args: p.args,
		Insecure: p.insecure,
	}
	p.cmd = node.Command()
	p.cmd.Env = append(p.cmd.Env, p.env...)
	if err := p.child.Start(p.cmd); err != nil {
		p.t.Fatal(err)
	}
	p.ended, p.paused = p.child.Done(), false
}

func (p *process) signal(s syscall.Signal) {
	p.child.Signal(s)
	p.paused = s == syscall.SIGSTOP || p.paused && s != syscall.SIGCONT
}

// kill ends the process at once, if it runs, and waits for its end.
func (p *process) kill() {
	p.child.Kill()
	p.cmd, p.paused = nil, false
}

// stop ends the process gracefully.
func (p *process) stop() {
	p.t.Helper()
	if code := p.child.Stop(20 * time.Second); code != 0 {
		p.t.Errorf("%s stopped with exit code %d (-1: it did not stop within 20 s)", p.id, code)
	}
	p.cmd = nil
}

func (p *process) running() bool { return p.cmd != nil && !p.paused }

// hasEnded says that the process that was started is no more.
func (p *process) hasEnded() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

func lastLine(text string) string {
	text = strings.TrimSpace(text)
	return text[strings.LastIndex(text, "\n")+1:]
}

func (p *process) ready() bool {
	return ask("GET", p.endpoint(), "/readyz", nil, nil, time.Second).status == 200
}

// view is the cluster as the node sees it.
func (p *process) view() (view wire.Cluster) {
	insist("GET", p.endpoint(), wire.PathCluster, nil, &view)
	return view
}

// cluster is several nodes that know of each other.
type cluster []*process

// newCluster prepares n nodes that expect so many and know each other's gossip
// addresses.
func newCluster(t *testing.T, n, expect int) cluster {
	t.Helper()
	var c cluster
	var join []string
	for i := range n {
		p := newProcess(t, fmt.Sprintf("n%d", i+1))
		c = append(c, p)
		join = append(join, p.goss)
	}
	for _, p := range c {
		p.args = []string{"--bootstrap-expect", fmt.Sprint(expect), "--join", strings.Join(join, ",")}
	}
	return c
}

// startCluster starts n nodes and waits until all are ready.
func startCluster(t *testing.T, n int) cluster {
	t.Helper()
	c := newCluster(t, n, n)
	for _, p := range c {
		p.start()
	}
	c.awaitReady(t, 30*time.Second)
	return c
}

func (c cluster) awaitReady(t *testing.T, limit time.Duration) time.Duration {
	t.Helper()
	return eventually(t, limit, "every node that runs is ready", func() bool {
		for _, p := range c {
			if p.running() && !p.ready() {
				return false
			}
		}
		return true
	})
}

func (c cluster) endpoints() (out []string) {
	for _, p := range c {
		out = append(out, p.endpoint())
	}
	return out
}

// leader waits until all who run agree on one among them.
func (c cluster) leader(t *testing.T) *process {
	t.Helper()
	var leader *process
	eventually(t, 20*time.Second, "one leader", func() bool {
		names := make(map[string]bool)
		for _, p := range c {
			if p.running() {
				var view wire.Cluster
				get(p.endpoint(), wire.PathCluster, &view)
				names[view.Leader] = true
			}
		}
		for _, p := range c {
			if len(names) == 1 && names[p.id] && p.running() {
				leader = p
				return true
			}
		}
		return false
	})
	return leader
}

// others are the nodes but one.
func (c cluster) others(than *process) (out cluster) {
	for _, p := range c {
		if p != than {
			out = append(out, p)
		}
	}
	return out
}

// command runs a client command against the cluster.
func (c cluster) command(args ...string) (out string, code int) {
	return outputOf(c.clientCommand(args...))
}

// clientCommand prepares a client command. Variables that the caller adds replace these.
func (c cluster) clientCommand(args ...string) *exec.Cmd {
	cmd := exec.Command(rollcall, args...)
	cmd.Env = append(os.Environ(), "ROLLCALL_ADDR="+strings.Join(c.endpoints(), ","))
	if len(c) > 0 && c[0].token != "" {
		cmd.Env = append(cmd.Env, "ROLLCALL_TOKEN="+c[0].token)
	}
	return cmd
}

// outputOf runs a command with further variables, and returns all that it prints.
func outputOf(cmd *exec.Cmd, env ...string) (out string, code int) {
	cmd.Env = append(cmd.Env, env...)
	var text bytes.Buffer
	cmd.Stdout, cmd.Stderr = &text, &text
	_ = cmd.Run()
	return text.String(), cmd.ProcessState.ExitCode()
}
