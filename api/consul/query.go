package consul

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

const (
	defaultWait    = 5 * time.Minute
	maxWait        = 10 * time.Minute
	minWait        = 20 * time.Millisecond // keeps a client with a tiny wait from spinning
	answerWithin   = 30 * time.Second      // after the wait
	askLeaderFor   = 500 * time.Millisecond
	unknownContact = 24 * time.Hour // X-Consul-LastContact until a restarted node has met a leader
	foreignWait    = time.Second    // the longest wait for a foreign index; see backend.isForeign
)

// queryRoute is a route that answers from a source, and may block.
type queryRoute struct {
	topic     topic                          // "" for the service that the path names
	byID      bool                           // the path names one instance
	own       bool                           // an agent answers from its own records
	deferred  bool                           // a server shows the outputs that it has not stored yet
	rows      rowSource                      // if it is set, ?filter has a selection
	byListing bool                           // the answer has only the names and tags of the rows
	part      func(*mirror, *request, *view) // copies what render needs of the topic; nil for all of it
	render    func(*request, *view) (result, error)
	source    source // set by the handler
}

// source has the data of queries: the mirror, or an agent's own records.
type source interface {
	// check returns an error if the data is too stale for a response; see backend.checkMirror.
	check(status api.Status, empty bool) error
	// watch returns the position of a query's answer, for a client that has seen the index after.
	watch(r *request, q queryRoute, after uint64) (position, error)
	// render returns a new answer. old is an outdated one to the same request, or nil.
	render(r *request, q queryRoute, old *answer) (*answer, error)
}

// result is an answer before it is encoded.
type result struct {
	value  any    // a string is sent as plain text, everything else as JSON
	status int    // 0 for 200
	empty  bool   // it says that nobody is there, or nobody healthy
	hash   string // what ?hash is compared with, if the route has that
}

// readOptions are the parameters that all queries have.
type readOptions struct {
	after             uint64 // ?index
	hash              string
	wait              time.Duration
	stale, consistent bool
	maxStale          time.Duration
}

var errStaleAndConsistent = badRequest("Cannot specify ?stale with ?consistent")

// serveQuery answers a query from the mirror.
func (f *frontend) serveQuery(r *request, q queryRoute) error {
	q.source = mirrorSource{f}
	if q.topic == "" {
		q.topic = serviceTopic(r.name)
	} else if q.topic == topicNames && (r.isFiltered() || len(r.nodeMeta()) > 0) {
		q.topic = topicAll
	}
	o, err := f.admitQuery(r, q)
	if err != nil {
		return err
	}
	consistency, err := f.awaitConsistency(r, o)
	if err != nil {
		return err
	}
	status := f.cluster.Status()
	a, kept, err := f.findAnswer(r, q, o.after, status)
	if err == nil {
		err = f.countAnswer(r, a)
	}
	if err != nil {
		return err
	}
	if consistency == "stale" && !o.stale {
		status = f.backend.statusAfterFallback(status)
	}
	r.setReadHeaders(a.index, status, consistency, kept)
	r.writeAnswer(a)
	return nil
}

// admitQuery authorizes a query, parses its options, and blocks if they ask for that.
func (f *frontend) admitQuery(r *request, q queryRoute) (o readOptions, err error) {
	if err := f.authorize(r, api.PermissionFind, anyID); err != nil {
		return o, err
	}
	if err := f.backend.checkReadOptions(r.params); err != nil {
		return o, err
	}
	if o, err = f.parseReadOptions(r); err == nil && (o.after > 0 || o.hash != "") {
		err = f.blockQuery(r, q, o)
	}
	r.hold.Release()
	return o, err
}

func (r *request) writeAnswer(a *answer) {
	if a.hash != "" {
		r.w.Header().Set("X-Consul-ContentHash", a.hash)
	}
	r.write(a.status, a.contentType, a.body)
}

// parseReadOptions reads the options. It ignores an invalid ?max_stale.
func (f *frontend) parseReadOptions(r *request) (o readOptions, err error) {
	o.hash, o.stale, o.consistent = r.params.Get("hash"), r.params.Has("stale"), r.params.Has("consistent")
	if o.consistent && o.stale {
		return o, errStaleAndConsistent
	}
	o.maxStale, _ = time.ParseDuration(cmp.Or(r.params.Get("max_stale"), "0"))
	o.stale = o.stale || o.maxStale > 0
	if o.wait, err = time.ParseDuration(cmp.Or(r.params.Get("wait"), "0")); err != nil {
		return o, badRequest("Invalid wait time")
	}
	index := cmp.Or(r.params.Get("index"), "0")
	if o.after, err = strconv.ParseUint(index, 10, 64); err != nil {
		// The plus of an exponent arrives as a space unless the client has escaped it.
		rounded, err := strconv.ParseFloat(strings.Replace(index, " ", "+", 1), 64)
		switch {
		case err != nil || !(rounded >= 1e14):
			return o, badRequest("Invalid index")
		case !f.cfg.ShortIndexes:
			return o, badRequest("Invalid index: the client has rounded it. Start the servers with --consul-short-indexes, or let the client use rollcall agent")
		}
		o.after = 1e14 // it is from before the indexes were short
	}
	if o.wait <= 0 {
		o.wait = defaultWait
	}
	o.wait = min(max(o.wait, minWait), maxWait)
	o.wait += rand.N(o.wait / 16)
	return o, nil
}

