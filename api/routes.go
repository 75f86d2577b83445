package api

import (
	"context"
	"net/http"
	"slices"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/metrics"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/rest"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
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
	queryBody // none, or an object with parameters that are too long for the query
)

// hotKind is the kind of a request that package loop can serve.
type hotKind uint8

const (
	notHot hotKind = iota
	hotHeartbeat
	hotRegistration
	hotMessage
)

// ticketRule says whether a route admits tickets.
type ticketRule uint8

const (
	_        ticketRule = iota // it does not
	ownID                      // if {id} is in the ticket's id space
	byClaims                   // the handler checks the parameters against the ticket's claims
)

// responseRule says when the response to a read gets its part of the caller's budget. The response
// to a write is always short.
type responseRule uint8

const (
	list  responseRule = iota // before the handler builds it
	short                     // afterwards: it has one lease at most, or takes no memory of its own
	later                     // when the handler reserves it, as a long poll does after its wait
)

// Route is one row of the table of routes.
type Route struct {
	Method    string // GET answers HEAD too
	Path      string // as OpenAPI writes it
	Kind      Kind
	Query     []string    // query parameters; one that ends in a dot is a family
	Body      bodyRule    // of at most Limits.MaxBody
	Beats     bool        // the body may be application/vnd.rollcall.beats
	Upload    bool        // the body is a backup, which the handler reads in its own time
	Loop      hotKind     // the kind under which package loop serves the same request
	Always    bool        // answered even while too many renewals wait, or before the node has caught up
	Renews    bool        // renews leases: the Node bounds its time, which costs less than a context with a deadline
	Checked   bool        // load balancers may ask it with OPTIONS, too, which HAProxy does by default
	Public    bool        // needs no token; any other route without a permission admits no token
	id        params.Rule // of {id} in the path
	discards  bool        // a body of any type and size is read and ignored
	keyed     bool        // {key} is in the path, and is the only credential
	message   bool        // {msg} is in the path
	filtered  bool        // the handler leaves out or refuses the ids that the caller's token does not cover
	bodyFits  int64       // a body of this size is taken whatever Limits.MaxBody is
	fields    string      // what a body must have, for the problem about a missing one
	devices   bool        // admits the role device; with OpFind, only for its own {id}
	tickets   ticketRule
	response  responseRule
	leaseOf   func(id string) string // the lease that a token must cover, if that is not {id}
	operation access.Operation
	handle    handler
}

// Permission is what a token has to grant for the route, "" for none.
func (r *Route) Permission() string { return r.operation.Permission }

type handler func(context.Context, *exchange.Request) (exchange.Response, error)

const (
	slashID     = "/{id}"
	slashMsg    = "/{msg}"
	slashKey    = "/{key}"
	slashSignal = "/{signal}"
	slashFile   = "/{file}" // the rest of the path

	pathMessages = wire.PathMailboxes + slashID + "/messages"
	pathWaiting  = wire.PathOwners + slashID + "/messages"
	pathPing     = wire.PathPing + slashKey + slashID
	pathDead     = wire.PathMailboxes + slashID + "/dead"
)

var (
	inNS      = []string{params.NS}
	freshness = []string{params.Consistency, params.MinRevision, params.MaxStale}
	aliveOnly = []string{params.Service, params.Tag, params.Meta, params.Prefix, params.State, params.Flapping, params.Fields, params.At, params.AtRevision, params.Owner, params.Parent}
	watchOnly = []string{params.Service, params.ID, params.Owner, params.Prefix, params.Tag, params.After, params.Wait, params.Restart, params.LastEventID}
	targeted  = []string{params.Service, params.Tag, params.State}
	paged     = []string{params.Limit, params.Cursor}
)

// Routes returns the table of routes. The router and the test of the OpenAPI document
// read it.
func Routes() []Route { return new(Server).routeTable() }

