package consul

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"net/url"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/consul/internal/definition"
	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/conns"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
)

// frontend has the handlers that are the same on a server and on an agent, and their state.
type frontend struct {
	cfg Config

	// New and NewAgent set these.
	backend backend
	cluster cluster       // the node, or an agent's link
	self    string        // how records name the node of /v1/agent; "" is the shared node
	store   catalog.Store // has the records of that node
	rules   definition.Rules
	mux     *http.ServeMux
	shedder *conns.Shedder // nil on an agent, whose clients have no other place to go

	mirror   *mirror
	answers  *answers
	budgets  budget.Set     // unless Config.Access has them
	bodies   *budget.Budget // of writes
	outputs  *deferredOutputs
	refusals *refusals
	waiters  chan struct{} // has an element for each query that blocks
	writers  chan struct{} // has an element for each write under way
	stopped  chan struct{} // closed when the context of Run has ended
}

// backend is the behaviour in which a Server and an Agent differ.
type backend interface {
	// addRoutes adds the routes for which each has a handler of its own.
	addRoutes(mux *http.ServeMux)
	// listFirstMembers returns the members that come before the agents of the catalog.
	listFirstMembers(ctx context.Context) ([]member, error)

	// prepareWrite returns when the store is fresh enough for an authorized write.
	prepareWrite(ctx context.Context) error
	// editRecord changes a record of the node that /v1/agent describes.
	editRecord(r *request, edit editFunc, key string, change func(*catalog.Edit) error) error
	// keyOfCheck returns the key of the record for a check without a service.
	keyOfCheck(id string) string
	// defaultHost returns the Record.Host of a service that a request registers without an address.
	defaultHost(r *request) string

	// queryHandler returns the handler of a query.
	queryHandler(q queryRoute) handler
	// checkReadOptions refuses options that parseReadOptions tolerates.
	checkReadOptions(params url.Values) error
	// checkMirror returns an error if the mirror is too stale for a response. empty says that the
	// response reports a service as absent or unhealthy.
	checkMirror(status api.Status, empty bool) error
	// isForeign reports whether a client's index is so far ahead of the current one that waiting for
	// it would hide changes.
	isForeign(after, current uint64) bool
	// statusAfterFallback returns the status to report for a default read that no leader confirmed.
	statusAfterFallback(status api.Status) api.Status
}

// cluster tells how fresh the mirror is, and makes it fresher.
type cluster interface {
	Await(ctx context.Context, level api.Consistency) error
	Status() api.Status
}

// newFrontend returns a frontend without a backend. The caller sets the fields that depend on that.
func newFrontend(c Config) (*frontend, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	c.Datacenter, c.NodeName = cmp.Or(c.Datacenter, DefaultDatacenter), cmp.Or(c.NodeName, DefaultNodeName)
	c.Namespace = cmp.Or(c.Namespace, wire.DefaultNS)
	c.MinTTL, c.MaxTTL = cmp.Or(c.MinTTL, wire.MinTTL), cmp.Or(c.MaxTTL, wire.MaxTTL)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	f := &frontend{
		cfg: c, stopped: make(chan struct{}), budgets: budget.NewSet(c.Memory), bodies: budget.New("request bodies", c.Memory.Buffer(64<<20)),
		outputs: &deferredOutputs{limit: c.Memory.Buffer(maxDeferredBytes)},
		waiters: make(chan struct{}, cmp.Or(c.MaxWaiters, api.DefaultWatches)), writers: make(chan struct{}, maxWriters),
	}
	f.mirror = newMirror(&f.cfg)
	f.answers = newAnswers(f.mirror.onAgent(), c.Memory)
	var err error
	f.refusals, err = newRefusals(&f.cfg)
	return f, err
}
