//go:build deploy && linux

package conformance_test

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
)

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
		status, err := t.cluster.admin.MessageState(t.Context(), t.name, message)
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