func (s *Server) routeTable() []Route {
	keyedPing := func(method, path string) Route {
		return Route{Method: method, Path: path, Kind: Write, Public: true, keyed: true, Query: params.OfKeyedPing, discards: true, id: params.IsSlug, handle: s.pingKeys.Ping}
	}
	return []Route{
		{
			Method: http.MethodPut, Path: wire.PathLeases + slashID, operation: access.OpRegister, Kind: Write,
			Query: inNS, Body: optionalBody, Loop: hotRegistration, id: params.IsID, tickets: byClaims, devices: true, handle: s.leases.Register,
		},
		{
			Method: http.MethodPost, Path: wire.PathLeases, operation: access.OpRegister, Kind: Write,
			Query: inNS, Body: optionalBody, tickets: byClaims, devices: true, handle: s.leases.Register,
		},
		{
			Method: http.MethodGet, Path: wire.PathLeases + slashID, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness), id: params.IsID, tickets: ownID, response: short, devices: true, handle: s.leases.GetLease,
		},
		{
			Method: http.MethodPatch, Path: wire.PathLeases + slashID, operation: access.OpUpdate, Kind: Write,
			Query: inNS, Body: requiredBody, id: params.IsID, tickets: ownID, devices: true, handle: s.leases.PatchLease,
		},
		{
			Method: http.MethodDelete, Path: wire.PathLeases + slashID, operation: access.OpLeave, Kind: Write,
			Query: slices.Concat(inNS, []string{params.Epoch, params.Evict, params.Failed, params.Reason}), id: params.IsID, tickets: ownID, devices: true, handle: s.leases.DeleteLease,
		},
		{
			Method: http.MethodPost, Path: wire.PathLeases + slashID + "/heartbeat", operation: access.OpRenew, Kind: Write,
			Query: inNS, Body: requiredBody, Loop: hotHeartbeat, Renews: true, id: params.IsID, tickets: ownID, devices: true, handle: s.leases.PostHeartbeat,
			fields: `the epoch of the registration and a seq that counts from 1, as in {"epoch":EPOCH,"seq":1}`,
		},
		{
			Method: http.MethodPost, Path: wire.PathLeases + slashID + "/ping", operation: access.OpRegister, Kind: Write,
			Query: slices.Concat(inNS, params.OfPing), discards: true, id: params.IsID, handle: s.leases.PostPing,
		},
		{
			Method: http.MethodPost, Path: wire.PathLeases + slashID + "/startup", operation: access.OpRegister, Kind: Write,
			Query: inNS, Body: requiredBody, id: params.IsID, handle: s.incidents.PostStartup,
		},
		{
			Method: http.MethodPost, Path: wire.PathHeartbeats, operation: access.OpRenewBatch, Kind: Write,
			Query: inNS, Body: requiredBody, Beats: true, Renews: true, handle: s.leases.PostHeartbeats,
			fields: `an epoch and a seq for each lease, as in {"beats":[[EPOCH,1]]}`,
		},

		{
			Method: http.MethodPost, Path: wire.PathRegistrations, operation: access.OpRegister, Kind: Write,
			Query: inNS, Body: requiredBody, filtered: true, tickets: byClaims, devices: true, handle: s.leases.PostRegistrations,
		},
		{
			Method: http.MethodGet, Path: wire.PathOwners, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, paged, []string{params.State, params.OwnerPrefix}), handle: s.lists.GetOwners,
		},
		{
			Method: http.MethodGet, Path: wire.PathOwners + slashID, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness), id: params.IsOwner, tickets: byClaims, handle: s.lists.GetOwner,
		},
		{
			Method: http.MethodDelete, Path: wire.PathOwners + slashID, operation: access.OpForgetOwner, Kind: Write,
			Query: inNS, id: params.IsOwner, handle: s.mail.DeleteOwner,
		},
		{
			Method: http.MethodPost, Path: wire.PathLookup, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness), Body: requiredBody, tickets: byClaims, handle: s.lists.PostLookup,
		},
		{
			Method: http.MethodGet, Path: wire.PathAlive, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, paged, aliveOnly), tickets: byClaims, handle: s.lists.GetAlive,
		},
		{
			Method: http.MethodGet, Path: wire.PathLeases + slashID + "/history", operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, paged), id: params.IsID, devices: true, handle: s.lists.GetHistory,
		},
		{
			Method: http.MethodGet, Path: wire.PathOverview, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, []string{params.Since, params.Status, params.Things, params.Offset, params.Limit}), handle: s.health.GetOverview,
		},
		{
			Method: http.MethodGet, Path: wire.PathAvailability, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, []string{params.Service, params.Since, params.Things}), handle: s.health.GetAvailability,
		},
		{
			Method: http.MethodGet, Path: wire.PathAvailabilityReport, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, params.OfReport), handle: s.health.GetAvailabilityReport,
		},
		{
			Method: http.MethodGet, Path: wire.PathNamespaces, operation: access.OpReadAccess, Kind: Read,
			Query: slices.Concat(inNS, freshness, []string{params.Since, params.Things, params.Offset, params.Limit}), handle: s.health.GetNamespaces,
		},
		{
			Method: http.MethodGet, Path: wire.PathThings, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, paged, []string{params.Kind, params.State, params.Trouble, params.Name, params.Search, params.Everywhere, params.Service, params.Waiting}), handle: s.health.GetThings,
		},
		{
			Method: http.MethodGet, Path: wire.PathDescribe, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, paged, []string{params.Kind, params.Name}), handle: s.health.GetDescription,
		},
		{
			Method: http.MethodGet, Path: wire.PathInstances, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, []string{params.Service, params.Parent, params.Owner, params.State, params.Tag, params.Since, params.Things, params.Offset, params.Limit}), response: later, handle: s.browser.GetInstances,
		},
		{
			Method: http.MethodGet, Path: wire.PathEvents, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, paged, []string{params.Service, params.ID, params.Type, params.Since, params.Until}), response: later, handle: s.browser.GetEvents,
		},
		{
			Method: http.MethodGet, Path: wire.PathSearch, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, []string{params.Search, params.Everywhere, params.Limit}), response: later, handle: s.browser.GetSearch,
		},
		{
			Method: http.MethodGet, Path: wire.PathWatch, operation: access.OpWatch, Kind: Read,
			Query: slices.Concat(inNS, freshness, watchOnly), tickets: byClaims, response: later, handle: s.watches.Watch,
		},
		{
			Method: http.MethodPost, Path: wire.PathWatch, operation: access.OpWatch, Kind: Read,
			Query: slices.Concat(inNS, freshness, watchOnly, []string{params.View}), Body: queryBody, tickets: byClaims, response: later, handle: s.watches.Watch,
		},
		{
			Method: http.MethodGet, Path: wire.PathServices, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, paged), handle: s.lists.GetServices,
		},
		{
			Method: http.MethodGet, Path: wire.PathSilent, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness), handle: s.lists.GetSilent,
		},
		{
			Method: http.MethodGet, Path: wire.PathPrometheus, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, targeted), handle: s.discovery.GetPrometheusTargets,
		},
		{
			Method: http.MethodGet, Path: wire.PathTraefik, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, targeted), handle: s.discovery.GetTraefikServices,
		},

		{
			Method: http.MethodGet, Path: wire.PathIncidents, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, []string{params.State, params.Service, params.Subject, params.Cause, params.Since, params.Offset, params.Limit}), handle: s.incidents.GetIncidents,
		},
		{
			Method: http.MethodGet, Path: wire.PathIncidents + slashID, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, []string{params.Offset}), id: params.IsIncidentID, handle: s.incidents.GetIncident,
		},
		{
			Method: http.MethodPost, Path: wire.PathIncidents + slashID + "/dismiss", operation: access.OpManageIncidents, Kind: Write,
			Query: inNS, Body: optionalBody, id: params.IsIncidentID, handle: s.incidents.PostDismiss,
		},
		{
			Method: http.MethodGet, Path: wire.PathSilences, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, []string{params.Planned}), handle: s.incidents.GetSilences,
		},
		{
			Method: http.MethodPost, Path: wire.PathSilences, operation: access.OpManageIncidents, Kind: Write,
			Query: inNS, Body: requiredBody, handle: s.incidents.PostSilence,
		},
		{
			Method: http.MethodDelete, Path: wire.PathSilences, operation: access.OpManageIncidents, Kind: Write,
			Query: slices.Concat(inNS, params.OfSilence), handle: s.incidents.DeleteSilence,
		},
		{
			Method: http.MethodGet, Path: wire.PathReceivers, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness), response: short, handle: s.incidents.GetReceivers,
		},
		{
			Method: http.MethodGet, Path: wire.PathDrains, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness), handle: s.incidents.GetDrains,
		},
		{
			Method: http.MethodPut, Path: wire.PathDrains + slashID, operation: access.OpManageIncidents, Kind: Write,
			Query: inNS, Body: optionalBody, id: params.IsID, handle: s.incidents.PutDrain,
		},
		{
			Method: http.MethodDelete, Path: wire.PathDrains + slashID, operation: access.OpManageIncidents, Kind: Write,
			Query: inNS, id: params.IsID, handle: s.incidents.DeleteDrain,
		},
		{
			Method: http.MethodGet, Path: wire.PathExpectations, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness), handle: s.incidents.GetExpectations,
		},
		{
			Method: http.MethodPost, Path: wire.PathExpectations, operation: access.OpManageIncidents, Kind: Write,
			Query: inNS, Body: requiredBody, handle: s.incidents.PostExpectations,
		},
		{
			Method: http.MethodDelete, Path: wire.PathExpectations, operation: access.OpManageIncidents, Kind: Write,
			Query: []string{params.NS, params.Kind, params.Name}, handle: s.incidents.DeleteExpectation,
		},

		{
			Method: http.MethodGet, Path: wire.PathJobs, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, []string{params.Service, params.Prefix, params.ID, params.Offset, params.Limit}), handle: s.jobs.GetJobs,
		},
		{
			Method: http.MethodGet, Path: wire.PathJobs + slashID, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness), id: params.IsID, response: short, devices: true, handle: s.jobs.GetJob,
		},
		{
			Method: http.MethodPost, Path: wire.PathJobs + slashID + "/runs", operation: access.OpRegister, Kind: Write,
			Query: slices.Concat(inNS, params.OfPing), Body: optionalBody, bodyFits: 8 * params.MaxReadOutput, id: params.IsID, handle: s.jobs.PostRun,
		},
		{
			Method: http.MethodPost, Path: wire.PathJobs + slashID + "/pause", operation: access.OpManageIncidents, Kind: Write,
			Query: inNS, Body: emptyBody, id: params.IsID, handle: s.jobs.PostPause,
		},
		{
			Method: http.MethodPost, Path: wire.PathJobs + slashID + "/resume", operation: access.OpManageIncidents, Kind: Write,
			Query: inNS, Body: emptyBody, id: params.IsID, handle: s.jobs.PostResume,
		},
		{
			Method: http.MethodDelete, Path: wire.PathJobs + slashID, operation: access.OpManageIncidents, Kind: Write,
			Query: inNS, id: params.IsID, handle: s.jobs.DeleteJob,
		},
		{
			Method: http.MethodPost, Path: wire.PathPingKeys, operation: access.OpManageKeys, Kind: Write,
			Query: inNS, Body: requiredBody, handle: s.pingKeys.PostKey,
		},
		{
			Method: http.MethodGet, Path: wire.PathPingKeys, operation: access.OpManageKeys, Kind: Read,
			Query: slices.Concat(inNS, freshness), handle: s.pingKeys.GetKeys,
		},
		{
			Method: http.MethodDelete, Path: wire.PathPingKeys + slashID, operation: access.OpManageKeys, Kind: Write,
			Query: inNS, id: params.IsPingKeyID, handle: s.pingKeys.DeleteKey,
		},
		keyedPing(http.MethodGet, pathPing), keyedPing(http.MethodGet, pathPing+slashSignal),
		keyedPing(http.MethodPost, pathPing), keyedPing(http.MethodPost, pathPing+slashSignal),

		{
			Method: http.MethodGet, Path: wire.PathCatalog, operation: access.OpWatch, Kind: Read,
			Query: slices.Concat(inNS, freshness, []string{params.After, params.Cursor, params.Wait}), response: later, handle: s.catalog.GetCatalog,
		},
		{
			Method: http.MethodPut, Path: wire.PathCatalogNodes + slashID, operation: access.OpRegister, Kind: Write,
			Query: inNS, Body: requiredBody, bodyFits: wire.MaxCatalogBody, id: params.IsName, leaseOf: catalog.MachineID, handle: s.catalog.PutNode,
		},
		{
			Method: http.MethodGet, Path: wire.PathCatalogServers, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness), handle: s.catalog.GetServers,
		},
		{ // the Consul API checks the permission for the request that is relayed
			Method: http.MethodPost, Path: wire.PathCatalogRelay, operation: access.OpFind, Kind: Write,
			Query: inNS, Body: requiredBody, bodyFits: wire.MaxCatalogBody, handle: s.catalog.PostRelay,
		},

		{
			Method: http.MethodGet, Path: wire.PathLeases + slashID + "/lock", operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, []string{params.Epoch, params.Wait}), id: params.IsID, response: short, handle: s.locks.GetTurn,
		},
		{
			Method: http.MethodGet, Path: wire.PathLocks + slashID, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, []string{params.Limit, params.Version, params.Wait}), id: params.IsLockName, response: later, handle: s.locks.GetLock,
		},
		{
			Method: http.MethodGet, Path: wire.PathLocks, operation: access.OpFind, Kind: Read,
			Query: slices.Concat(inNS, freshness, paged), handle: s.locks.GetLocks,
		},

		{
			Method: http.MethodPost, Path: pathMessages, operation: access.OpSend, Kind: Write,
			Query: inNS, Body: requiredBody, Loop: hotMessage, id: params.IsID, devices: true, handle: s.mail.PostMessage,
		},
		{
			Method: http.MethodPost, Path: pathWaiting, operation: access.OpSend, Kind: Write,
			Query: inNS, Body: requiredBody, id: params.IsOwner, tickets: byClaims, devices: true, handle: s.mail.PostOwnerMessage,
		},
		{
			Method: http.MethodGet, Path: pathWaiting, operation: access.OpReadWaiting, Kind: Read,
			Query: slices.Concat(inNS, freshness, paged), id: params.IsOwner, devices: true, handle: s.mail.GetWaiting,
		},
		{
			Method: http.MethodGet, Path: pathWaiting + slashMsg, operation: access.OpReadWaiting, Kind: Read,
			Query: slices.Concat(inNS, freshness), id: params.IsOwner, message: true, devices: true, handle: s.mail.GetOwnerMessage,
		},
		{
			Method: http.MethodDelete, Path: pathWaiting + slashMsg, operation: access.OpCancel, Kind: Write,
			Query: inNS, id: params.IsOwner, message: true, handle: s.mail.DeleteOwnerMessage,
		},
		{
			Method: http.MethodPost, Path: wire.PathServices + slashID + "/messages", operation: access.OpSend, Kind: Write,
			Query: inNS, Body: requiredBody, id: params.IsRoom, tickets: byClaims, handle: s.mail.PostServiceMessage,
		},
		{
			Method: http.MethodGet, Path: pathMessages, operation: access.OpReceive, Kind: Read,
			Query: slices.Concat(inNS, freshness, []string{params.After, params.Limit, params.Wait, params.Peek}), id: params.IsID, tickets: ownID, response: later, devices: true, handle: s.mail.GetMessages,
		},
		{
			Method: http.MethodGet, Path: pathMessages + slashMsg, operation: access.OpReceive, Kind: Read,
			Query: slices.Concat(inNS, freshness), id: params.IsID, message: true, tickets: ownID, response: short, devices: true, handle: s.mail.GetMessage,
		},
		{
			Method: http.MethodPost, Path: wire.PathMailboxes + slashID + "/ack", operation: access.OpAcknowledge, Kind: Write,
			Query: inNS, Body: requiredBody, id: params.IsID, tickets: ownID, devices: true, handle: s.mail.PostAck,
		},
		{
			Method: http.MethodPost, Path: wire.PathMailboxes + slashID + "/nack", operation: access.OpAcknowledge, Kind: Write,
			Query: inNS, Body: requiredBody, id: params.IsID, tickets: ownID, devices: true, handle: s.mail.PostNack,
		},
		{
			Method: http.MethodGet, Path: wire.PathMailboxes + slashID + "/waiting", operation: access.OpReadWaiting, Kind: Read,
			Query: slices.Concat(inNS, freshness, paged), id: params.IsID, devices: true, handle: s.mail.GetMailboxWaiting,
		},
		{
			Method: http.MethodGet, Path: pathDead, operation: access.OpReadDead, Kind: Read,
			Query: slices.Concat(inNS, freshness, paged), id: params.IsID, devices: true, handle: s.mail.GetDeadLetters,
		},
		{
			Method: http.MethodPost, Path: pathDead + slashMsg + "/requeue", operation: access.OpRequeue, Kind: Write,
			Query: inNS, Body: emptyBody, id: params.IsID, message: true, devices: true, handle: s.mail.PostRequeue,
		},
		{
			Method: http.MethodPost, Path: wire.PathMailboxes + slashID + "/discard", operation: access.OpDiscard, Kind: Write,
			Query: inNS, Body: requiredBody, id: params.IsID, devices: true, handle: s.mail.PostDiscard,
		},
		{
			Method: http.MethodGet, Path: wire.PathMailboxes + slashID, operation: access.OpCountMail, Kind: Read,
			Query: slices.Concat(inNS, freshness), id: params.IsID, tickets: ownID, response: short, devices: true, handle: s.mail.GetMailbox,
		},
		{
			Method: http.MethodGet, Path: wire.PathMailboxes, operation: access.OpCountMail, Kind: Read,
			Query: slices.Concat(inNS, freshness, paged, []string{params.Order}), filtered: true, handle: s.mail.GetMailboxes,
		},
		{
			Method: http.MethodGet, Path: wire.PathMail, operation: access.OpMailUsage, Kind: Read,
			Query: slices.Concat(inNS, freshness, []string{params.Limit}), handle: s.mail.GetUsage,
		},
		{
			Method: http.MethodDelete, Path: wire.PathMail, operation: access.OpDeleteMail, Kind: Write,
			Query: []string{params.NS, params.Mailbox, params.Owner, params.Sender}, handle: s.mail.DeleteMail,
		},
		{
			Method: http.MethodGet, Path: wire.PathSession, operation: access.OpSession, Kind: Write,
			tickets: byClaims, devices: true, handle: s.sessions.GetSession,
		},

		{
			Method: http.MethodGet, Path: wire.PathNode, operation: access.OpReadAccess, Kind: Read,
			Query: freshness, Always: true, response: short, handle: s.info.GetNode,
		},
		{
			Method: http.MethodGet, Path: wire.PathSettings, operation: access.OpReadSettings, Kind: Read,
			Query: freshness, Always: true, response: short, handle: s.info.GetSettings,
		},
		{
			Method: http.MethodGet, Path: wire.PathCluster, operation: access.OpReadCluster, Kind: Read,
			Query: freshness, Always: true, response: short, handle: s.admin.GetCluster,
		},
		{
			Method: http.MethodDelete, Path: wire.PathNodes + slashID, operation: access.OpRunCluster, Kind: Write,
			id: params.IsName, handle: s.admin.DeleteNode,
		},
		{
			Method: http.MethodPost, Path: wire.PathTransfer, operation: access.OpRunCluster, Kind: Write,
			Query: []string{params.To}, Body: emptyBody, handle: s.admin.PostTransfer,
		},
		{
			Method: http.MethodPost, Path: wire.PathRaiseRules, operation: access.OpRunCluster, Kind: Write,
			Body: emptyBody, handle: s.rules.PostRaise,
		},
		{
			Method: http.MethodPost, Path: wire.PathRelease, operation: access.OpRelease, Kind: Write,
			Query: slices.Concat(inNS, []string{params.Service}), Body: emptyBody, handle: s.admin.PostRelease,
		},
		{
			Method: http.MethodGet, Path: wire.PathSnapshot, operation: access.OpBackup, Kind: Read,
			Query: freshness, response: short, handle: s.admin.GetSnapshot,
		},
		{
			Method: http.MethodPost, Path: wire.PathRestore, operation: access.OpRunCluster, Kind: Write,
			Query: []string{params.Force}, Upload: true, handle: s.admin.PostRestore,
		},

		{
			Method: http.MethodPost, Path: wire.PathTokens, operation: access.OpManageTokens, Kind: Write,
			Query: inNS, Body: requiredBody, handle: s.admin.PostToken,
		},
		{
			Method: http.MethodGet, Path: wire.PathTokens, operation: access.OpManageTokens, Kind: Read,
			Query: freshness, handle: s.admin.GetTokens,
		},
		{
			Method: http.MethodDelete, Path: wire.PathTokens + slashID, operation: access.OpManageTokens, Kind: Write,
			id: params.IsTokenID, handle: s.admin.DeleteToken,
		},
		{
			Method: http.MethodPost, Path: wire.PathTicketKeys, operation: access.OpManageKeys, Kind: Write,
			Query: inNS, Body: requiredBody, handle: s.keys.PostKey,
		},
		{
			Method: http.MethodGet, Path: wire.PathTicketKeys, operation: access.OpManageKeys, Kind: Read,
			Query: slices.Concat(inNS, freshness), handle: s.keys.GetKeys,
		},
		{
			Method: http.MethodDelete, Path: wire.PathTicketKeys + slashID, operation: access.OpManageKeys, Kind: Write,
			id: params.IsTicketKeyID, handle: s.keys.DeleteKey,
		},
		{
			Method: http.MethodPost, Path: wire.PathBans, operation: access.OpBan, Kind: Write,
			Query: inNS, Body: requiredBody, handle: s.bans.PostBan,
		},
		{
			Method: http.MethodGet, Path: wire.PathBans, operation: access.OpBan, Kind: Read,
			Query: slices.Concat(inNS, freshness, paged, []string{params.Owner}), handle: s.bans.GetBans,
		},
		{
			Method: http.MethodDelete, Path: wire.PathBans, operation: access.OpBan, Kind: Write,
			Query: slices.Concat(inNS, []string{params.Owner, params.Room}), handle: s.bans.DeleteBan,
		},
		{
			Method: http.MethodGet, Path: wire.PathAccess, operation: access.OpReadAccess, Kind: Read,
			Query: freshness, Always: true, tickets: byClaims, response: short, devices: true, handle: s.admin.GetAccess,
		},
		{
			Method: http.MethodGet, Path: wire.PathUnsecured, operation: access.OpReadUnsecured, Kind: Read,
			Query: freshness, Always: true, handle: s.admin.GetUnsecured,
		},

		{Method: http.MethodGet, Path: wire.PathHealth, Kind: Ops, Public: true, Checked: true, response: short, handle: s.info.GetHealth},
		{Method: http.MethodGet, Path: wire.PathReady, Kind: Ops, Public: true, Checked: true, response: short, handle: s.info.GetReady},
		{
			Method: http.MethodGet, Path: wire.PathMetrics, operation: access.OpReadMetrics, Kind: Ops,
			handle: s.info.GetMetrics,
		},
		{Method: http.MethodGet, Path: wire.PathOpenAPI, Kind: Ops, Public: true, response: short, handle: s.info.GetOpenAPI},
		{Method: http.MethodGet, Path: "/", Kind: Ops, Public: true, response: short, handle: s.info.GetRoot},
		{Method: http.MethodGet, Path: rest.PathDashboard + slashFile, Kind: Ops, Public: true, response: short, handle: s.info.GetDashboardFile},
	}
}

// endpoint is a route with its metrics.
type endpoint struct {
	Route
	metrics *metrics.Route
}
