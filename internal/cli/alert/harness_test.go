package alert

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/incident/notify"
	"github.com/rollcall/rollcall/internal/incident/notify/notifytest"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/webhook"
)

const Slack, Ntfy, Alertmanager = notify.Slack, notify.Ntfy, notify.Alertmanager

// world is a cluster, a notifier with its state file, and a receiver, in virtual time.
type world struct {
	*testing.T
	Notifier
	stop func() error // ends the notifier, and returns its error
	mock *notifytest.Receiver

	mu sync.Mutex // protects all that follows

	live      map[string]wire.Lease
	events    []wire.Event // the revision of each is its index plus 1
	compacted uint64       // the events up to this revision are gone
	outage    error        // the cluster is unreachable
	refusal   error        // the cluster ends watches with it
	buffered  bool         // watches deliver nothing, but probes succeed
	incidents []wire.Incident
	silences  []wire.Silence

	file    []byte
	diskErr error
	log     strings.Builder
}

func inWorld(t *testing.T, format notify.Format, test func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t, live: map[string]wire.Lease{}, mock: notifytest.New(t, string(format)), stop: func() error { return nil }}
		endpoint, _ := format.Endpoint(&url.URL{Scheme: "http", Host: "receiver.example", Path: "/hush/"})
		w.Notifier = Notifier{
			Rules: Rules{On: []string{"died", "critical"}, Grace: 30 * time.Second},
			Receiver: notify.Receiver{
				Format: format, Target: &webhook.Target{URL: endpoint, Transport: w.mock}, NS: wire.DefaultNS,
				GroupWait: 3 * time.Second, Timeout: 30 * time.Second, RetryPause: time.Second, Grace: 30 * time.Second,
				Advice:  "check --post",
				Uniform: true, // one message per change; severity_test.go has the default
			},
			Watch: w.watch, Get: w.get, Save: w.save, Log: w,
			Probe: func(context.Context) (err error) { w.locked(func() { err = w.outage }); return err },
		}
		defer func() { _ = w.stop() }()
		test(w)
	})
}

func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) Write(p []byte) (int, error) {
	w.locked(func() { w.log.Write(p) })
	return len(p), nil
}

func (w *world) save(s State) (err error) {
	w.locked(func() {
		if err = w.diskErr; err == nil {
			w.file, err = json.Marshal(s)
		}
	})
	return err
}

// get serves the cluster's incidents, one to a page, and its silences.
func (w *world) get(_ context.Context, path string, query url.Values, body any) error {
	w.locked(func() {
		if silences, ok := body.(*wire.Silences); ok && path == wire.PathSilences {
			silences.Silences = w.silences
		} else if page, ok := body.(*wire.Incidents); ok && path == wire.PathIncidents {
			since, _ := time.Parse(time.RFC3339, query.Get("since"))
			offset, _ := strconv.Atoi(query.Get("offset"))
			list := slices.DeleteFunc(slices.Clone(w.incidents), func(in wire.Incident) bool {
				return (in.Outcome == "") != (query.Get("state") == wire.IncidentsOpen) || in.EndedAt.Time().Before(since)
			})
			page.Total, page.Incidents = len(list), list[offset:min(offset+1, len(list))]
		}
	})
	return nil
}

func (w *world) start() {
	var saved State
	_ = json.Unmarshal(w.file, &saved) // there is no file at first
	ctx, cancel := context.WithCancel(w.Context())
	done := make(chan error, 1)
	go func() { done <- w.Notifier.Run(ctx, saved) }()
	w.stop = sync.OnceValue(func() error { cancel(); return <-done })
	time.Sleep(time.Second)
}

// kill ends the notifier without its last message and its last save.
func (w *world) kill() {
	w.locked(func() { w.diskErr = io.EOF })
	w.mock.Respond(http.StatusBadGateway, "")
	_ = w.stop()
	w.diskErr = nil
	w.mock.Respond(0, "")
}

func (w *world) watch(ctx context.Context, after *uint64) iter.Seq2[clientsdk.Change, error] {
	return func(yield func(clientsdk.Change, error) bool) {
		for quiet := 0; ; quiet++ {
			var changes []clientsdk.Change
			var err error
			w.locked(func() {
				if err = w.refusal; err == nil && w.outage == nil && !w.buffered {
					changes, after = w.changesAfter(after, quiet%30 == 29), new(uint64(len(w.events)))
				}
			})
			for _, c := range changes {
				if !yield(c, nil) {
					return
				}
			}
			if err = cmp.Or(err, backoff.Wait(ctx, 500*time.Millisecond)); err != nil {
				yield(clientsdk.Change{}, err)
				return
			}
		}
	}
}

