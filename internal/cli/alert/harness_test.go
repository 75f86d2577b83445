package alert

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/incident/notify"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/webhook"
)

const Slack, Ntfy, Alertmanager = notify.Slack, notify.Ntfy, notify.Alertmanager

type postedAlert struct {
	Labels, Annotations map[string]string
	StartsAt, EndsAt    time.Time
}

// world is a cluster, a notifier with its state file, and a receiver, in virtual time.
type world struct {
	*testing.T
	Notifier
	stop func() error // ends the notifier, and returns its error

	mu sync.Mutex // protects all that follows

	live      map[string]wire.Lease
	events    []wire.Event    // the revision of each is its index plus 1
	compacted uint64          // the events up to this revision are gone
	outage    error           // the cluster is unreachable
	refusal   error           // the cluster ends watches with it
	buffered  bool            // watches deliver nothing, but probes succeed
	incidents []wire.Incident // nil for a cluster that has no such route
	silences  []wire.Silence

	file    []byte
	diskErr error
	log     strings.Builder

	status     int // of the receiver's responses; 0 accepts, and -1 never responds
	retryAfter string
	attempts   int
	acceptedAt time.Time
	messages   []string               // title and lines, separated by line feeds
	alerts     map[string]postedAlert // as Alertmanager has them, by labels
}

func inWorld(t *testing.T, format notify.Format, test func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t, live: map[string]wire.Lease{}, alerts: map[string]postedAlert{}, stop: func() error { return nil }}
		endpoint, _ := format.Endpoint(&url.URL{Scheme: "http", Host: "receiver.example", Path: "/hush/"})
		w.Notifier = Notifier{
			Rules: Rules{On: []string{"died", "critical"}, Grace: 30 * time.Second},
			Receiver: notify.Receiver{
				Format: format, Target: &webhook.Target{URL: endpoint, Transport: w}, NS: wire.DefaultNS,
				GroupWait: 3 * time.Second, Timeout: 30 * time.Second, RetryPause: time.Second, Grace: 30 * time.Second,
				Advice: "check --post",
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
func (w *world) get(_ context.Context, path string, query url.Values, body any) (err error) {
	w.locked(func() {
		if w.incidents == nil {
			err = wire.NewProblem(wire.CodeNotFound, path)
		} else if silences, ok := body.(*wire.Silences); ok && path == wire.PathSilences {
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
	return err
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
	w.locked(func() { w.diskErr, w.status = io.EOF, http.StatusBadGateway })
	_ = w.stop()
	w.diskErr, w.status = nil, 0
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
			c.Check, c.LastRenewalAgeMS = l.Check, min(c.LastRenewalAgeMS, uint64(c.At-l.GrantedAt))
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

func (w *world) respond(status int, retryAfter string) {
	w.locked(func() { w.status, w.retryAfter, w.attempts = status, retryAfter, 0 })
}

// RoundTrip is the receiver. It fails the test if a request breaks a documented rule.
func (w *world) RoundTrip(r *http.Request) (*http.Response, error) {
	body, _ := io.ReadAll(r.Body)
	response := &http.Response{Header: http.Header{}, Body: http.NoBody}
	w.locked(func() {
		w.attempts++
		response.Header.Set("Retry-After", w.retryAfter)
		if response.StatusCode = cmp.Or(w.status, http.StatusOK); w.status == 0 {
			map[notify.Format]func(*http.Request, []byte){Slack: w.acceptSlack, Ntfy: w.acceptNtfy, Alertmanager: w.acceptAlerts}[w.Receiver.Format](r, body)
			w.acceptedAt = time.Now()
		}
	})
	if response.StatusCode < 0 {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return response, nil
}

func (w *world) acceptSlack(r *http.Request, body []byte) {
	var m struct {
		Text   string
		Mrkdwn *bool
	}
	err := json.Unmarshal(body, &m)
	bare := strings.NewReplacer("&amp;", "", "&lt;", "", "&gt;", "").Replace(m.Text)
	if err != nil || r.Header.Get("Content-Type") != "application/json" || m.Text == "" || utf8.RuneCountInString(m.Text) > 4000 ||
		strings.ContainsAny(bare, "&<>") || m.Mrkdwn == nil || *m.Mrkdwn || time.Since(w.acceptedAt) < time.Second {
		w.Errorf("Slack refuses, garbles or throttles %s", body)
	}
	w.messages = append(w.messages, m.Text)
}

func (w *world) acceptNtfy(r *http.Request, body []byte) {
	raw := r.Header.Get("Title")
	title, err := new(mime.WordDecoder).DecodeHeader(raw)
	if err != nil || len(title) > 1024 || strings.ContainsFunc(raw, func(r rune) bool { return r > unicode.MaxASCII || r < ' ' }) ||
		r.URL.Path != "/hush" || len(body) >= 4096 || len(body) == 0 || !utf8.Valid(body) {
		w.Errorf("ntfy refuses or attaches %q: %q", raw, body)
	}
	w.messages = append(w.messages, title+" ["+r.Header.Get("Priority")+"]\n"+string(body))
}

func (w *world) acceptAlerts(r *http.Request, body []byte) {
	var posted []postedAlert
	if err := json.Unmarshal(body, &posted); err != nil || r.URL.Path != "/hush/api/v2/alerts" || r.Header.Get("Content-Type") != "application/json" {
		w.Errorf("Alertmanager refuses %s: %v", r.URL, err)
	}
	for _, a := range posted {
		var words []string
		for _, name := range slices.Sorted(maps.Keys(a.Labels)) {
			if words = append(words, a.Labels[name]); a.Labels[name] == "" {
				w.Errorf("the label %s=%q is invalid", name, a.Labels[name])
			}
		}
		labels := strings.Join(words, " ")
		if a.StartsAt.IsZero() || a.EndsAt.Before(a.StartsAt) {
			w.Errorf("%s lasts from %v to %v", labels, a.StartsAt, a.EndsAt)
		}
		if old := w.alerts[labels]; old.StartsAt.Equal(a.StartsAt) && old.EndsAt.Before(time.Now()) && a.EndsAt.After(time.Now()) {
			w.Errorf("%s ran out at %v, before it was sent again", labels, old.EndsAt)
		}
		w.alerts[labels] = a
	}
}

// take lets time pass, and returns the messages since the last call.
func (w *world) take(d time.Duration) (messages []string) {
	time.Sleep(d)
	synctest.Wait()
	w.locked(func() { messages, w.messages = w.messages, nil })
	return messages
}

// expect is take, and compares the titles.
func (w *world) expect(d time.Duration, want ...string) (text string) {
	w.Helper()
	messages := w.take(d)
	var titles []string
	for _, m := range messages {
		title, _, _ := strings.Cut(m, "\n")
		titles = append(titles, strings.TrimPrefix(title, "rollcall: "))
	}
	clitest.CheckLines(w.T, titles, want...)
	return strings.Join(messages, "\n")
}

// expectFiring lets time pass, and compares the label values of what Alertmanager has firing.
func (w *world) expectFiring(d time.Duration, want ...string) {
	w.Helper()
	w.take(d)
	var got []string
	w.locked(func() {
		for labels, a := range w.alerts {
			if a.EndsAt.After(time.Now()) {
				got = append(got, labels)
			}
		}
	})
	clitest.CheckLines(w.T, slices.Sorted(slices.Values(got)), want...)
}

func (w *world) checkContains(text string, parts ...string) {
	w.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			w.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}
