//go:build deploy && linux

package conformance_test

import (
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
)

// rounding allows for clients and nodes that count in milliseconds.
const rounding = 10 * time.Millisecond

func (t *trial) isLock() bool { return t.role == "lock" }

// isTimed reports whether "held" is a promise about time.
func (t *trial) isTimed() bool { return t.isLock() || !t.client.untimedLeases }

// checkValidity applies the rule for all holders to each "held". A slow machine cannot break
// it: the driver reads the clock before it asks, and the proxy after the request was sent.
func (t *trial) checkValidity() {
	valid, lost := ttl, false
	if t.isLock() {
		valid -= stopMargin
	}
	for _, e := range t.events.all() {
		lost = lost || t.isLock() && e.name == "unheld"
		switch {
		case e.name != "held" || !t.isTimed():
		case lost:
			t.Errorf("unsafe: the lock was lost, and held again at %v", e.at-t.began)
			return
		case e.at-e.renewed > valid+rounding:
			t.Errorf("unsafe: held at %v, which is %v after the last renewal was sent; want at most %v", e.at-t.began, e.at-e.renewed, valid)
			return
		}
	}
}

// rival is a contender of the test itself, which no fault affects.
type rival struct {
	done chan struct{} // closed when the other fields are set
	lock *clientsdk.Lock
	err  error
	at   time.Duration
}

// addRival returns when a new rival holds the lock or waits for it.
func (t *trial) addRival() *rival {
	t.Helper()
	r, mark := &rival{done: make(chan struct{})}, now().String()
	go func() {
		defer close(r.done)
		r.lock, r.err = t.cluster.admin.Acquire(t.Context(), t.name, clientsdk.LockTTL(10*timeout), clientsdk.LockMeta(map[string]string{"rival": mark}))
		r.at = now()
		t.notef(r.at, "a rival's Acquire returns %v", r.err)
	}()
	t.await("the rival has joined the queue", func() bool {
		state, err := t.cluster.admin.LockState(t.Context(), t.name)
		return isClosed(r.done) || err == nil && slices.ContainsFunc(state.Waiters, func(l wire.Lease) bool { return l.Meta["rival"] == mark })
	})
	return r
}

func (t *trial) awaitTurn(r *rival) *rival {
	t.Helper()
	t.await("the rival holds the lock", func() bool { return isClosed(r.done) })
	must(t.T, r.err)
	return r
}

// holder is a driver during one epoch of its lock or lease.
type holder struct {
	*trial
	id        string
	epoch     uint64
	since     time.Duration
	successor *rival // of a lock
}

// hold starts the driver, and waits until it holds its lock or lease.
func (t *trial) hold() *holder {
	t.Helper()
	t.start()
	return t.awaitHolder(0)
}

// awaitHolder waits until the driver holds an epoch above the given one.
func (t *trial) awaitHolder(above uint64) *holder {
	t.Helper()
	held := t.awaitOutput("it holds a new epoch", func(e event) bool { return e.name == "held" && e.epoch > above })
	h := &holder{trial: t, id: t.awaitGrant(held.epoch - 1).ID, epoch: held.epoch, since: held.at}
	if t.isLock() {
		h.successor = t.addRival()
	}
	return h
}

// awaitGrant returns the driver's first registration with an epoch above the given one.
func (t *trial) awaitGrant(above uint64) exchange {
	t.Helper()
	return t.awaitExchange("the driver registers", &t.delivered, func(e exchange) bool { return e.op == register && e.Epoch > above })
}

// expectOneEpoch fails if the driver has registered twice.
func (h *holder) expectOneEpoch() {
	h.Helper()
	if e, found := h.responses.find(func(e exchange) bool { return e.op == register && e.Epoch != h.epoch }); found {
		h.Errorf("the driver registered epoch %d beside %d", e.Epoch, h.epoch)
	}
}

// expectEnd waits for the end record of the epoch, and checks its cause.
func (h *holder) expectEnd(cause string) {
	h.Helper()
	h.await("the lease ends", func() bool {
		history, _ := admin.New(h.cluster.admin).History(h.Context(), h.id, 0)
		for _, e := range history {
			if end := e.Certificate; end != nil && end.Epoch == h.epoch {
				if end.Cause != cause {
					h.Fatalf("the lease ended as %s, want %s", end.Cause, cause)
				}
				return true
			}
		}
		time.Sleep(2 * interval) // dozens of trials poll at once
		return false
	})
}

// keepWorking lets the driver run for a while by its own clock.
func (h *holder) keepWorking(d time.Duration) {
	h.Helper()
	h.awaitEvent(now()+d, "held", "unheld")
}

// finish ends the driver's work. A lock must not be released before that, and must not overlap with its successor.
func (h *holder) finish(outcome string) {
	h.Helper()
	if _, found := h.requests.find(func(e exchange) bool { return e.op == leave && e.arrived > h.since }); found && h.isLock() {
		h.Error("unsafe: the lock was released before the work had stopped")
	}
	h.input.Close()
	h.expectExit(outcome)
	if !h.isLock() {
		return
	}
	next := h.awaitTurn(h.successor)
	if e, found := h.events.find(func(e event) bool { return e.name == "held" && e.at >= next.at }); found {
		h.Errorf("unsafe: held at %v, and the successor began at %v", e.at-h.began, next.at-h.began)
	}
	if next.lock.Epoch() <= h.epoch {
		h.Errorf("epoch %d follows epoch %d", next.lock.Epoch(), h.epoch)
	}
}

// expectRelease ends the work of a holder that still has its epoch.
func (h *holder) expectRelease() {
	h.Helper()
	h.finish("done")
	h.expectEnd("left")
}

// expectSurvival checks that the holder keeps its epoch for a TTL, which takes renewals.
func (h *holder) expectSurvival() {
	h.Helper()
	h.keepWorking(ttl)
	if e, found := h.events.find(func(e event) bool { return e.name == "unheld" }); found && h.isTimed() {
		h.Errorf("not held at %v", e.at-h.began)
	}
	h.expectRelease()
	h.expectOneEpoch()
}

// expectFinalLoss checks that the holder stops, and does not come back when its next renewal would be due.
func (h *holder) expectFinalLoss() {
	h.Helper()
	h.awaitEvent(h.since, "unheld")
	h.keepWorking(ttl / 2)
	if h.awaitEvent(now(), "held", "unheld").name == "held" {
		h.Error("unsafe: held again after the loss")
	}
	if h.isLock() {
		h.awaitEvent(0, "told")
		h.finish("lost")
	} else {
		h.finish("done")
	}
	h.expectOneEpoch()
}

// expectExpiry heals a fault when the lease has expired. A lock stays lost, and a plain lease gets a new epoch.
func (h *holder) expectExpiry(heal func()) {
	h.Helper()
	h.expectEnd("expired")
	if h.isLock() {
		h.awaitTurn(h.successor)
		heal()
		h.expectFinalLoss()
		return
	}
	heal()
	h.awaitHolder(h.epoch).expectRelease()
}
