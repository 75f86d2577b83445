// Package metrics defines the Prometheus metrics of the API.
package metrics

import (
	"cmp"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/core"
)

var durationBuckets = []float64{.0005, .001, .002, .004, .008, .016, .032, .064, .128, .256, .512, 1, 2, 5}

// Metrics has every metric of the API. The help texts are their documentation.
type Metrics struct {
	requests  *prometheus.CounterVec
	durations *prometheus.HistogramVec
	InFlight  prometheus.Gauge

	beats     *prometheus.CounterVec
	byCode    [core.Jump + 1]prometheus.Counter // of beats, looked up once
	LostBeats prometheus.Counter

	encoded, shared prometheus.Counter // pages

	Watches                prometheus.Gauge
	Events                 prometheus.Counter
	Slow, Compacted, Stale prometheus.Counter // watches that were cut off

	Sessions             prometheus.Gauge
	FramesIn, FramesOut  prometheus.Counter
	Pushed, SlowSessions prometheus.Counter

	refusals map[problem.Cause]prometheus.Counter // never changes

	AccessRefusals     *prometheus.CounterVec
	PlainText, NoToken prometheus.Counter // unsecured requests
}

// New registers the metrics. It fails if reg has one of their names already.
func New(reg prometheus.Registerer) (*Metrics, error) {
	var errs []error
	counters := func(name, help string, labels ...string) *prometheus.CounterVec {
		c := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
		errs = append(errs, reg.Register(c))
		return c
	}
	counter := func(name, help string) prometheus.Counter { return counters(name, help).WithLabelValues() }
	gauge := func(name, help string) prometheus.Gauge {
		g := prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
		errs = append(errs, reg.Register(g))
		return g
	}
	m := &Metrics{
		requests: counters("rollcall_http_requests_total",
			"Completed requests, by route (method and path; none where no route matched) and HTTP status.", "route", "code"),
		durations: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "rollcall_http_request_duration_seconds", Buckets: durationBuckets,
			Help: "From the routing of a request to its response, including waits for a quorum or a revision, by route.",
		}, []string{"route"}),
		InFlight: gauge("rollcall_http_requests_in_flight",
			"Requests in progress."),
		beats: counters("rollcall_heartbeats_total",
			"Heartbeats that this node received from clients, by outcome: accepted, duplicate, a problem's code for those refused, or lost (no quorum in time, or overloaded).", "outcome"),
		Watches: gauge("rollcall_watches",
			"Watches that are open now: streams, long polls and those of sessions."),
		Events: counter("rollcall_watch_events_total",
			"Events sent to watches; one event counts for each of them."),
		Sessions: gauge("rollcall_sessions",
			"WebSocket sessions that are open now."),
		Pushed: counter("rollcall_session_messages_total",
			"Mail pushed to sessions; a message that is pushed again counts again."),
		SlowSessions: counter("rollcall_session_cut_off_total",
			"Sessions that were cut off because their client did not read."),
		AccessRefusals: counters("rollcall_access_refusals_total",
			"Callers that were refused, by reason: no_token, unknown_token, expired_token, revoked_token, invalid_ticket, expired_ticket, revoked_ticket, token_in_url, forbidden (the token lacks a permission) or rate_limited (too many unknown tokens from one address).", "reason"),
	}
	pages := counters("rollcall_alive_pages_total",
		"Pages of /v1/alive sent in JSON, by whether they were encoded for that request or shared with equal concurrent requests.", "source")
	cutOff := counters("rollcall_watch_cut_off_total",
		"Streams, and watches of sessions, that this node ended before their client did, by reason: slow (its client did not read), compacted (the events that it needs are no longer kept) or stale (no leader has confirmed that this node is up to date).", "reason")
	frames := counters("rollcall_session_frames_total",
		"Messages of sessions, by direction: in (from clients) or out (responses, pushes, pings and pongs).", "direction")
	unsecured := counters("rollcall_unsecured_requests_total",
		"Requests that this node admitted and would refuse under secret-mode require, by reason: plain_text or no_token. One request may count for both.", "reason")
	refusals := counters("rollcall_refusals_total",
		"Refused requests, frames of sessions and items of batches, without probes, by cause: the problem's code, or disk_full or shutting_down (both reported to the client as overloaded), or canceled (the client hung up while it waited).", "cause")

	m.refusals = make(map[problem.Cause]prometheus.Counter)
	for _, cause := range problem.Causes() {
		m.refusals[cause] = refusals.WithLabelValues(string(cause))
	}
	for code := range m.byCode {
		m.byCode[code] = m.beats.WithLabelValues(outcome(core.Code(code)))
	}
	m.LostBeats = m.beats.WithLabelValues("lost")
	m.Slow, m.Compacted, m.Stale = cutOff.WithLabelValues("slow"), cutOff.WithLabelValues("compacted"), cutOff.WithLabelValues("stale")
	m.encoded, m.shared = pages.WithLabelValues("encoded"), pages.WithLabelValues("shared")
	m.FramesIn, m.FramesOut = frames.WithLabelValues("in"), frames.WithLabelValues("out")
	m.PlainText, m.NoToken = unsecured.WithLabelValues(wire.ReasonPlainText), unsecured.WithLabelValues(wire.ReasonNoToken)
	return m, cmp.Or(append(errs, reg.Register(m.durations))...)
}

// outcome names what became of a beat.
func outcome(code core.Code) string {
	switch code {
	case core.OK:
		return "accepted"
	case core.Duplicate:
		return "duplicate"
	}
	return string(problem.BeatCode(code))
}

// CountRefusal counts a refused request or item. An unknown cause counts as internal.
func (m *Metrics) CountRefusal(cause problem.Cause) {
	c, ok := m.refusals[cause]
	if !ok {
		c = m.refusals[problem.Cause(wire.CodeInternal)]
	}
	c.Inc()
}

// CountPage counts a page that is sent.
func (m *Metrics) CountPage(shared bool) {
	if shared {
		m.shared.Inc()
	} else {
		m.encoded.Inc()
	}
}

// BeatCounter counts beats with that outcome.
func (m *Metrics) BeatCounter(code core.Code) prometheus.Counter {
	if int(code) < len(m.byCode) {
		return m.byCode[code]
	}
	return m.beats.WithLabelValues(string(wire.CodeInvalidRequest))
}

const maxStatus = 600

// Route counts the requests of one route. Each counter is looked up once, not with
// every request.
type Route struct {
	duration prometheus.Observer
	requests *prometheus.CounterVec
	counters [maxStatus]atomic.Pointer[prometheus.Counter]
}

// Route returns the metrics of the route with this label.
func (m *Metrics) Route(label string) *Route {
	return &Route{duration: m.durations.WithLabelValues(label), requests: m.requests.MustCurryWith(prometheus.Labels{"route": label})}
}

// Observe counts a request.
func (r *Route) Observe(status int, took time.Duration) {
	r.counter(status).Inc()
	r.duration.Observe(took.Seconds())
}

func (r *Route) counter(status int) prometheus.Counter {
	if c := r.counters[status%maxStatus].Load(); c != nil {
		return *c
	}
	c := r.requests.WithLabelValues(strconv.Itoa(status))
	r.counters[status%maxStatus].Store(&c)
	return c
}
