// Package notifytest has a mock of the services that receive notifications. It fails the test if
// a request breaks a rule that the service documents, and works inside a synctest bubble.
package notifytest

import (
	"cmp"
	"encoding/json"
	"io"
	"maps"
	"mime"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"
)

// Receiver is an http.RoundTripper for URLs whose path begins with /hush. A test reads its fields
// while no request is in flight.
type Receiver struct {
	Attempts int      // requests since the last call of Respond
	Messages []string // title and lines, separated by line feeds
	Bodies   [][]byte // of the format webhook
	Keys     []string // the Idempotency-Key of each of Bodies
	Reason   string   // the body of a response, unless it is empty
	Discord  *Discord // nil unless the receiver is a Discord webhook

	t      testing.TB
	format string

	mu         sync.Mutex // guards the fields below, and the exported ones
	status     int
	retryAfter string
	acceptedAt time.Time
	alerts     map[string]alert  // as Alertmanager has them, by their label values
	pages      map[string]string // the titles of PagerDuty's open alerts, by their keys
	eventTimes []time.Time       // of its events of the last minute
}

// alert is an element of a request to Alertmanager.
type alert struct {
	Labels, Annotations map[string]string
	StartsAt, EndsAt    time.Time
}

// New returns a receiver for a format or a shipped template of package notify, whose own tests import this package.
func New(t testing.TB, format string) *Receiver {
	return &Receiver{t: t, format: format, alerts: map[string]alert{}, pages: map[string]string{}}
}

// Respond sets the status of all further responses: 0 accepts, and -1 never responds.
func (r *Receiver) Respond(status int, retryAfter string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status, r.retryAfter, r.Attempts = status, retryAfter, 0
}

// Take removes and returns the Messages.
func (r *Receiver) Take() (messages []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	messages, r.Messages = r.Messages, nil
	return messages
}

// lasted matches a duration in a title.
var lasted = regexp.MustCompile(` after [0-9][0-9.hms]*`)

// Expect takes the Messages, compares their titles without durations, and returns their whole text.
func (r *Receiver) Expect(want ...string) (text string) {
	r.t.Helper()
	var titles []string
	messages := r.Take()
	for _, m := range messages {
		title, _, _ := strings.Cut(m, "\n")
		titles = append(titles, lasted.ReplaceAllString(strings.TrimPrefix(title, "rollcall: "), ""))
	}
	if text = strings.Join(messages, "\n"); !slices.Equal(titles, want) {
		r.t.Errorf("want the titles %q, got:\n%s", want, text)
	}
	return text
}

// ExpectFiring compares the label values of the alerts that have not ended.
func (r *Receiver) ExpectFiring(want ...string) {
	r.t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	var got []string
	for labels, a := range r.alerts {
		if a.EndsAt.After(time.Now()) {
			got = append(got, labels)
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		r.t.Errorf("firing: %q, want %q", got, want)
	}
}

// Annotation returns an annotation of the alert with these label values.
func (r *Receiver) Annotation(labels, name string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.alerts[labels].Annotations[name]
}

// ForgetAlerts does what a restart of Alertmanager does.
func (r *Receiver) ForgetAlerts() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.alerts)
}

// RoundTrip responds with a body that quotes the path, which a sender must keep out of its log.
func (r *Receiver) RoundTrip(req *http.Request) (*http.Response, error) {
	body, _ := io.ReadAll(req.Body) // it is in memory
	r.mu.Lock()
	status, retryAfter, reason := r.status, r.retryAfter, cmp.Or(r.Reason, "no way to "+req.URL.Path)
	if r.Discord != nil && status == 0 {
		status, retryAfter, reason = r.Discord.failure(req)
	}

	response := &http.Response{
		StatusCode: cmp.Or(status, http.StatusOK), Header: http.Header{"Retry-After": {retryAfter}},
		Body: io.NopCloser(strings.NewReader(reason)),
	}
	if r.Attempts++; status == 0 {
		accept := map[string]func(*http.Request, []byte){
			"slack": r.acceptSlack, "ntfy": r.acceptNtfy, "alertmanager": r.acceptAlerts, "webhook": r.acceptJSON,
			"discord": r.acceptDiscord, "teams": r.acceptTeams, "telegram": r.acceptTelegram, "pagerduty": r.acceptEvent,
		}
		accept[r.format](req, body)
		r.acceptedAt = time.Now()
	}
	r.mu.Unlock()
	if response.StatusCode < 0 {
		<-req.Context().Done()
		return nil, req.Context().Err()
	}
	return response, nil
}

