//go:build linux

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/sse"
)

// quiet is how long a watcher waits for an event before it tries another node. A lease
// is registered or ends every second, so a longer silence is a fault.
const quiet = 4 * time.Second

// watcher watches the events that match its filter, at one node after the other. Each
// time it resumes after the last event.
type watcher struct {
	*fleet
	name   string
	query  string // query parameters of its filter; "" for all events
	match  func(e *wire.Event) bool
	stream bool // use server-sent events instead of long polls

	mu     sync.Mutex     // guards what follows
	last   uint64         // revision up to which it has all events
	events []eventSummary // received events that are not compared yet
}

// eventSummary holds the members of an event that are compared.
type eventSummary struct {
	revision uint64
	what     string
}

func summarize(e *wire.Event) eventSummary {
	return eventSummary{e.Revision, fmt.Sprint(e.Type, " ", e.ID, " ", e.Epoch)}
}

func newWatchers(f *fleet, revision uint64) (list []*watcher) {
	add := func(name, query string, stream bool, match func(e *wire.Event) bool) {
		list = append(list, &watcher{fleet: f, name: name, query: query, stream: stream, match: match, last: revision})
	}
	all := func(*wire.Event) bool { return true }
	add("all-stream-1", "", true, all)
	add("all-stream-2", "", true, all)
	add("all-poll", "", false, all)
	add("flap-stream", "&service=flap", true, func(e *wire.Event) bool { return e.Service == "flap" })
	add("silent-poll", "&prefix=silent-", false, func(e *wire.Event) bool { return strings.HasPrefix(e.ID, "silent-") })
	return list
}

func (w *watcher) run(ctx context.Context) {
	for at := rand.IntN(len(w.nodes)); ctx.Err() == nil; at++ {
		if w.stream {
			w.readStream(ctx, w.nodes[at%len(w.nodes)])
		} else {
			w.poll(ctx, w.nodes[at%len(w.nodes)])
		}
		backoff.Sleep(ctx, 50*time.Millisecond)
	}
}

func (w *watcher) lastRevision() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last
}

// noteEvent stores an event. It reports a finding if the revision is not higher than
// the last one.
func (w *watcher) noteEvent(e *wire.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if e.Revision <= w.last {
		w.ledger.addFinding(gap, "%s received revision %d after %d", w.name, e.Revision, w.last)
		return
	}
	w.last = e.Revision
	w.events = append(w.events, summarize(e))
}

// notePassed notes that no event up to that revision matches the filter.
func (w *watcher) notePassed(revision uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.last = max(w.last, revision)
}

// poll sends a few long polls to one node.
func (w *watcher) poll(ctx context.Context, node string) {
	for range 1 + rand.IntN(8) {
		a := w.ask(ctx, node, get(fmt.Sprintf("%s?after=%d&wait_ms=1000%s", wire.PathWatch, w.lastRevision(), w.query), quiet))
		var page wire.EventPage
		if !a.isOK() || a.decode(&page) != nil {
			w.noteUnexpected(a.status, a.body)
			return
		}
		for i := range page.Events {
			w.noteEvent(&page.Events[i])
		}
		w.notePassed(page.Next)
	}
}

// noteUnexpected reports a refusal that a watch gets only if it is far behind.
func (w *watcher) noteUnexpected(status int, body []byte) {
	if status/100 == 4 && status != http.StatusTooManyRequests {
		w.ledger.addFinding(gap, "%s, after %d, was answered %d %s", w.name, w.lastRevision(), status, body)
	}
}

// readStream reads one stream until it ends, is silent for too long, or has been read
// for some seconds.
func (w *watcher) readStream(ctx context.Context, node string) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second+rand.N(12*time.Second))
	defer cancel()
	silence := time.AfterFunc(quiet, cancel)
	defer silence.Stop()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, node+wire.PathWatch+"?"+strings.TrimPrefix(w.query, "&"), http.NoBody)
	if err != nil {
		return
	}
	req.Header.Set("Accept", wire.TypeEvents)
	req.Header.Set("Last-Event-ID", strconv.FormatUint(w.lastRevision(), 10))
	res, err := w.web.Do(req)
	if err != nil {
		return
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(io.LimitReader(res.Body, 4096))
		w.noteUnexpected(res.StatusCode, body)
		return
	}
	events := sse.NewReader(res.Body, 1<<20)
	events.OnLine = func([]byte) { silence.Reset(quiet) }
	for e, err := events.Next(); err == nil; e, err = events.Next() {
		w.handleData(e.Name, string(e.Data))
	}
}

