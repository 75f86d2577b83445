package localcluster

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestMain lets the test binary stand in for the programs that the tests start.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && !strings.HasPrefix(os.Args[1], "-") {
		fmt.Fprintln(os.Stderr, runChild(os.Args[1], os.Args[2:]))
		os.Exit(3)
	}
	os.Exit(m.Run())
}

func runChild(role string, args []string) error {
	switch role {
	case "server":
		return serveFakeNode(args)
	case "parent":
		p := &Process{LogFile: args[0]}
		if err := p.Start(Command(os.Args[0], "sleep")); err != nil {
			return err
		}
		fmt.Println(p.PID())
		<-p.Done()
	case "sleep":
		time.Sleep(time.Minute)
	}
	return errors.New("out of space")
}

// serveFakeNode is ready from its second probe on, and names the leader of its --leader flag.
func serveFakeNode(args []string) error {
	flags := flag.NewFlagSet("server", flag.ContinueOnError)
	addr, leader := flags.String("http-addr", "", ""), flags.String("leader", "", "")
	for _, name := range []string{"node-id", "data-dir", "raft-addr", "gossip-addr", "bootstrap-expect", "join"} {
		flags.String(name, "", "")
	}
	if err := flags.Parse(args); err != nil {
		return err
	}
	firstProbe := make(chan struct{}, 1)
	firstProbe <- struct{}{}
	http.HandleFunc("/readyz", func(w http.ResponseWriter, _ *http.Request) {
		select {
		case <-firstProbe:
			w.WriteHeader(http.StatusServiceUnavailable)
		default:
		}
	})
	http.HandleFunc("/v1/cluster", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, `{"leader":%q}`, *leader) })
	return http.ListenAndServe(*addr, nil)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newCluster(t *testing.T, args ...string) *Cluster {
	t.Helper()
	c, err := New(Config{Binary: os.Args[0], Dir: t.TempDir(), Size: 3, Args: args})
	must(t, err)
	t.Cleanup(c.Close)
	return c
}

func TestNodeCommand(t *testing.T) {
	t.Setenv("ROLLCALL_JOIN", "other")
	c, err := New(Config{Binary: "rollcall", Size: 2, Args: []string{"--all"}, Place: func(i int, n *Node) {
		n.HTTP, n.Raft, n.Gossip, n.Args = fmt.Sprint("h", i), fmt.Sprint("r", i), fmt.Sprint("g", i), []string{"--own"}
	}})
	must(t, err)
	cmd := c.Nodes[1].Command()
	const want = "rollcall server --node-id n2 --data-dir n2 --http-addr h1 --raft-addr r1 --gossip-addr g1 --bootstrap-expect 2 --join g0,g1 --all --own"
	if got := strings.Join(cmd.Args, " "); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if slices.Contains(cmd.Env, "ROLLCALL_JOIN=other") {
		t.Error("the node inherits ROLLCALL_JOIN")
	}
}

func TestWaitReadyNeedsOneLeader(t *testing.T) {
	c := newCluster(t, "--leader", "n2")
	must(t, c.Start())
	must(t, c.WaitReady(t.Context()))
	if leader, err := c.Leader(t.Context()); leader != 1 {
		t.Errorf("Leader = %d, %v; want 1", leader, err)
	}

	n := c.Nodes[2]
	n.Args = append(n.Args, "--leader", "n3")
	must(t, n.Start())
	must(t, Poll(t.Context(), c.Processes(), func(ctx context.Context) error { return c.CheckReady(ctx, n) }))
	if leader, err := c.Leader(t.Context()); err == nil {
		t.Errorf("Leader = %d although the nodes disagree", leader)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := c.WaitReady(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("WaitReady = %v, want a timeout", err)
	}
}

func TestWaitReadyReportsExit(t *testing.T) {
	c := newCluster(t, "--unknown")
	must(t, c.Start())
	if err := c.WaitReady(t.Context()); err == nil || !strings.Contains(err.Error(), "not defined: -unknown") {
		t.Errorf("WaitReady = %v, want the node's log", err)
	}
}

// Without locks, 300 random choices among 5,000 ports would almost surely collide.
func TestReservedPortsDiffer(t *testing.T) {
	seen := make(map[int]bool)
	for range 300 {
		ports := new(Ports)
		t.Cleanup(ports.Release)
		port, err := ports.Reserve()
		must(t, err)
		if seen[port] {
			t.Fatalf("port %d is reserved twice", port)
		}
		seen[port] = true
	}
}
