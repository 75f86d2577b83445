package notify

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/webhook"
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

	status     int // of the receiver's responses; 0 accepts, and -1 never responds
	retryAfter string
	attempts   int
	acceptedAt time.Time
	messages   []string               // title and lines, separated by line feeds
	alerts     map[string]postedAlert // as Alertmanager has them, by labels
	bodies     []webhookBody
	keys       []string
}

func inWorld(t *testing.T, format Format, test func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t, ns: wire.DefaultNS, engine: incident.New(incident.Config{Grace: incident.DefaultGrace})}
		w.leases, w.open, w.alerts = map[string]incident.Lease{}, map[uint64]*incident.Incident{}, map[string]postedAlert{}
		endpoint, _ := format.Endpoint(&url.URL{Scheme: "http", Host: "receiver.example", Path: "/hush/"})
		w.Receiver = Receiver{
			Format: format, Target: &webhook.Target{URL: endpoint, Transport: w},
			GroupWait: 3 * time.Second, Grace: incident.DefaultGrace, Timeout: 30 * time.Second, RetryPause: time.Second,
		}
		w.advance()
		w.engine.Start(incident.Progress{})
		w.restart()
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
			c.After.State = after
			if i := strings.IndexAny(id, "-@"); i > 0 {
				c.After.Service = id[:i]
			}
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
	w.engine.Expect(wire.Expectation{NS: w.ns, Subject: wire.Subject{Kind: kind, Name: name}, Min: minimum}, incident.Absent)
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

// RoundTrip is the receiver. It fails the test if a request breaks a documented rule.
func (w *world) RoundTrip(r *http.Request) (*http.Response, error) {
	if w.attempts++; w.status < 0 {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	if body, _ := io.ReadAll(r.Body); w.status == 0 {
		accept := map[Format]func(*http.Request, []byte){Slack: w.acceptSlack, Ntfy: w.acceptNtfy, Alertmanager: w.acceptAlerts, Webhook: w.acceptJSON}
		accept[w.Receiver.Format](r, body)
		w.acceptedAt = time.Now()
	}
	return &http.Response{
		StatusCode: cmp.Or(w.status, http.StatusOK), Header: http.Header{"Retry-After": {w.retryAfter}},
		Body: io.NopCloser(strings.NewReader("no way to " + r.URL.Path)),
	}, nil
}

func (w *world) acceptJSON(r *http.Request, data []byte) {
	var body webhookBody
	if err := json.Unmarshal(data, &body); err != nil {
		w.Error(err)
	}
	w.messages, w.bodies, w.keys = append(w.messages, body.Title+"\n"+body.Text), append(w.bodies, body), append(w.keys, r.Header.Get("Idempotency-Key"))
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
			if words = append(words, a.Labels[name]); !labelName.MatchString(name) || a.Labels[name] == "" {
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
	var titles []string
	for _, m := range w.messages {
		title, _, _ := strings.Cut(m, "\n")
		titles = append(titles, strings.TrimPrefix(title, "rollcall: "))
	}
	if text, w.messages = strings.Join(w.messages, "\n"), nil; !slices.Equal(titles, want) {
		w.Errorf("want the titles %q, got:\n%s", want, text)
	}
	return text
}

// expectFiring lets time pass, and compares the label values of what Alertmanager has firing.
func (w *world) expectFiring(d time.Duration, want ...string) {
	w.Helper()
	w.take(d)
	var got []string
	for labels, a := range w.alerts {
		if a.EndsAt.After(time.Now()) {
			got = append(got, labels)
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		w.Errorf("firing: %q, want %q", got, want)
	}
}

func (w *world) checkContains(text string, parts ...string) {
	w.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			w.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}