// blockQuery waits until the answer to a query is another than the client has, or the wait is over.
func (f *frontend) blockQuery(r *request, q queryRoute, o readOptions) error {
	// A query that would be refused after the wait is refused at once.
	a, _, err := f.findAnswer(r, q, o.after, f.cluster.Status())
	if err != nil {
		return err
	}
	if a.hash == "" {
		o.hash = ""
	}
	if o.hash != "" && a.hash != o.hash || o.hash == "" && a.index > o.after {
		return nil
	}
	if err := f.holdShare(r, "blocking queries", cap(f.waiters)); err != nil {
		return err
	}
	select {
	case f.waiters <- struct{}{}:
		defer func() { <-f.waiters }()
	default:
		return fmt.Errorf("%w: %d queries block on this node", api.ErrOverloaded, cap(f.waiters))
	}
	if f.backend.isForeign(o.after, a.index) {
		o.wait = min(o.wait, foreignWait)
	}
	// These fail only for a connection that is closed or has no deadlines.
	control, end := http.NewResponseController(r.w), time.Now().Add(o.wait+answerWithin)
	_, _ = control.SetReadDeadline(end), control.SetWriteDeadline(end)
	if err := f.awaitChange(r, q, o); err != nil {
		return err
	}
	_ = control.SetWriteDeadline(time.Now().Add(answerWithin))
	return f.authorize(r, api.PermissionFind, anyID) // the token may have been revoked
}

func (f *frontend) awaitChange(r *request, q queryRoute, o readOptions) error {
	timeout := time.NewTimer(o.wait)
	defer timeout.Stop()
	for {
		at, err := q.source.watch(r, q, o.after)
		if err != nil || o.hash == "" && at.index > o.after {
			return err
		}
		if o.hash != "" {
			if a, _, err := f.shareAnswer(r, q, at); err != nil || a.hash != o.hash {
				return err
			}
		}
		r.hold.Release()
		select {
		case <-at.moved:
		case <-r.Context().Done():
			return r.Context().Err()
		case <-timeout.C:
			return nil
		case <-f.stopped: // a response would make the client read more, from a closed port
			return errShuttingDown
		}
	}
}

// awaitConsistency makes the mirror as fresh as the request asks, and returns the name of what
// it reached. A default read falls back to the mirror as it is when no leader answers.
func (f *frontend) awaitConsistency(r *request, o readOptions) (string, error) {
	status := f.cluster.Status()
	if o.consistent || o.maxStale > 0 && (!status.StalenessKnown || status.Staleness > o.maxStale) {
		ctx, cancel := context.WithTimeout(r.Context(), writeWithin)
		defer cancel()
		if o.consistent {
			return "consistent", f.cluster.Await(ctx, api.Linearizable)
		}
		return "leader", f.catchUp(ctx)
	}
	ctx, cancel := context.WithTimeout(r.Context(), askLeaderFor)
	defer cancel()
	if o.stale || status.Leader == "" || f.catchUp(ctx) != nil {
		return "stale", nil
	}
	return "leader", nil
}

// catchUp returns when the replica has every write that was acknowledged before the call.
func (f *frontend) catchUp(ctx context.Context) error { return f.cluster.Await(ctx, api.Leader) }

// setReadHeaders describes an answer. kept says that it comes from the cache.
func (r *request) setReadHeaders(index uint64, status api.Status, consistency string, kept bool) {
	var lastContact time.Duration
	if consistency == "stale" {
		lastContact = status.Staleness
		if !status.StalenessKnown {
			lastContact = unknownContact
		}
	}
	h := r.w.Header()
	h.Set("X-Consul-Index", strconv.FormatUint(index, 10))
	h.Set("X-Consul-KnownLeader", strconv.FormatBool(status.Leader != ""))
	h.Set("X-Consul-LastContact", strconv.FormatInt(lastContact.Milliseconds(), 10))
	h.Set("X-Consul-Effective-Consistency", consistency)
	h.Set("X-Consul-Query-Backend", "blocking-query")
	if r.params.Has("cached") && kept {
		h.Set("X-Cache", "HIT")
		h.Set("Age", strconv.Itoa(int(lastContact.Seconds())))
	} else if r.params.Has("cached") {
		h.Set("X-Cache", "MISS")
	}
}

// findAnswer returns the current answer to a query, if a node with that status may give it.
func (f *frontend) findAnswer(r *request, q queryRoute, after uint64, status api.Status) (a *answer, kept bool, err error) {
	if err := q.source.check(status, false); err != nil {
		return nil, false, err
	}
	at, err := q.source.watch(r, q, after)
	if err != nil {
		return nil, false, err
	}
	if a, kept, err = f.shareAnswer(r, q, at); err != nil {
		return a, kept, err
	}
	// A list of all services says "nobody" about each service that it lacks.
	listsAll := q.topic == topicNames || q.topic == topicAll && !q.byID
	return a, kept, q.source.check(status, a.empty || listsAll)
}

func (r *request) wantsText() bool {
	if format := r.params.Get("format"); format != "" {
		return format == "text"
	}
	return strings.HasPrefix(r.Header.Get("Accept"), "text/plain")
}

// showIndexes returns the indexes of a lease for the answer to a write. Those for an agent are short.
func (s *Server) showIndexes(r *request, l *lease.Lease) catalog.Indexes {
	var origin uint64 // from which the index is the revision
	if s.cfg.ShortIndexes || r.relayingNode() != "" {
		s.node.View(func(replica *registry.Replica, _ time.Duration) { origin = replica.IndexOrigin() })
	}
	return indexesOf(l, origin)
}
