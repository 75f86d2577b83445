//go:build deploy && linux

package conformance_test

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
)

// failuresOfOpen is how often the drivers fail the message "open". Its retries take 13 s.
const failuresOfOpen = 6

// post sends a message to the driver, and returns its id.
func (t *trial) post(m clientsdk.Message) string {
	t.Helper()
	sent, err := t.cluster.admin.Send(t.Context(), t.name, m)
	must(t.T, err)
	return sent.ID
}

func (t *trial) awaitState(message, state string) {
	t.Helper()
	t.await("the message is "+state, func() bool {
		status, err := admin.New(t.cluster.admin).MessageState(t.Context(), t.name, message)
		return err == nil && status.State == state
	})
}

// expectHandled waits for the last of the bodies, and checks all calls of the driver's listener.
func (t *trial) expectHandled(want ...string) {
	t.Helper()
	t.awaitEvent(0, "got-"+want[len(want)-1])
	var got []string
	for _, e := range t.events.all() {
		if body, ok := strings.CutPrefix(e.name, "got-"); ok {
			got = append(got, body)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("handled %q, want %q", got, want)
	}
}

func strictOrder(t *trial) {
	t.post(clientsdk.Message{Body: "flaky", Strict: true})
	t.post(clientsdk.Message{Body: "close"})
	t.start()
	t.expectHandled("flaky", "flaky", "close")
}

// postAll sends messages before the driver starts, so that it fetches them together. A device gets them as their owner.
func (t *trial) postAll(bodies ...string) (ids []string) {
	t.Helper()
	for _, body := range bodies {
		m := clientsdk.Message{Body: body}
		if t.role != "device" {
			ids = append(ids, t.post(m))
			continue
		}

		delivered, err := t.cluster.admin.SendToOwner(t.Context(), t.name, m)
		must(t.T, err)
		ids = append(ids, delivered.ID)
	}
	return ids
}

// failureOrder lets a message fail more often than a person's may. The later ones wait, whether the
// client has fetched them ahead or they are sent meanwhile.
func failureOrder(t *trial) {
	t.postAll("open", "close", "report")
	t.start()
	t.awaitEvent(0, "got-open")
	t.postAll("last")

	want := slices.Repeat([]string{"open"}, failuresOfOpen+1)
	t.expectHandled(append(want, "close", "report", "last")...)
}

// giveUp shows that a bad message becomes a dead letter at its first attempt, and lets the next pass.
func giveUp(t *trial) {
	ids := t.postAll("nonsense", "close")
	t.start()
	t.awaitState(ids[0], "dead")
	t.awaitState(ids[1], "acked")

	t.postAll("last")
	t.expectHandled("nonsense", "close", "last")
}

// settleInPause lets the driver ack one message and nack the next while all nodes are paused.
// It must survive that, repeat only the failed message, and keep the order.
func settleInPause(t *trial) {
	ids := t.postAll("slow", "flaky", "close")
	t.start()
	t.awaitEvent(0, "got-slow")

	t.ready()
	must(t.T, t.cluster.strike())
	fmt.Fprintln(t.input, "continue")

	t.expectHandled("slow", "flaky", "flaky", "close")
	for _, id := range ids {
		t.awaitState(id, "acked")
	}
}

func busyListener(t *trial) {
	t.start()
	t.post(clientsdk.Message{Body: "slow", Strict: true}) // so that the next two arrive together
	first := t.awaitEvent(0, "got-slow")
	t.post(clientsdk.Message{Body: "slow"})
	unlock := t.post(clientsdk.Message{Body: "unlock", TTL: 2 * time.Second})
	fmt.Fprintln(t.input, "continue")
	t.awaitState(unlock, "expired")
	t.awaitEvent(first.at, "got-slow")
	t.post(clientsdk.Message{Body: "last"})
	time.Sleep(time.Second) // a client may count from the arrival
	fmt.Fprintln(t.input, "continue")
	t.expectHandled("slow", "slow", "last")
}

// pausedListener lets a message expire in the socket's buffer. It is strict, so its expiry must also release the next.
func pausedListener(t *trial) {
	t.start()
	t.awaitState(t.post(clientsdk.Message{Body: "first"}), "acked")
	must(t.T, t.driver.Suspend())
	unlock := t.post(clientsdk.Message{Body: "unlock", TTL: 2 * time.Second, Strict: true})
	t.post(clientsdk.Message{Body: "last"})
	t.awaitState(unlock, "expired")
	t.driver.Signal(syscall.SIGCONT)
	t.expectHandled("first", "last")
}

// idleListener gets a message whose TTL is shorter than the time for which it has waited.
func idleListener(t *trial) {
	t.start()
	t.awaitState(t.post(clientsdk.Message{Body: "first"}), "acked")
	time.Sleep(ttl + time.Second)
	t.post(clientsdk.Message{Body: "unlock", TTL: ttl})
	t.expectHandled("first", "unlock")
}
