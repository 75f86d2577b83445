package consul

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/loglimit"
)

const (
	logRefusalEvery = time.Minute // for each route and status
	maxRefusalKinds = 1024        // more than there are
	maxLoggedText   = 512         // bytes of a path or a reason
	otherRoutes     = "/"         // the pattern of requests that have no route
)

// refusalRecorder is an Access that counts refusals.
type refusalRecorder interface {
	RecordRefusal(r *http.Request, err error)
}

var _ refusalRecorder = (*api.Server)(nil)

// refusalCodes has the problem code for the status of a refusal. All others are invalid requests.
var refusalCodes = map[int]wire.Code{
	http.StatusForbidden:             wire.CodeForbidden,
	http.StatusNotFound:              wire.CodeNotFound,
	http.StatusMethodNotAllowed:      wire.CodeMethodNotAllowed,
	http.StatusConflict:              wire.CodeIDTaken,
	http.StatusRequestEntityTooLarge: wire.CodeTooLarge,
	http.StatusTooManyRequests:       wire.CodeQuotaExceeded,
	http.StatusInternalServerError:   wire.CodeInternal,
}

// catchUpGrace is how long a server or an agent may take to get its first view of the cluster.
const catchUpGrace = 30 * time.Second

// refusals leaves a trace of each refusal, because some clients ignore them.
type refusals struct {
	cfg   *Config
	count *prometheus.CounterVec
	lines *loglimit.Limiter

	started time.Time
}

func newRefusals(cfg *Config) (*refusals, error) {
	count := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "rollcall_consul_refusals_total",
		Help: "Requests that the Consul API refused, by route (method and path; none where no route matched) and HTTP status.",
	}, []string{"route", "code"})
	count.WithLabelValues("PUT /v1/agent/service/register", "400") // so that an alert sees the first one as an increase
	if cfg.Registry != nil {
		if err := cfg.Registry.Register(count); err != nil {
			return nil, fmt.Errorf("register the metrics of the Consul API: %w", err)
		}
	}
	return &refusals{cfg: cfg, count: count, lines: loglimit.New(logRefusalEvery, maxRefusalKinds), started: time.Now()}, nil
}

// record counts and logs a failed request, which got a status and a text.
func (f *refusals) record(r *http.Request, err error, status int, text string) {
	if recorder, ok := f.cfg.Access.(refusalRecorder); ok {
		recorder.RecordRefusal(r, causeOf(err))
	}
	if r.Context().Err() != nil && status == http.StatusInternalServerError {
		return // the client hung up, as it does to end a blocking query
	}
	route, path, code := r.Pattern, r.URL.Path, strconv.Itoa(status)
	if route == "" || route == otherRoutes {
		segments := strings.Split(path, "/") // the fourth name may be a token, as in /v1/acl/info/TOKEN
		route, path = "none", strings.Join(segments[:min(len(segments), 4)], "/")
	}
	f.count.WithLabelValues(route, code).Inc()
	if f.isOrdinary(err) {
		return
	}
	if suppressed, ok := f.lines.Allow(route + code); ok {
		f.cfg.Logger.Warn("refused a request of the Consul API", "route", route, "path", fitLog(path), "client", r.RemoteAddr,
			"status", status, "reason", fitLog(text), "suppressed", suppressed)
	}
}

// isOrdinary reports whether a refusal is part of every start or stop with clients attached.
func (f *refusals) isOrdinary(err error) bool {
	catchingUp := errors.Is(err, api.ErrTooStale) && time.Since(f.started) < catchUpGrace
	return catchingUp || errors.Is(err, errShuttingDown)
}

func fitLog(text string) string {
	text = problem.RedactTokens(text)
	return strings.ToValidUTF8(text[:min(len(text), maxLoggedText)], "")
}

// causeOf returns the error as which a refusal counts among those of the node's own API.
func causeOf(err error) error {
	if own, ok := errors.AsType[*refusal](err); ok {
		return wire.NewProblem(cmp.Or(own.code, refusalCodes[own.status], wire.CodeInvalidRequest), own.text)
	}
	var code wire.Code
	switch {
	case errors.Is(err, catalog.ErrInvalid):
		code = wire.CodeInvalidRequest
	case errors.Is(err, catalog.ErrFull):
		code = wire.CodeQuotaExceeded
	case errors.Is(err, errConflict), errors.Is(err, api.ErrOverloaded):
		code = wire.CodeOverloaded
	case errors.Is(err, api.ErrTooStale):
		code = wire.CodeTooStale
	case errors.Is(err, api.ErrNoLeader), errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		code = wire.CodeNoLeader
	default:
		return err
	}
	return errors.Join(err, wire.NewProblem(code, err.Error())) // a server counts a full disk by err
}

// ServeRefusal answers a request that the caller has refused for its Host or Origin.
func (s *Server) ServeRefusal(w http.ResponseWriter, r *http.Request, p *wire.Problem) {
	s.writeProblem(w, r, p)
}

func (f *frontend) writeProblem(w http.ResponseWriter, r *http.Request, p *wire.Problem) {
	f.writeError(&request{Request: r, w: w}, &refusal{status: p.Status, text: p.Detail, code: p.Code})
}

func (f *frontend) writeError(r *request, err error) {
	status, text := explainError(err)
	text = problem.Shorten(text)
	if r.hold.Release(); status == http.StatusTooManyRequests {
		r.w.Header().Set("Retry-After", "1")
	}
	if p, ok := errors.AsType[*wire.Problem](causeOf(err)); ok && f.shedder != nil && f.shedder.Sheds(p.Code, r.Host) {
		r.w.Header().Set("Connection", "close")
	}
	if relayed, ok := r.w.(*recorder); ok {
		relayed.noteRefusal(err)
	}
	f.refusals.record(r.Request, err, status, text)
	r.write(status, plainText, []byte(text))
}

// refuseRoute answers the requests that match no route of mux.
func refuseRoute(mux *http.ServeMux, r *request) error {
	var allowed []string
	for _, method := range []string{http.MethodDelete, http.MethodHead, http.MethodGet, http.MethodPut} {
		if _, pattern := mux.Handler(&http.Request{Method: method, Host: r.Host, URL: r.URL}); pattern != otherRoutes {
			allowed = append(allowed, method)
		}
	}
	if len(allowed) == 0 {
		return refuse(http.StatusNotFound, "Invalid URL path: rollcall serves the catalog, health, services, checks and sessions of the Consul API")
	}
	r.w.Header().Set("Allow", strings.Join(allowed, ", "))
	return refuse(http.StatusMethodNotAllowed, "Method %.16s not allowed: use %s", r.Method, allowed[len(allowed)-1])
}
