package consul

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/catalog"
)

const (
	defaultWait    = 5 * time.Minute
	maxWait        = 10 * time.Minute
	minWait        = 20 * time.Millisecond // keeps a client with a tiny wait from spinning
	answerWithin   = 30 * time.Second      // after the wait
	askLeaderFor   = 500 * time.Millisecond
	turnWithin     = 10 * time.Second // for the turn to render an answer
	unknownContact = 24 * time.Hour   // X-Consul-LastContact until a restarted node has met a leader
	maxCachedBytes = 64 << 20
	answerOverhead = 256 // bytes that a cached answer takes beside its key and body
)

// query is a route that answers from the mirror, and may block.
type query struct {
	topic  topic // "" for the service that the path names
	byID   bool  // the path names one instance
	render func(*request, *view) (result, error)
}

// result is an answer before it is encoded.
type result struct {
	value  any  // a string is sent as plain text, everything else as JSON
	status int  // 0 for 200
	empty  bool // it says that nobody is there, or nobody healthy
}

// answer is an encoded result. It never changes.
type answer struct {
	index       uint64
	status      int
	contentType string
	body        []byte
	empty       bool
}

func (s *Server) serveQuery(r *request, q query) error {
	if err := s.authorize(r, api.PermissionFind, anyID); err != nil {
		return err
	}
	after, wait, err := r.blockingParams()
	if err != nil {
		return err
	}
	if q.topic == "" {
		q.topic = serviceTopic(r.name)
	} else if q.topic == topicNames && (r.params.Get("filter") != "" || len(r.nodeMeta()) > 0) {
		q.topic = topicAll
	}
	if after > 0 {
		if err := s.blockQuery(r, q, after, wait); err != nil {
			return err
		}
	}
	consistency, err := s.awaitConsistency(r)
	if err != nil {
		return err
	}
	status := s.cluster.Status()
	a, err := s.findAnswer(r, q, status)
	if err != nil {
		return err
	}
	r.setReadHeaders(a.index, status, consistency)
	r.write(a.status, a.contentType, a.body)
	return nil
}

func (r *request) blockingParams() (index uint64, wait time.Duration, err error) {
	if r.params.Has("stale") && r.params.Has("consistent") {
		return 0, 0, badRequest("Cannot specify ?stale with ?consistent")
	}
	if wait, err = time.ParseDuration(cmp.Or(r.params.Get("wait"), "0")); err != nil {
		return 0, 0, badRequest("Invalid wait time")
	}
	if index, err = strconv.ParseUint(cmp.Or(r.params.Get("index"), "0"), 10, 64); err != nil {
		return 0, 0, badRequest("Invalid index")
	}
	if wait <= 0 {
		wait = defaultWait
	}
	wait = min(max(wait, minWait), maxWait)
	return index, wait + rand.N(wait/16), nil
}

