//go:build deploy && linux

package conformance_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"
)

// lateness is short enough for every client to accept the response, and several times the interval.
const lateness = time.Second

// Three things that can happen to a response.

func reset(exchange) bool { return false }

func swallow(e exchange) bool {
	<-e.abandoned
	return false
}

func delay(exchange) bool {
	time.Sleep(lateness)
	return true
}

// onFirst applies a filter to the first successful response of an operation. The trial fails if there is none.
func (t *trial) onFirst(op string, f filter) {
	var hit atomic.Bool
	t.onResponse = func(e exchange) bool {
		if e.op != op || hit.Swap(true) {
			return true
		}
		t.notef(now(), "the fault hits the response to %s", op)
		return f(e)
	}
	t.Cleanup(func() {
		if !hit.Load() {
			t.Errorf("the fault was not injected: no %s succeeded", op)
		}
	})
}

// cutRenewalsAfter lets no heartbeat reach a node once n have succeeded, until heal is called.
func (t *trial) cutRenewalsAfter(n int) (heal func()) {
	outage, end := context.WithCancel(t.Context())
	t.onRequest = func(e exchange) bool {
		if e.op != heartbeat || outage.Err() != nil || t.countResponses(heartbeat) < n {
			return true
		}
		<-outage.Done()
		return false
	}
	return func() {
		if got := t.countResponses(heartbeat); got < n {
			t.Errorf("the fault was not injected: %d heartbeats succeeded, want %d", got, n)
		}
		end()
	}
}

func (t *trial) countResponses(op string) (n int) {
	for _, e := range t.responses.all() {
		if e.op == op {
			n++
		}
	}
	return n
}

// pause makes the driver stop itself. It then asks its client first thing after SIGCONT, before
// the client's timers have run.
func (t *trial) pause() {
	t.Helper()
	fmt.Fprintln(t.input, "pause")
	t.await("the driver is paused", func() bool {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", t.driver.PID()))
		must(t.T, err)
		return strings.Contains(string(status), "\nState:\tT")
	})
	t.notef(now(), "the driver is paused")
}

// strikeNode injects the cluster's fault into the node that has served the driver so far.
func (t *trial) strikeNode() {
	t.Helper()
	t.ready()
	must(t.T, t.cluster.strike())
	t.notef(now(), "n%d has failed", t.cluster.victim+1)
}

// awaitMove waits until an operation has succeeded at another node than the failed one.
func (t *trial) awaitMove(op string) {
	t.Helper()
	t.awaitExchange("another node serves "+op, &t.delivered, func(e exchange) bool { return e.op == op && e.node != t.cluster.victim })
}
