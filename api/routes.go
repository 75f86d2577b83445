package api

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rollcall/rollcall/api/wire"
)

// Kind says what a route does with the registry.
type Kind uint8

// The kinds.
const (
	// Read answers from the replica of this node. It takes the parameters of
	// consistency, and its headers say how fresh the answer is.
	Read Kind = iota + 1
	// Write commits a command. Without a quorum it is refused within 2 s.
	Write
	// Ops is for operators: outside /v1, and answered while the node is not ready.
	Ops
)

type bodyRule uint8

const (
	noBody       bodyRule = iota // a body is ignored
	emptyBody                    // none, or an empty object
	optionalBody                 // none at all is an empty object
	requiredBody
)

// Route is one row of the table of routes.
type Route struct {
	Method    string // GET answers HEAD too
	Path      string // as OpenAPI writes it
	Kind      Kind
	Query     []string // query parameters; one that ends in a dot is a family
	Body      bodyRule // of at most Limits.MaxBody
	Beats     bool     // the body may be application/vnd.rollcall.beats
	Upload    bool     // the body is a backup, which the handler reads in its own time
	Loop      hotKind  // the kind under which hotLoop answers the same request
	Always    bool     // answered even while too many renewals wait, or before the node has caught up
	Renews    bool     // renews leases: the Node bounds its time, which costs less than a context with a deadline
	Checked   bool     // load balancers may ask it with OPTIONS, too, which HAProxy does by default
	Public    bool     // needs no token; any other route without a permission admits no token
	id        rule     // of {id} in the path
	message   bool     // {msg} is in the path
	filtered  bool     // the handler leaves out the ids that the caller's token does not cover
	operation operation
	handle    handler
}

// Permission is what a token has to grant for the route, "" for none.
func (r *Route) Permission() string { return r.operation.permission }

type handler func(*Server, context.Context, *request) (answer, error)

const (
	slashID   = "/{id}"
	slashMsg  = "/{msg}"
	slashFile = "/{file}" // the rest of the path

	pathMessages = wire.PathMailboxes + slashID + "/messages"
	pathDead     = wire.PathMailboxes + slashID + "/dead"
)

var (
	inNS      = []string{paramNS}
	freshness = []string{paramConsistency, paramMinRevision, paramMaxStale}
	aliveOnly = []string{paramService, paramTag, paramMeta, paramPrefix, paramState, paramFlapping, paramFields, paramAt, paramAtRevision}
	watchOnly = []string{paramService, paramID, paramPrefix, paramTag, paramAfter, paramWait, paramRestart, paramLastEventID}
	targeted  = []string{paramService, paramTag, paramState}
	paged     = []string{paramLimit, paramCursor}
)