func (r *Receiver) acceptJSON(req *http.Request, body []byte) {
	var m struct{ Title, Text string }
	if err := json.Unmarshal(body, &m); err != nil {
		r.t.Error(err)
	}
	r.Messages, r.Bodies, r.Keys = append(r.Messages, m.Title+"\n"+m.Text), append(r.Bodies, body), append(r.Keys, req.Header.Get("Idempotency-Key"))
}

func (r *Receiver) acceptSlack(req *http.Request, body []byte) {
	var m struct {
		Text   string
		Mrkdwn *bool
	}
	err := json.Unmarshal(body, &m)
	bare := strings.NewReplacer("&amp;", "", "&lt;", "", "&gt;", "").Replace(m.Text)
	if err != nil || req.Header.Get("Content-Type") != "application/json" || m.Text == "" || utf8.RuneCountInString(m.Text) > 4000 ||
		strings.ContainsAny(bare, "&<>") || m.Mrkdwn == nil || *m.Mrkdwn || time.Since(r.acceptedAt) < time.Second {
		r.t.Errorf("Slack refuses, garbles or throttles %s", body)
	}
	if r.Discord != nil && (length(m.Text) > 2000 || !slackSuffix.MatchString(req.URL.Path)) {
		r.t.Errorf("Discord refuses %s at %s", body, req.URL.Path)
	}
	r.Messages = append(r.Messages, m.Text)
}

func (r *Receiver) acceptNtfy(req *http.Request, body []byte) {
	raw := req.Header.Get("Title")
	title, err := new(mime.WordDecoder).DecodeHeader(raw)
	if err != nil || len(title) > 1024 || strings.ContainsFunc(raw, func(c rune) bool { return c > unicode.MaxASCII || c < ' ' }) ||
		req.URL.Path != "/hush" || len(body) >= 4096 || len(body) == 0 || !utf8.Valid(body) {
		r.t.Errorf("ntfy refuses or attaches %q: %q", raw, body)
	}
	r.Messages = append(r.Messages, title+" ["+ntfyPriority(req)+"]\n"+string(body))
}

// ntfyPriority prefers any header to the query, as ntfy does.
func ntfyPriority(req *http.Request) string {
	var inHeader, inQuery string
	for _, name := range []string{"x-priority", "priority", "prio", "p"} {
		inHeader, inQuery = cmp.Or(inHeader, req.Header.Get(name)), cmp.Or(inQuery, req.URL.Query().Get(name))
	}
	return cmp.Or(inHeader, inQuery)
}

var labelName = regexp.MustCompile(`^[a-zA-Z][a-zA-Z0-9_]*$`)

func (r *Receiver) acceptAlerts(req *http.Request, body []byte) {
	var posted []alert
	if err := json.Unmarshal(body, &posted); err != nil || req.URL.Path != "/hush/api/v2/alerts" || req.Header.Get("Content-Type") != "application/json" {
		r.t.Errorf("Alertmanager refuses %s: %v", req.URL, err)
	}
	for _, a := range posted {
		var words []string
		for _, name := range slices.Sorted(maps.Keys(a.Labels)) {
			if words = append(words, a.Labels[name]); !labelName.MatchString(name) || a.Labels[name] == "" {
				r.t.Errorf("the label %s=%q is invalid", name, a.Labels[name])
			}
		}
		labels := strings.Join(words, " ")
		if a.StartsAt.IsZero() || a.EndsAt.Before(a.StartsAt) {
			r.t.Errorf("%s lasts from %v to %v", labels, a.StartsAt, a.EndsAt)
		}
		if old := r.alerts[labels]; old.StartsAt.Equal(a.StartsAt) && old.EndsAt.Before(time.Now()) && a.EndsAt.After(time.Now()) {
			r.t.Errorf("%s ran out at %v, before it was sent again", labels, old.EndsAt)
		}
		r.alerts[labels] = a
	}
}
