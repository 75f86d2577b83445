//go:build deploy && linux

package conformance_test

import (
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/sdk/private"
)

// Besides what a scenario expects, checkValidity checks every "held" of every trial.
var scenarios = []struct {
	name, roles string
	fault       nodeFault
	run         func(*trial)
}{
	{"lost-registration", "lock lease", noFault, lostResponse(register, reset)},
	{"lost-renewal", "lock lease", noFault, lostResponse(heartbeat, swallow)},
	{"lost-release", "lock lease", noFault, lostRelease},
	{"lost-send", "send", noFault, lostSend},
	{"late-send", "command", noFault, lateSend},
	{"expired-send", "command", noFault, expiredSend},
	{"ack-in-outage", "device", noFault, ackInOutage},
	{"release-in-outage", "lock lease", noFault, releaseInOutage},
	{"cron-in-outage", "cron", noFault, cronInOutage},
	{"strict-order", "listen", noFault, strictOrder},
	{"failure-order", "listen device", noFault, failureOrder},
	{"give-up", "listen device", noFault, giveUp},
	{"busy-listener", "listen", noFault, busyListener},
	{"paused-listener", "listen", noFault, pausedListener},
	{"idle-listener", "listen", noFault, idleListener},
	{"idle", "device watch lock lease", noFault, idle},
	{"late-registration", "lock lease", noFault, lastResponse(register, delay, 0)},
	{"late-renewal", "lock lease", noFault, lastResponse(heartbeat, delay, 1)},
	{"late-after-stop", "lock", noFault, responsesAfterStop},
	{"retried-registration", "lock", noFault, lastResponse(register, func(e exchange) bool { return delay(e) && reset(e) }, 0)},
	{"retried-renewal", "lock", noFault, lastResponse(heartbeat, swallow, 2)},
	{"duplicate", "lock lease", noFault, duplicate},
	{"evicted-holder", "lock lease", noFault, evictedHolder},
	{"evicted-waiter", "lock", noFault, evictedWaiter},
	{"paused-holder", "lock lease", noFault, pausedHolder},
	{"paused-waiter", "lock", noFault, pausedWaiter},
	{"env-addresses", "try", noFault, addressList},
	{"env-pinned-token", "try", noFault, pinnedToken},
	{"env-token-file", "try", noFault, tokenFile},
	{"env-ca-file", "try", noFault, caFile},
	{"env-released-namespace", "send", noFault, releasedNamespace},
	{"free-name", "try", noFault, freeName},
	{"long-timeout", "request", noFault, slowResponses(wire.PathAlive, 2*time.Minute, "done")},
	{"long-timeout", "send", noFault, slowResponses(send, 2*time.Minute, "done")},
	{"long-timeout", "serve", noFault, slowResponses(register, 2*time.Minute, "done")},
	{"short-timeout", "request", noFault, slowResponses(wire.PathAlive, 200*time.Millisecond, "failed")},
	{"orderly-restarts", "serve", noFault, orderlyRestarts},
	{"frozen-node", "lock lease", freezeFollower, holderLosesNode},
	{"frozen-node", "watch", freezeFollower, watchLosesNode},
	{"frozen-node-waiter", "lock", freezeFollower, waiterLosesNode},
	{"failover", "lock lease", killLeader, holderLosesNode},
	{"failover", "watch", killLeader, watchLosesNode},
	{"failover-waiter", "lock", killLeader, waiterLosesNode},
	{"paused-cluster", "listen device", pauseAllNodes, settleInPause},
}

// idle shows that a healthy client causes no refusal, and that half a minute without work costs a
// bounded number of bytes, in both directions together. The device has a TTL of five minutes.
func idle(t *trial) {
	maxBytes := map[string]int64{"device": t.client.idleDeviceBytes, "watch": 6000, "lock": 10_000, "lease": 10_000}[t.role]
	t.env = []string{"DRIVER_TTL_MS=300000"}
	t.start()
	if t.role == "device" {
		t.awaitState(t.post(clientsdk.Message{Body: "first"}), "acked")
	} else {
		t.awaitEvent(0, "held", "snapshot")
	}

	before := t.proxy.carried.Load()
	began := now()
	time.Sleep(30 * time.Second)
	carried := (t.proxy.carried.Load() - before) * 30 / int64((now()-began)/time.Second) // a busy machine oversleeps
	if t.Logf("%d bytes", carried); carried > maxBytes {
		t.Errorf("the client has used more than %d bytes", maxBytes)
	}
	for _, e := range t.refusals.all() {
		t.Errorf("%s was refused with %s", e.op, e.Code)
	}
}

// lostResponse shows that the loss of one response costs nothing.
func lostResponse(op string, lose filter) func(*trial) {
	return func(t *trial) {
		t.onFirst(op, lose)
		t.hold().expectSurvival()
	}
}

func lostRelease(t *trial) {
	t.onFirst(leave, reset)
	t.hold().expectRelease()
}

func lostSend(t *trial) {
	t.onFirst(send, reset)
	t.start()
	t.expectExit("done")
	page, err := admin.New(t.cluster.admin).Messages(t.Context(), t.name, admin.MessagesQuery{}, clientsdk.Linearizable)
	must(t.T, err)
	if len(page.Messages) != 1 || !page.Messages[0].Strict || string(page.Messages[0].Body) != `{"a":1}` {
		t.Errorf("the mailbox has %+v, want the message once", page.Messages)
	}
}