// Routes returns the table of routes. The router and the test of the OpenAPI document
// read it.
func Routes() []Route {
	return []Route{
		{
			Method: http.MethodPut, Path: wire.PathLeases + slashID, operation: opRegister, Kind: Write,
			Query: inNS, Body: optionalBody, Loop: hotRegistration, id: isID, handle: (*Server).putLease,
		},
		{
			Method: http.MethodPost, Path: wire.PathLeases, operation: opRegister, Kind: Write,
			Query: inNS, Body: optionalBody, handle: (*Server).postLease,
		},
		{
			Method: http.MethodGet, Path: wire.PathLeases + slashID, operation: opFind, Kind: Read,
			Query: slices.Concat(inNS, freshness), id: isID, handle: (*Server).getLease,
		},
		{
			Method: http.MethodPatch, Path: wire.PathLeases + slashID, operation: opUpdate, Kind: Write,
			Query: inNS, Body: requiredBody, id: isID, handle: (*Server).patchLease,
		},
		{
			Method: http.MethodDelete, Path: wire.PathLeases + slashID, operation: opLeave, Kind: Write,
			Query: slices.Concat(inNS, []string{paramEpoch, paramEvict}), id: isID, handle: (*Server).deleteLease,
		},
		{
			Method: http.MethodPost, Path: wire.PathLeases + slashID + "/heartbeat", operation: opRenew, Kind: Write,
			Query: inNS, Body: requiredBody, Loop: hotHeartbeat, Renews: true, id: isID, handle: (*Server).postHeartbeat,
		},
		{
			Method: http.MethodPost, Path: wire.PathHeartbeats, operation: opRenewBatch, Kind: Write,
			Query: inNS, Body: requiredBody, Beats: true, Renews: true, handle: (*Server).postHeartbeats,
		},

		{
			Method: http.MethodGet, Path: wire.PathAlive, operation: opFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, paged, aliveOnly), handle: (*Server).getAlive,
		},
		{
			Method: http.MethodGet, Path: wire.PathLeases + slashID + "/history", operation: opFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, paged), id: isID, handle: (*Server).getHistory,
		},
		{
			Method: http.MethodGet, Path: wire.PathWatch, operation: opWatch, Kind: Read,
			Query: slices.Concat(inNS, freshness, watchOnly), handle: (*Server).getWatch,
		},
		{
			Method: http.MethodGet, Path: wire.PathServices, operation: opFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, paged), handle: (*Server).getServices,
		},
		{
			Method: http.MethodGet, Path: wire.PathSilent, operation: opFind, Kind: Read,
			Query: slices.Concat(inNS, freshness), handle: (*Server).getSilent,
		},
		{
			Method: http.MethodGet, Path: wire.PathPrometheus, operation: opFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, targeted), handle: (*Server).getPrometheusTargets,
		},
		{
			Method: http.MethodGet, Path: wire.PathTraefik, operation: opFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, targeted), handle: (*Server).getTraefikServices,
		},

		{
			Method: http.MethodPost, Path: pathMessages, operation: opSend, Kind: Write,
			Query: inNS, Body: requiredBody, id: isID, handle: (*Server).postMessage,
		},
		{
			Method: http.MethodGet, Path: pathMessages, operation: opReceive, Kind: Read,
			Query: slices.Concat(inNS, freshness, []string{paramAfter, paramLimit, paramWait}), id: isID, handle: (*Server).getMessages,
		},
		{
			Method: http.MethodGet, Path: pathMessages + slashMsg, operation: opReceive, Kind: Read,
			Query: slices.Concat(inNS, freshness), id: isID, message: true, handle: (*Server).getMessage,
		},
		{
			Method: http.MethodPost, Path: wire.PathMailboxes + slashID + "/ack", operation: opAcknowledge, Kind: Write,
			Query: inNS, Body: requiredBody, id: isID, handle: (*Server).postAck,
		},
		{
			Method: http.MethodPost, Path: wire.PathMailboxes + slashID + "/nack", operation: opAcknowledge, Kind: Write,
			Query: inNS, Body: requiredBody, id: isID, handle: (*Server).postNack,
		},
		{
			Method: http.MethodGet, Path: pathDead, operation: opReadDead, Kind: Read,
			Query: slices.Concat(inNS, freshness, paged), id: isID, handle: (*Server).getDeadLetters,
		},
		{
			Method: http.MethodPost, Path: pathDead + slashMsg + "/requeue", operation: opRequeue, Kind: Write,
			Query: inNS, Body: emptyBody, id: isID, message: true, handle: (*Server).postRequeue,
		},
		{
			Method: http.MethodGet, Path: wire.PathMailboxes + slashID, operation: opCountMail, Kind: Read,
			Query: slices.Concat(inNS, freshness), id: isID, handle: (*Server).getMailbox,
		},
		{
			Method: http.MethodGet, Path: wire.PathMailboxes, operation: opCountMail, Kind: Read,
			Query: slices.Concat(inNS, freshness, paged, []string{paramOrder}), filtered: true, handle: (*Server).getMailboxes,
		},
		{
			Method: http.MethodGet, Path: wire.PathSession, operation: opSession, Kind: Write,
			handle: (*Server).getSession,
		},

		{
			Method: http.MethodGet, Path: wire.PathNode, operation: opReadAccess, Kind: Read,
			Query: freshness, Always: true, handle: (*Server).getNode,
		},
		{
			Method: http.MethodGet, Path: wire.PathCluster, operation: opReadCluster, Kind: Read,
			Query: freshness, Always: true, handle: (*Server).getCluster,
		},
		{
			Method: http.MethodDelete, Path: wire.PathNodes + slashID, operation: opRunCluster, Kind: Write,
			id: isName, handle: (*Server).deleteNode,
		},
		{
			Method: http.MethodPost, Path: wire.PathTransfer, operation: opRunCluster, Kind: Write,
			Query: []string{paramTo}, Body: emptyBody, handle: (*Server).postTransfer,
		},
		{
			Method: http.MethodPost, Path: wire.PathRelease, operation: opRelease, Kind: Write,
			Query: slices.Concat(inNS, []string{paramService}), Body: emptyBody, handle: (*Server).postRelease,
		},
		{
			Method: http.MethodGet, Path: wire.PathSnapshot, operation: opRunCluster, Kind: Read,
			Query: freshness, handle: (*Server).getSnapshot,
		},
		{
			Method: http.MethodPost, Path: wire.PathRestore, operation: opRunCluster, Kind: Write,
			Query: []string{paramForce}, Upload: true, handle: (*Server).postRestore,
		},

		{
			Method: http.MethodPost, Path: wire.PathTokens, operation: opManageTokens, Kind: Write,
			Body: requiredBody, handle: (*Server).postToken,
		},
		{
			Method: http.MethodGet, Path: wire.PathTokens, operation: opManageTokens, Kind: Read,
			Query: freshness, handle: (*Server).getTokens,
		},
		{
			Method: http.MethodDelete, Path: wire.PathTokens + slashID, operation: opManageTokens, Kind: Write,
			id: isTokenID, handle: (*Server).deleteToken,
		},
		{
			Method: http.MethodGet, Path: wire.PathAccess, operation: opReadAccess, Kind: Read,
			Query: freshness, Always: true, handle: (*Server).getAccess,
		},
		{
			Method: http.MethodGet, Path: wire.PathUnsecured, operation: opReadUnsecured, Kind: Read,
			Query: freshness, Always: true, handle: (*Server).getUnsecured,
		},

		{Method: http.MethodGet, Path: wire.PathHealth, Kind: Ops, Public: true, Checked: true, handle: (*Server).getHealth},
		{Method: http.MethodGet, Path: wire.PathReady, Kind: Ops, Public: true, Checked: true, handle: (*Server).getReady},
		{
			Method: http.MethodGet, Path: wire.PathMetrics, operation: opReadMetrics, Kind: Ops,
			handle: (*Server).getMetrics,
		},
		{Method: http.MethodGet, Path: wire.PathOpenAPI, Kind: Ops, Public: true, handle: (*Server).getOpenAPI},
		{Method: http.MethodGet, Path: "/", Kind: Ops, Public: true, handle: (*Server).getRoot},
		{Method: http.MethodGet, Path: pathDashboard + slashFile, Kind: Ops, Public: true, handle: (*Server).getDashboardFile},
	}
}

