//go:build deploy && linux

package conformance_test

import (
	"bufio"
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// interval is how often a driver is asked whether it holds, and how often a condition is checked.
const interval = 200 * time.Millisecond

// starting limits how many drivers load at once, so that they do not starve those that run.
var starting = make(chan struct{}, runtime.NumCPU())

// trial is one scenario with one driver.
type trial struct {
	*testing.T
	*record
	client  client
	role    string
	name    string // of the lock, lease, mailbox or service
	cluster *cluster
	ready   func() // for the node's fault

	// The faults of the network, which a scenario sets before start. Problems bypass onResponse.
	onRequest, onResponse filter

	env []string // further variables of the driver; ROLLCALL_ADDR bypasses the proxy

	proxy  *proxy
	driver *localcluster.Process
	input  io.WriteCloser
	exited chan struct{} // closed when all output is recorded
}

func newTrial(t *testing.T, c client, role string, cluster *cluster, ready func()) *trial {
	pass := func(exchange) bool { return true }
	_, name, _ := strings.Cut(strings.ReplaceAll(t.Name(), "/", "."), ".")
	return &trial{
		T: t, record: newRecord(), client: c, role: role, name: name, cluster: cluster, ready: ready,
		onRequest: pass, onResponse: pass, exited: make(chan struct{}),
		driver: &localcluster.Process{Name: "the driver", LogFile: filepath.Join(t.TempDir(), "log")},
	}
}

// start starts the proxy and the driver.
func (t *trial) start() {
	t.Helper()
	starting <- struct{}{}
	defer func() { <-starting }()
	t.proxy = startProxy(t.T, t.cluster, t.filterRequest, t.filterResponse)
	cmd := localcluster.Command(t.client.command[0], slices.Concat(t.client.command[1:], []string{t.role, t.name})...)
	cmd.Env = append(cmd.Env, "ROLLCALL_ADDR="+strings.Join(t.proxy.urls, ","))
	cmd.Env = append(cmd.Env, t.env...)
	output, stdout := io.Pipe()
	cmd.Stdout = stdout
	var err error
	t.input, err = cmd.StdinPipe()
	must(t.T, err)
	must(t.T, t.driver.Start(cmd))
	go func() {
		defer close(t.exited)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			t.addOutput(lines.Text())
		}
	}()
	go func(done <-chan struct{}) {
		defer stdout.Close()
		for {
			fmt.Fprintln(t.input, "check")
			select {
			case <-time.After(interval):
			case <-done:
				return
			}
		}
	}(t.driver.Done())
	t.Cleanup(func() {
		t.driver.Kill()
		<-t.exited
		t.checkValidity()
		if t.Failed() {
			t.Logf("what happened:\n%s\n%s", strings.Join(t.lines.all(), "\n"), t.driver.LogTail())
		}
	})
	t.awaitEvent(0, "started")
}

func (t *trial) filterRequest(e exchange) bool {
	t.requests.add(e)
	t.notef(e.arrived, "> n%d %s", e.node+1, e.op)
	return t.onRequest(e)
}

func (t *trial) filterResponse(e exchange) bool {
	if e.Code == "" {
		t.addResponse(e)
		if !t.onResponse(e) {
			return false
		}
		t.addDelivery(e)
	} else {
		t.refusals.add(e)
	}
	t.notef(now(), "< n%d %s %+v", e.node+1, e.op, e.response)
	return true
}

func (t *trial) await(what string, condition func() bool) {
	t.Helper()
	testenv.Poller{Interval: interval}.Eventually(t, timeout, what, condition)
}

// awaitOutput returns the driver's first event that matches.
func (t *trial) awaitOutput(what string, match func(event) bool) (e event) {
	t.Helper()
	t.await(what, func() (found bool) {
		exited := isClosed(t.exited)
		if e, found = t.events.find(match); !found && exited {
			t.Fatalf("the driver exited before %s", what)
		}
		return found
	})
	return e
}

// awaitEvent returns the first event after a time that has one of the names.
func (t *trial) awaitEvent(after time.Duration, names ...string) event {
	t.Helper()
	return t.awaitOutput(fmt.Sprint("it says one of ", names), func(e event) bool { return e.at > after && slices.Contains(names, e.name) })
}

// awaitExchange returns the first exchange of a list that matches.
func (t *trial) awaitExchange(what string, among *list[exchange], match func(exchange) bool) (e exchange) {
	t.Helper()
	t.await(what, func() (found bool) {
		e, found = among.find(match)
		return found
	})
	return e
}

// expectExit waits until the driver has exited by itself, and checks its last event.
func (t *trial) expectExit(want string) {
	t.Helper()
	if got := t.awaitEvent(0, "done", "lost", "failed").name; got != want {
		t.Errorf("the driver ended with %q, want %q", got, want)
	}
	t.await("the driver exits", func() bool { return isClosed(t.exited) })
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