func (w *watcher) handleData(kind, value string) {
	switch kind {
	case wire.EventBookmark:
		var b wire.Bookmark
		if json.Unmarshal([]byte(value), &b) == nil {
			w.notePassed(b.Revision)
		}
	case wire.EventSnapshot, "error":
		w.ledger.addFinding(gap, "%s, after %d, got %s %.300s", w.name, w.lastRevision(), kind, value)
	default:
		var e wire.Event
		if err := json.Unmarshal([]byte(value), &e); err != nil {
			w.ledger.addFinding(gap, "%s: %v in %.300s", w.name, err, value)
			return
		}
		w.noteEvent(&e)
	}
}

// compareEvents compares the received events up to a revision with those that happened.
// It returns false if the watcher has not received all of them yet.
func (w *watcher) compareEvents(events []wire.Event, upTo uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	var want []eventSummary
	for i := range events {
		if w.match(&events[i]) {
			want = append(want, summarize(&events[i]))
		}
	}
	if len(want) > 0 && w.last < want[len(want)-1].revision {
		return false
	}
	n := 0
	for n < len(w.events) && w.events[n].revision <= upTo {
		n++
	}
	got := w.events[:n]
	for i := range max(len(got), len(want)) {
		if i >= len(got) || i >= len(want) || got[i] != want[i] {
			w.ledger.addFinding(gap, "%s received %d events, want %d; at index %d it received %v, want %v", w.name, len(got), len(want), i, excerpt(got, i), excerpt(want, i))
			break
		}
	}
	w.events = w.events[n:]
	return true
}

func excerpt(list []eventSummary, i int) []eventSummary {
	return list[min(i, len(list)):min(i+2, len(list))]
}

// eventRecord summarizes the events on which all nodes agree.
type eventRecord struct {
	upTo  uint64                // revision up to which events were read
	ends  map[uint64]wire.Event // events that ended a lease, by its epoch
	count int                   // number of events
}

// extendRecord reads the events up to a revision from every node, compares them, and
// adds them to the record.
func (f *fleet) extendRecord(ctx context.Context, upTo uint64) ([]wire.Event, error) {
	var first []wire.Event
	for i, node := range f.nodes {
		events, err := f.readEvents(ctx, node, f.record.upTo, upTo)
		if err != nil {
			return nil, fmt.Errorf("events of %s: %w", node, err)
		}
		if i == 0 {
			first = events
		} else if at, a, b := firstDifference(first, events); at >= 0 {
			f.ledger.addFinding(differs, "event %d of %d on %s is %s, but of %d on %s it is %s", at, len(first), f.nodes[0], a, len(events), node, b)
		}
	}
	f.record.upTo = upTo
	f.record.count += len(first)
	for _, e := range first {
		if e.Certificate != nil {
			f.record.ends[e.Certificate.Epoch] = e
		}
		if e.Certificate != nil && e.Service != sdkLeaseService { // the history does not hold the grants of these leases
			f.history.Certificate(0, e.Certificate)
		}
	}
	return first, nil
}

// readEvents reads the events of one node after a revision, up to another.
func (f *fleet) readEvents(ctx context.Context, node string, after, upTo uint64) (list []wire.Event, err error) {
	if err := f.getJSON(ctx, node, fmt.Sprintf("%s?limit=1&min_revision=%d", wire.PathAlive, upTo), 7*time.Second, nil); err != nil {
		return nil, fmt.Errorf("revision %d: %w", upTo, err)
	}
	for after < upTo {
		var page wire.EventPage
		if err := f.getJSON(ctx, node, fmt.Sprintf("%s?after=%d&wait_ms=1", wire.PathWatch, after), 5*time.Second, &page); err != nil {
			return nil, fmt.Errorf("after %d: %w", after, err)
		}
		for _, e := range page.Events {
			if e.Revision <= upTo {
				list = append(list, e)
			}
		}
		if page.Next <= after {
			return list, nil // there are no more events
		}
		after = page.Next
	}
	return list, nil
}

// firstDifference returns the index at which two lists of events differ, and the two
// events. The index is -1 if the lists are equal. It ignores members that only the
// answering node knows.
func firstDifference(a, b []wire.Event) (at int, inA, inB string) {
	for i := range max(len(a), len(b)) {
		if x, y := comparableText(a, i), comparableText(b, i); x != y {
			return i, x, y
		}
	}
	return -1, "", ""
}

func comparableText(list []wire.Event, i int) string {
	if i >= len(list) {
		return "missing"
	}
	e := list[i]
	if e.Lease != nil {
		l := *e.Lease
		l.Late, l.Flapping, l.RTTMS = false, false, nil
		e.Lease = &l
	}
	return asJSON(e)
}

// asJSON encodes a value that was decoded from JSON, which cannot fail.
func asJSON(v any) string {
	text, _ := json.Marshal(v)
	return string(text)
}