// mediaTypes names the Content-Types that the route takes.
func (r *Route) mediaTypes() string {
	types := []string{wire.TypeJSON, wire.TypeCBOR}
	if r.Beats {
		types = append(types, wire.TypeBeats)
	}
	return strings.Join(types, ", ")
}

// endpoint is a route with its metrics. Each counter is looked up once, not with every
// request.
type endpoint struct {
	Route
	duration prometheus.Observer
	requests *prometheus.CounterVec
	counters [maxStatus]atomic.Pointer[prometheus.Counter]
}

const maxStatus = 600

func newEndpoint(r Route, m *metrics) *endpoint {
	route := strings.TrimSpace(r.Method + " " + r.Path)
	return &endpoint{
		Route:    r,
		duration: m.durations.WithLabelValues(route),
		requests: m.requests.MustCurryWith(prometheus.Labels{labelRoute: route}),
	}
}

func (e *endpoint) observe(status int, took time.Duration) {
	e.counter(status).Inc()
	e.duration.Observe(took.Seconds())
}

func (e *endpoint) counter(status int) prometheus.Counter {
	if c := e.counters[status%maxStatus].Load(); c != nil {
		return *c
	}
	c := e.requests.WithLabelValues(strconv.Itoa(status))
	e.counters[status%maxStatus].Store(&c)
	return c
}

// escaped are the parameters in a path, as they were sent.
type escaped struct{ id, msg string }

// takePath unescapes and checks {id} and {msg}.
func (r *request) takePath(in escaped) (err error) {
	if r.route.id != nil {
		if r.param, err = pathParam("id", in.id, r.route.id); err != nil {
			return err
		}
	}
	if !r.route.message {
		return nil
	}
	text, err := pathParam("msg", in.msg, isUUID)
	r.message, _ = parseUUID(text)
	return err
}

// pathParam unescapes a parameter of the path exactly once and checks it. A parameter
// with a slash in it is a path that does not exist.
func pathParam(name, escaped string, ok rule) (string, error) {
	if strings.Contains(escaped, "/") {
		return "", nothingHere(escaped)
	}
	text, err := url.PathUnescape(escaped)
	if err != nil {
		return "", invalid(name, "%s: %v", name, err)
	}
	if complaint := ok(text); complaint != "" {
		return "", invalid(name, "%s %s: %s", name, quote(text), complaint)
	}
	return text, nil
}

func nothingHere(path string) error {
	return wire.NewProblem(wire.CodeNotFound, "nothing is at "+quote(path)+"; what there is stands in "+wire.PathOpenAPI)
}
