package notify

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/notify/notifytest"
	"github.com/rollcall/rollcall/internal/webhook"
	"github.com/rollcall/rollcall/registry/lease"
)

const soon = 6 * time.Second

// world is the rules, a sender with its stored state, and a receiver, in virtual time.
type world struct {
	*testing.T
	Receiver Receiver
	ns       string

	engine *incident.Engine
	leases map[string]incident.Lease
	open   map[uint64]*incident.Incident
	input  Input

	sender *Sender
	stored []byte
	err    error // of the last Tick that had one
	log    strings.Builder
	mock   *notifytest.Receiver
}

func inWorld(t *testing.T, format Format, test func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		always := func(incident.Change) bool { return true }
		w := &world{T: t, ns: wire.DefaultNS, engine: incident.New(incident.Config{Grace: incident.DefaultGrace, ExpectsReturn: always})}
		w.leases, w.open, w.mock = map[string]incident.Lease{}, map[uint64]*incident.Incident{}, notifytest.New(t, string(format))
		endpoint, _ := format.Endpoint(&url.URL{Scheme: "http", Host: "receiver.example", Path: "/hush/"})
		w.Receiver = Receiver{
			Format: format, Target: &webhook.Target{URL: endpoint, Transport: w.mock},
			GroupWait: 3 * time.Second, Grace: incident.DefaultGrace, Timeout: 30 * time.Second, RetryPause: time.Second,
		}
		w.advance()
		w.engine.Start(incident.Progress{})
		w.restart()
		test(w)
	})
}

// inUniformWorld has a receiver with by-severity: false, which gets one message or alert for each failure.
func inUniformWorld(t *testing.T, format Format, test func(w *world)) {
	t.Helper()
	inWorld(t, format, func(w *world) {
		w.Receiver.Uniform = true
		test(w)
	})
}

// restart replaces the sender by one that has only the stored state.
func (w *world) restart() {
	state := NewState(w.input.Step)
	if w.stored != nil {
		state = State{}
		_ = json.Unmarshal(w.stored, &state)
	}
	w.sender = NewSender(&w.Receiver, state, func(format string, args ...any) { fmt.Fprintf(&w.log, format+"\n", args...) })
}

func (w *world) advance() {
	w.engine.Advance(time.Now().UnixMilli(), wire.Time(time.Now().UnixMilli()), 0)
}

func (w *world) tick() {
	w.advance()
	if r := w.engine.Take(0); r.Step != w.input.Step {
		for _, in := range r.Changed {
			if w.open[in.ID] = in; !in.IsOpen() {
				delete(w.open, in.ID)
				w.input.Ended = slices.Insert(w.input.Ended, 0, in)
			}
		}
		w.input.Step, w.input.Open = r.Step, slices.SortedFunc(maps.Values(w.open), incident.CompareGravity)
	}
	changed, err := w.sender.Tick(w.Context(), w.input)
	if w.err = cmp.Or(err, w.err); changed {
		w.stored, _ = json.Marshal(w.sender.State())
	}
}

// change applies a change to ids such as web-1 or web@n1, whose service is their first word.
func (w *world) change(after incident.State, end incident.End, d incident.Details, ids ...string) {
	for _, id := range ids {
		c := incident.Change{NS: w.ns, ID: id, Before: w.leases[w.ns+id], End: end, Details: d}
		if after != incident.Absent {
			c.After.State, c.After.Addressed = after, d.Port != 0
			if i := strings.IndexAny(id, "-@"); i > 0 {
				c.After.Service = id[:i]
			}
			c.After.Kind = lease.KindOf(id, c.After.Service, lease.Marks{Pinged: c.Before.Pinged, Addressed: c.After.Addressed})
		}
		if _, machine, ok := strings.Cut(id, "@"); ok {
			c.Details.Parent = "agent:" + machine
		}
		w.leases[w.ns+id] = c.After
		w.engine.Apply(&c)
	}
}

func (w *world) register(ids ...string) {
	w.change(incident.Healthy, incident.NotEnded, incident.Details{}, ids...)
	w.take(250 * time.Millisecond)
}

func (w *world) crash(ids ...string) {
	w.change(incident.Absent, incident.Failed, incident.Details{Quote: "exit code 7"}, ids...)
}

func (w *world) leave(ids ...string) {
	w.change(incident.Absent, incident.Left, incident.Details{}, ids...)
}

func (w *world) turnCritical(id string) {
	w.change(incident.Critical, incident.NotEnded, incident.Details{Quote: "disk full"}, id)
}

func (w *world) killMachine(name string, children ...string) {
	w.change(incident.Absent, incident.Expired, incident.Details{SilentMS: 100, Renewed: true}, "agent:"+name)
	w.change(incident.Absent, incident.Expired, incident.Details{WithParent: true}, children...)
}

func (w *world) expectSubject(kind, name string, minimum int) {
	w.engine.Expect(wire.Expectation{NS: w.ns, Subject: wire.Subject{Kind: kind, Name: name}, Min: minimum}, incident.Lease{})
}

func (w *world) silence(name string, d time.Duration) {
	w.engine.SetSilences([]wire.Silence{{NS: w.ns, Match: wire.MatchAny, Name: name, Until: wire.Time(time.Now().Add(d).UnixMilli())}})
}

func numbered(format string, n int) (ids []string) {
	for i := range n {
		ids = append(ids, fmt.Sprintf(format, i))
	}
	return ids
}

// body decodes the webhook's message i.
func (w *world) body(i int) (b webhookBody) {
	if err := json.Unmarshal(w.mock.Bodies[i], &b); err != nil {
		w.Fatal(err)
	}
	return b
}

// take lets time pass.
func (w *world) take(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); w.tick() {
		time.Sleep(250 * time.Millisecond)
	}
}

// expect lets time pass, and compares the titles of the messages since the last call.
func (w *world) expect(d time.Duration, want ...string) (text string) {
	w.Helper()
	w.take(d)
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
