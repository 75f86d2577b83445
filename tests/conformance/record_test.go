//go:build deploy && linux

package conformance_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// event is a line of a driver's output.
type event struct {
	at          time.Duration
	name, value string
	epoch       uint64        // the value of "held" and "unheld"
	renewed     time.Duration // the latest time from which the client could count the TTL of that epoch
}

// renewal names a heartbeat, or a registration with seq 0.
type renewal struct{ epoch, seq uint64 }

// record collects what a driver and its proxy have seen. It is safe for concurrent use.
type record struct {
	began     time.Duration
	events    list[event]
	requests  list[exchange]
	responses list[exchange] // the successful ones, delivered or not
	delivered list[exchange]
	refusals  list[exchange]
	lines     list[string] // for a failed test

	mu      sync.Mutex
	sent    map[renewal]time.Duration // when the try that took effect was sent, at the latest
	renewed map[uint64]time.Duration  // by epoch: the latest of sent that the client has a response for
}

func newRecord() *record {
	return &record{began: now(), sent: make(map[renewal]time.Duration), renewed: make(map[uint64]time.Duration)}
}

func (r *record) notef(at time.Duration, format string, args ...any) {
	r.lines.add(fmt.Sprintf("%7.3f s  %s", (at - r.began).Seconds(), fmt.Sprintf(format, args...)))
}

func (e exchange) renews() bool { return e.op == register || e.op == heartbeat }

// addResponse notes that a node has responded. A repeated request extends nothing.
func (r *record) addResponse(e exchange) {
	r.responses.add(e)
	r.mu.Lock()
	defer r.mu.Unlock()
	if key := (renewal{e.Epoch, e.Seq}); e.renews() && r.sent[key] == 0 || e.op == heartbeat && !e.Duplicate {
		r.sent[key] = e.arrived
	}
}

// addDelivery notes that a response is about to reach the client.
func (r *record) addDelivery(e exchange) {
	r.delivered.add(e)
	r.mu.Lock()
	defer r.mu.Unlock()
	if e.renews() {
		r.renewed[e.Epoch] = max(r.renewed[e.Epoch], r.sent[renewal{e.Epoch, e.Seq}])
	}
}

func (r *record) addOutput(line string) {
	var e event
	_, _ = fmt.Sscan(line, &e.at, &e.name, &e.value) // the value may be empty
	e.epoch, _ = strconv.ParseUint(e.value, 10, 64)
	r.mu.Lock()
	e.renewed = r.renewed[e.epoch]
	r.mu.Unlock()
	if all := r.events.all(); len(all) == 0 || all[len(all)-1].name != e.name || all[len(all)-1].value != e.value {
		_, text, _ := strings.Cut(line, " ")
		r.notef(e.at, "driver: %s", text)
	}
	r.events.add(e)
}

// list is an append-only slice that is safe for concurrent use.
type list[T any] struct {
	mu    sync.Mutex
	items []T
}

func (l *list[T]) add(item T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.items = append(l.items, item)
}

func (l *list[T]) all() []T {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.items
}

// find returns the first item that matches.
func (l *list[T]) find(match func(T) bool) (item T, found bool) {
	all := l.all()
	if i := slices.IndexFunc(all, match); i >= 0 {
		return all[i], true
	}
	return item, false
}