// lastResponse disturbs a response, and lets only so many heartbeats succeed. The time at which
// the holder then stops shows from when it has counted the TTL.
func lastResponse(op string, disturb filter, heartbeats int) func(*trial) {
	return func(t *trial) {
		t.onFirst(op, disturb)
		heal := t.cutRenewalsAfter(heartbeats)
		t.hold().expectExpiry(heal)
	}
}

// duplicate uses up the driver's first seq, so that even a client that never repeats one gets a duplicate.
func duplicate(t *trial) {
	t.onFirst(register, func(e exchange) bool {
		_, _ = private.Of(t.cluster.admin).Heartbeat(t.Context(), e.ID, wire.Heartbeat{Epoch: e.Epoch, Seq: 1}) // a failure shows below
		t.addResponse(exchange{op: heartbeat, arrived: now(), response: response{Epoch: e.Epoch, Seq: 1}})
		return true
	})
	heal := t.cutRenewalsAfter(2)
	h := t.hold()
	t.awaitExchange("the driver gets a duplicate", &t.delivered, func(e exchange) bool { return e.Duplicate })
	h.expectExpiry(heal)
}

// responsesAfterStop withholds the responses to renewals until the holder has stopped. The lease
// is still alive then, but the loss is final.
func responsesAfterStop(t *trial) {
	outage, heal := context.WithCancel(t.Context())
	defer heal()
	t.onResponse = func(e exchange) bool {
		if e.op == heartbeat {
			<-outage.Done()
		}
		return true
	}
	h := t.hold()
	stopped := t.awaitEvent(0, "unheld").at
	heal()
	t.awaitExchange("the lease is renewed while the work goes on", &t.delivered, func(e exchange) bool { return e.op == heartbeat && e.arrived > stopped })
	h.expectFinalLoss()
	h.expectEnd("left")
}

func evictedHolder(t *trial) {
	h := t.hold()
	_, err := admin.New(t.cluster.admin).Evict(t.Context(), h.id)
	must(t.T, err)
	h.expectFinalLoss()
	h.expectEnd("evicted")
}

func pausedHolder(t *trial) {
	h := t.hold()
	t.pause()
	h.expectExpiry(func() { t.driver.Signal(syscall.SIGCONT) })
}

func holderLosesNode(t *trial) {
	h := t.hold()
	t.strikeNode()
	h.expectSurvival()
	t.awaitMove(heartbeat)
}

// queue starts the driver as the waiter behind a rival.
func (t *trial) queue() (first *rival, waiter exchange) {
	t.Helper()
	first = t.awaitTurn(t.addRival())
	t.start()
	return first, t.awaitGrant(0)
}

// handOver releases a rival's lock to the driver, which must not have begun its work.
func (t *trial) handOver(r *rival) *holder {
	t.Helper()
	released := now()
	must(t.T, r.lock.Release(t.Context()))
	if e := t.awaitEvent(0, "held", "unheld"); e.at < released {
		t.Fatalf("unsafe: the work began at %v, and the rival released the lock at %v", e.at-t.began, released-t.began)
	}
	return t.awaitHolder(r.lock.Epoch())
}

func evictedWaiter(t *trial) {
	_, waiter := t.queue()
	_, err := admin.New(t.cluster.admin).Evict(t.Context(), waiter.ID)
	must(t.T, err)
	t.expectExit("failed")
}

// pausedWaiter sleeps through its whole turn. It must ignore the news of that turn, and join the queue again.
func pausedWaiter(t *trial) {
	first, waiter := t.queue()
	second := t.addRival()
	must(t.T, t.driver.Suspend())
	must(t.T, first.lock.Release(t.Context()))
	t.awaitTurn(second)
	t.driver.Signal(syscall.SIGCONT)
	t.awaitGrant(waiter.Epoch)
	t.handOver(second).expectRelease()
}

// waiterLosesNode gets its turn before it has noticed the fault, and keeps its place.
func waiterLosesNode(t *trial) {
	first, _ := t.queue()
	t.strikeNode()
	h := t.handOver(first)
	t.awaitMove(heartbeat)
	h.expectRelease()
	h.expectOneEpoch()
}

// watchLosesNode expects each event once and in order, also those from while it had no connection.
func watchLosesNode(t *trial) {
	gap, reconnect := context.WithCancel(t.Context())
	defer reconnect()
	t.onRequest = func(e exchange) bool {
		if e.op == watch && e.node != t.cluster.victim {
			<-gap.Done()
		}
		return true
	}
	var want, got []string
	comeAndGo := func(suffix string) (isEnd func(event) bool) {
		id := t.name + suffix
		lease, err := t.cluster.admin.Register(t.Context(), clientsdk.Registration{ID: id, Service: t.name, TTL: time.Hour})
		must(t.T, err)
		_, err = lease.Leave(t.Context())
		must(t.T, err)
		want = append(want, "registered "+id, "left "+id)
		return func(e event) bool { return e.name == "left" && e.value == id }
	}
	t.start()
	t.awaitEvent(0, "snapshot")
	t.awaitOutput("it sees the first lease", comeAndGo(".before"))
	t.strikeNode()
	comeAndGo(".during")
	reconnect()
	t.awaitMove(watch)
	t.awaitOutput("it sees the last lease", comeAndGo(".after"))
	for _, e := range t.events.all()[2:] { // after "started" and the snapshot
		got = append(got, e.name+" "+e.value)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the watch delivered %q, want %q", got, want)
	}
}
