//go:build deploy && linux

package conformance_test

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/sdk/private"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// outage returns a switch. While it is on, each request breaks its connection.
func (t *trial) outage() *atomic.Bool {
	var down atomic.Bool
	t.onRequest = func(exchange) bool { return !down.Load() }
	return &down
}

// ackInOutage lets a device finish a command in an outage that outlasts its lease. The copy of the
// command ends with the lease and returns with the next one, so the ack has to wait for that.
func ackInOutage(t *trial) {
	down := t.outage()
	post := func(body string) {
		_, err := t.cluster.admin.SendToOwner(t.Context(), t.name, clientsdk.Message{Body: body, Strict: true})
		must(t.T, err)
	}
	post("slow")
	t.start()
	t.awaitEvent(0, "got-slow")

	down.Store(true)
	fmt.Fprintln(t.input, "continue")
	(&holder{trial: t, id: t.name, epoch: t.awaitGrant(0).Epoch}).expectEnd("expired")
	down.Store(false)

	post("close") // it is delivered only after the ack
	t.expectHandled("slow", "close")
}

// releaseInOutage ends the work in an outage of two TTLs. Leases do not age while a cluster is down,
// but this node only seems to be, so the test renews the lease until the release arrives.
func releaseInOutage(t *trial) {
	down := t.outage()
	t.env = []string{"DRIVER_LINGER=1"}
	h := t.hold()

	down.Store(true)
	t.input.Close()
	beat, back := wire.Heartbeat{Epoch: h.epoch, Seq: 1000}, now()+2*ttl
	testenv.Poller{Interval: time.Second}.Eventually(t, timeout, "the lease ends", func() bool {
		down.Store(now() < back)
		beat.Seq++
		_, err := private.Of(t.cluster.admin).Heartbeat(t.Context(), h.id, beat)
		return errors.Is(err, wire.CodeLeaseEnded)
	})

	if down.Load() {
		t.Error("the fault was not injected: the lease ended during the outage")
	}
	h.expectEnd("left")
}

// cronInOutage shows that a job with a minimum hold does not wait for the end of an outage, after
// which it would repeat the run of another machine.
func cronInOutage(t *trial) {
	t.outage().Store(true)
	t.start()
	t.expectExit("failed")
}

// sendInOutage makes the driver send "unlock" and "next" in an outage, which ends when wait returns.
func (t *trial) sendInOutage(ttl time.Duration, wait func()) {
	down := t.outage()
	t.env = []string{fmt.Sprint("DRIVER_TTL_MS=", ttl.Milliseconds()), fmt.Sprint("DRIVER_TIMEOUT_MS=", timeout.Milliseconds())}
	t.start()
	t.awaitEvent(0, "ready")

	down.Store(true)
	fmt.Fprintln(t.input, "continue")
	sending := t.awaitEvent(0, "sending")
	t.awaitExchange("an attempt fails", &t.requests, func(e exchange) bool { return e.op == send && e.arrived > sending.at })
	wait()
	down.Store(false)
	t.expectExit("done")
}

// expectMailbox checks the bodies of the pending messages, and returns them.
func (t *trial) expectMailbox(want ...string) []wire.Message {
	t.Helper()
	page, err := admin.New(t.cluster.admin).Messages(t.Context(), t.name, admin.MessagesQuery{}, clientsdk.Linearizable)
	must(t.T, err)
	if !slices.EqualFunc(page.Messages, want, func(m wire.Message, body string) bool { return string(m.Body) == `"`+body+`"` }) {
		t.Fatalf("the mailbox has %+v, want %q", page.Messages, want)
	}
	return page.Messages
}

// lateSend shows that the outage is deducted from the TTL.
func lateSend(t *trial) {
	const ttl, outage = time.Hour, 5 * time.Second
	t.sendInOutage(ttl, func() { time.Sleep(outage) })

	read := time.Now()
	unlock := t.expectMailbox("first", "unlock", "next")[1]
	if granted := time.Duration(unlock.ExpiresInMS)*time.Millisecond + read.Sub(unlock.EnqueuedAt.Time()); granted > ttl-outage/2 {
		t.Errorf("the message got a TTL of about %v, want at most %v", granted, ttl-outage)
	}
}

// expiredSend shows that a send fails during the outage once its TTL is over, and is not repeated afterwards.
func expiredSend(t *trial) {
	t.sendInOutage(3*time.Second, func() { t.awaitEvent(0, "expired") })

	// The offsets would also show a message that was stored, and has expired since.
	if m := t.expectMailbox("first", "next"); m[1].Offset != m[0].Offset+1 {
		t.Errorf("the cluster stored a message between offsets %d and %d", m[0].Offset, m[1].Offset)
	}
}
