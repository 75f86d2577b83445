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
)

const (
	defaultWait    = 5 * time.Minute
	maxWait        = 10 * time.Minute
	minWait        = 20 * time.Millisecond // keeps a client with a tiny wait from spinning
	answerWithin   = 30 * time.Second      // after the wait
	askLeaderFor   = 500 * time.Millisecond
	unknownContact = 24 * time.Hour // X-Consul-LastContact until a restarted node has met a leader

	// A short index that is ahead by more than maxLead does not come from a node that is merely
	// quicker, so waiting for it would hide all changes. Its query waits for foreignWait at most.
	// On an agent that holds for any lead, because the index may count another process's own changes.
	maxLead     = 100_000
	foreignWait = time.Second
)

// query is a route that answers from the mirror, and may block.
type query struct {
	topic     topic                          // "" for the service that the path names
	byID      bool                           // the path names one instance
	own       bool                           // an agent answers from its own records
	deferred  bool                           // a server shows the outputs that it has not stored yet
	rows      rowSource                      // if it is set, ?filter has a selection
	byListing bool                           // the answer has only the names and tags of the rows
	part      func(*mirror, *request, *view) // copies what render needs of the topic; nil for all of it
	render    func(*request, *view) (result, error)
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

func (s *Server) readsOwn(q query) bool { return q.own && s.agent != nil }

func (s *Server) serveQuery(r *request, q query) error {
	if err := s.authorize(r, api.PermissionFind, anyID); err != nil {
		return err
	}
	if s.readsOwn(q) {
		r.params.Del("index") // as in Consul, these have none
	}
	o, err := s.parseReadOptions(r)
	if err != nil {
		return err
	}
	if q.topic == "" {
		q.topic = serviceTopic(r.name)
	} else if q.topic == topicNames && (r.isFiltered() || len(r.nodeMeta()) > 0) {
		q.topic = topicAll
	}
	if o.after > 0 || o.hash != "" {
		if err := s.blockQuery(r, q, o); err != nil {
			return err
		}
	}
	r.hold.Release()
	var consistency string
	if !s.readsOwn(q) {
		if consistency, err = s.awaitConsistency(r, o); err != nil {
			return err
		}
	}
	status := s.cluster.Status()
	a, kept, err := s.findAnswer(r, q, o.after, status)
	if err != nil {
		return err
	}
	if err := s.countAnswer(r, a); err != nil {
		return err
	}
	if a.hash != "" {
		r.w.Header().Set("X-Consul-ContentHash", a.hash)
	}
	if s.agent != nil && consistency == "stale" && !o.stale {
		status.Leader = "" // none has answered, although the link may not have noticed that yet
	}
	if !s.readsOwn(q) {
		r.setReadHeaders(a.index, status, consistency, kept)
	}
	r.write(a.status, a.contentType, a.body)
	return nil
}

// parseReadOptions reads the options. An agent refuses all that Consul refuses; servers ignore some.
func (s *Server) parseReadOptions(r *request) (o readOptions, err error) {
	strict := s.agent != nil
	o.hash, o.stale, o.consistent = r.params.Get("hash"), r.params.Has("stale"), r.params.Has("consistent")
	if o.maxStale, err = time.ParseDuration(cmp.Or(r.params.Get("max_stale"), "0")); err != nil && strict {
		return o, badRequest("Invalid max_stale value %q", r.params.Get("max_stale"))
	}
	switch {
	case o.consistent && (o.stale || strict && o.maxStale > 0):
		return o, badRequest("Cannot specify ?stale with ?consistent")
	case o.consistent && strict && r.params.Has("cached"):
		return o, badRequest("Cannot specify ?cached with ?consistent")
	}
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
		case !s.cfg.ShortIndexes:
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
func (s *Server) blockQuery(r *request, q query, o readOptions) error {
	// A query that would be refused after the wait is refused at once.
	a, _, err := s.findAnswer(r, q, o.after, s.cluster.Status())
	if err != nil {
		return err
	}
	if a.hash == "" {
		o.hash = ""
	}
	if o.hash != "" && a.hash != o.hash || o.hash == "" && a.index > o.after {
		return nil
	}
	if err := s.holdShare(r, "blocking queries", cap(s.waiters)); err != nil {
		return err
	}
	select {
	case s.waiters <- struct{}{}:
		defer func() { <-s.waiters }()
	default:
		return fmt.Errorf("%w: %d queries block on this node", api.ErrOverloaded, cap(s.waiters))
	}
	if s.agent != nil && o.after > a.index || s.cfg.ShortIndexes && o.after > s.mirror.watchTopic(topicNothing).newest+maxLead {
		o.wait = min(o.wait, foreignWait)
	}
	// These fail only for a connection that is closed or has no deadlines.
	control, end := http.NewResponseController(r.w), time.Now().Add(o.wait+answerWithin)
	_, _ = control.SetReadDeadline(end), control.SetWriteDeadline(end)
	if err := s.awaitChange(r, q, o); err != nil {
		return err
	}
	_ = control.SetWriteDeadline(time.Now().Add(answerWithin))
	return s.authorize(r, api.PermissionFind, anyID) // the token may have been revoked
}

func (s *Server) awaitChange(r *request, q query, o readOptions) error {
	timeout := time.NewTimer(o.wait)
	defer timeout.Stop()
	for {
		at, err := s.watchQuery(r, q, o.after)
		if err != nil || o.hash == "" && at.index > o.after {
			return err
		}
		if o.hash != "" {
			if a, _, err := s.shareAnswer(r, q, at); err != nil || a.hash != o.hash {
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
		case <-s.stopped: // a response would make the client read more, from a closed port
			return refuse(http.StatusInternalServerError, "Shutting down: repeat the query")
		}
	}
}

// awaitConsistency makes the mirror as fresh as the request asks, and returns the name of what
// it reached. A default read falls back to the mirror as it is when no leader answers.
func (s *Server) awaitConsistency(r *request, o readOptions) (string, error) {
	status := s.cluster.Status()
	if o.consistent || o.maxStale > 0 && (!status.StalenessKnown || status.Staleness > o.maxStale) {
		ctx, cancel := context.WithTimeout(r.Context(), writeWithin)
		defer cancel()
		if o.consistent {
			return "consistent", s.cluster.Await(ctx, api.Linearizable)
		}
		return "leader", s.catchUp(ctx)
	}
	ctx, cancel := context.WithTimeout(r.Context(), askLeaderFor)
	defer cancel()
	if o.stale || status.Leader == "" || s.catchUp(ctx) != nil {
		return "stale", nil
	}
	return "leader", nil
}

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

// findAnswer returns the current answer to a query, if a node with that status may give it. An agent
// gives any that it has, because its clients have no other to ask.
func (s *Server) findAnswer(r *request, q query, after uint64, status api.Status) (a *answer, kept bool, err error) {
	if err := status.CheckDiscovery(false); err != nil && !s.readsOwn(q) {
		if s.agent != nil {
			err = fmt.Errorf("%w: this agent has not reached the cluster yet; its log says why", api.ErrTooStale)
		}
		return nil, false, err
	}
	at, err := s.watchQuery(r, q, after)
	if err != nil {
		return nil, false, err
	}
	if a, kept, err = s.shareAnswer(r, q, at); err != nil || s.agent != nil {
		return a, kept, err
	}
	// A list of all services says "nobody" about each service that it lacks.
	listsAll := q.topic == topicNames || q.topic == topicAll && !q.byID
	return a, kept, status.CheckDiscovery(a.empty || listsAll)
}

func (r *request) wantsText() bool {
	if format := r.params.Get("format"); format != "" {
		return format == "text"
	}
	return strings.HasPrefix(r.Header.Get("Accept"), "text/plain")
}

// showIndexes returns the indexes of a lease for the answer to a write. Those for an agent are short.
func (s *Server) showIndexes(r *request, l *registry.Lease) catalog.Indexes {
	var origin uint64 // from which the index is the revision
	if s.cfg.ShortIndexes || r.relayingNode() != "" {
		s.node.View(func(replica *registry.Replica, _ time.Duration) { origin = replica.IndexOrigin() })
	}
	return indexesOf(l, origin)
}