// changesAfter returns events, or else a snapshot with a part for each lease.
func (w *world) changesAfter(after *uint64, bookmark bool) (changes []clientsdk.Change) {
	head := wire.Event{Type: wire.EventSnapshot, Revision: uint64(len(w.events))}
	if after == nil || *after < w.compacted {
		for _, l := range w.live {
			changes = append(changes, clientsdk.Change{Event: head, Leases: []wire.Lease{l}, More: true})
		}
		changes = append(changes, clientsdk.Change{Event: head})
		changes[0].Restarted = after != nil
		return changes
	}
	for _, e := range w.events[*after:] {
		changes = append(changes, clientsdk.Change{Event: e})
	}
	if head.Type = wire.EventBookmark; bookmark {
		changes = append(changes, clientsdk.Change{Event: head})
	}
	return changes
}

func clusterTime() wire.Time { return wire.Time(time.Now().UnixMilli()) }

// put registers or changes a lease.
func (w *world) put(l wire.Lease) {
	w.locked(func() {
		e := wire.Event{Revision: uint64(len(w.events) + 1), At: clusterTime(), Type: "registered", ID: l.ID, Service: l.Service, Lease: &l}
		if l.State, l.GrantedAt = cmp.Or(l.State, "alive"), clusterTime(); l.Check != nil {
			l.State = "draining"
		}
		if old, ok := w.live[l.ID]; ok {
			if e.Type, l.GrantedAt = "updated", old.GrantedAt; l.State != old.State && l.State != "alive" {
				e.Type = l.State
			}
		}
		w.live[l.ID], w.events = l, append(w.events, e)
	})
}

// register registers ids such as web-1, whose service is the part before the hyphen.
func (w *world) register(ids ...string) {
	for _, id := range ids {
		service, _, _ := strings.Cut(id, "-")
		w.put(wire.Lease{ID: id, Service: service})
	}
}

// takeOver registers a live id again.
func (w *world) takeOver(id string) {
	w.locked(func() {
		l := w.live[id]
		c := wire.Certificate{ID: id, Service: l.Service, Cause: "replaced", At: clusterTime()}
		w.events = append(w.events, wire.Event{Revision: uint64(len(w.events) + 1), At: c.At, Type: c.Cause, ID: id, Lease: &l, Certificate: &c})
	})
}

func (w *world) end(c wire.Certificate, ids ...string) {
	for _, id := range ids {
		w.locked(func() {
			l, c := w.live[id], c
			c.ID, c.Service, c.Owner, c.Pinged, c.TTLMS, c.At = id, l.Service, l.Owner, l.Pinged, l.TTLMS, clusterTime()
			c.Check, c.Contends, c.LastRenewalAgeMS = l.Check, l.Contends, min(c.LastRenewalAgeMS, uint64(c.At-l.GrantedAt))
			delete(w.live, id)
			w.events = append(w.events, wire.Event{Revision: uint64(len(w.events) + 1), At: c.At, Type: c.Cause, ID: id, Service: l.Service, Certificate: &c})
		})
	}
}

var (
	expiry = wire.Certificate{Cause: "expired", LastSeq: 9, LastRenewalAgeMS: 10_000}
	crash  = wire.Certificate{Cause: "left", Failed: true, Reason: "exit code 7"}
	leave  = wire.Certificate{Cause: "left"}
)

func critical(id, output string) wire.Lease {
	return wire.Lease{ID: id, Service: "web", Check: &wire.Check{Status: wire.CheckCritical, Output: output}}
}

func numbered(format string, n int) (ids []string) {
	for i := range n {
		ids = append(ids, fmt.Sprintf(format, i))
	}
	return ids
}

// pass lets time pass, and waits until the notifier is idle.
func (w *world) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// take lets time pass, and returns the messages since the last call.
func (w *world) take(d time.Duration) []string {
	w.pass(d)
	return w.mock.Take()
}

// expect lets time pass, and compares the titles of the messages since the last call.
func (w *world) expect(d time.Duration, want ...string) (text string) {
	w.Helper()
	w.pass(d)
	return w.mock.Expect(want...)
}

// expectFiring lets time pass, and compares the label values of what Alertmanager has firing.
func (w *world) expectFiring(d time.Duration, want ...string) {
	w.Helper()
	w.take(d)
	w.mock.ExpectFiring(want...)
}

func (w *world) checkContains(text string, parts ...string) {
	w.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			w.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}