// blockQuery waits until the index of a query is greater than after, or the wait is over.
func (s *Server) blockQuery(r *request, q query, after uint64, wait time.Duration) error {
	// A query that would be refused after the wait is refused at once.
	if a, err := s.findAnswer(r, q, s.cluster.Status()); err != nil || a.index > after {
		return err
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
	// These fail only for a connection that is closed or has no deadlines.
	control, end := http.NewResponseController(r.w), time.Now().Add(wait+answerWithin)
	_, _ = control.SetReadDeadline(end), control.SetWriteDeadline(end)
	s.awaitIndex(r.Context(), q.topic, after, wait)
	if err := r.Context().Err(); err != nil {
		return err
	}
	_ = control.SetWriteDeadline(time.Now().Add(answerWithin))
	return s.authorize(r, api.PermissionFind, anyID) // the token may have been revoked
}

func (s *Server) awaitIndex(ctx context.Context, t topic, after uint64, wait time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for index, moved := s.mirror.watchTopic(t); index <= after; index, moved = s.mirror.watchTopic(t) {
		select {
		case <-moved:
		case <-ctx.Done():
			return
		case <-s.stopped:
			return
		}
	}
}

// awaitConsistency makes the replica as fresh as the request asks, and returns the name of what
// it reached. A default read falls back to the replica as it is when no leader answers.
func (s *Server) awaitConsistency(r *request) (string, error) {
	if r.params.Has("consistent") {
		ctx, cancel := context.WithTimeout(r.Context(), writeWithin)
		defer cancel()
		return "consistent", s.cluster.Await(ctx, api.Linearizable)
	}
	ctx, cancel := context.WithTimeout(r.Context(), askLeaderFor)
	defer cancel()
	if r.params.Has("stale") || s.cluster.Status().Leader == "" || s.catchUp(ctx) != nil {
		return "stale", nil
	}
	return "leader", nil
}

func (r *request) setReadHeaders(index uint64, status api.Status, consistency string) {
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
	if r.params.Has("cached") {
		h.Set("X-Cache", "MISS")
	}
}

// findAnswer returns the current answer to a query, if a node with that status may give it.
func (s *Server) findAnswer(r *request, q query, status api.Status) (*answer, error) {
	if err := status.CheckDiscovery(false); err != nil {
		return nil, err
	}
	index, _ := s.mirror.watchTopic(q.topic)
	a, err := s.answers.share(r, index, func() (*answer, error) { return s.renderAnswer(r, q) })
	if err != nil {
		return nil, err
	}
	// A list of all services says "nobody" about each service that it lacks.
	listsAll := q.topic == topicNames || q.topic == topicAll && !q.byID
	return a, status.CheckDiscovery(a.empty || listsAll)
}

func (s *Server) renderAnswer(r *request, q query) (*answer, error) {
	var ids []string
	if q.byID {
		ids = []string{catalog.LeaseID(r.name), r.name} // a native lease is listed under its own id
	}
	v := s.mirror.viewTopic(q.topic, ids)
	res, err := q.render(r, v)
	if err != nil {
		return nil, err
	}
	a := &answer{index: v.index, status: cmp.Or(res.status, http.StatusOK), empty: res.empty, contentType: "application/json"}
	if text, ok := res.value.(string); ok {
		a.contentType, a.body = plainText, []byte(text)
		return a, nil
	}
	a.body, err = r.encodeJSON(res.value)
	return a, err
}

// answers keeps encoded answers while their index stays the same. One answer with a filter and
// one without are rendered at a time, so that readers cannot take all processors, and slow
// filters delay only each other.
type answers struct {
	turn, filterTurn chan struct{}

	mu    sync.Mutex // protects all below
	byKey map[string]*answer
	bytes int
}

func newAnswers() *answers {
	return &answers{turn: make(chan struct{}, 1), filterTurn: make(chan struct{}, 1), byKey: make(map[string]*answer)}
}

// share returns a kept answer to r that has at least that index, or else renders and keeps one.
func (c *answers) share(r *request, index uint64, render func() (*answer, error)) (*answer, error) {
	key := r.cacheKey()
	if a := c.lookUp(key, index); a != nil {
		return a, nil
	}
	turn := c.turn
	if r.params.Get("filter") != "" {
		turn = c.filterTurn
	}
	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
	case <-r.Context().Done():
		return nil, r.Context().Err()
	case <-time.After(turnWithin):
		return nil, fmt.Errorf("%w: too many different queries", api.ErrOverloaded)
	}
	if a := c.lookUp(key, index); a != nil {
		return a, nil
	}
	a, err := render()
	if err == nil {
		c.keep(key, a)
	}
	return a, err
}

func (c *answers) lookUp(key string, index uint64) *answer {
	c.mu.Lock()
	defer c.mu.Unlock()
	if a := c.byKey[key]; a != nil && a.index >= index {
		return a
	}
	return nil
}

// keep adds an answer, and drops arbitrary others to make room for it.
func (c *answers) keep(key string, a *answer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropLocked(key)
	c.bytes += len(key) + len(a.body) + answerOverhead
	for other := range c.byKey {
		if c.bytes <= maxCachedBytes {
			break
		}
		c.dropLocked(other)
	}
	c.byKey[key] = a
}

func (c *answers) dropLocked(key string) {
	if a := c.byKey[key]; a != nil {
		c.bytes -= len(key) + len(a.body) + answerOverhead
		delete(c.byKey, key)
	}
}

// cacheKey returns everything of a request on which the body of its answer depends.
func (r *request) cacheKey() string {
	parts := url.Values{"name": {r.name}, "node-meta": r.nodeMeta(), "text": {strconv.FormatBool(r.wantsText())}}
	for _, name := range []string{"tag", "passing", "filter", "pretty"} {
		parts[name] = r.params[name]
	}
	return r.Pattern + "?" + parts.Encode()
}

func (r *request) wantsText() bool {
	if format := r.params.Get("format"); format != "" {
		return format == "text"
	}
	return strings.HasPrefix(r.Header.Get("Accept"), "text/plain")
}
