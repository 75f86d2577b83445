package transport

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

const (
	// CheckLimit is how long a node has to answer a check. A client whose round trips are
	// slow allows twice its usual round trip, if that is longer.
	CheckLimit = 2 * time.Second
	// SlowAfter is how long a request may stay unanswered before the client checks the
	// node, unless the node has given another good answer in that time.
	SlowAfter = time.Second
	// CheckEvery is how often a client checks a node at which long polls wait, if nothing
	// else comes from the node.
	CheckEvery = 10 * time.Second
	// MaxStaleness is how old the data of a node may be. The client uses older data only if no
	// other node has newer data.
	MaxStaleness = 10 * time.Second
)

// checkRetry is how often a node that has failed is checked.
var checkRetry = Retry{Base: 250 * time.Millisecond, Max: CheckEvery}

var (
	errNodeSilent = errors.New("the node does not respond")
	errNodeStale  = errors.New("the node has not heard from a leader for too long")

	// errStaleView replaces an answer whose data is so old that another node should be
	// asked.
	errStaleView error = wire.NewProblem(wire.CodeTooStale, errNodeStale.Error())
)

// nodeList holds the base URLs of a client, and what its requests found out about the node
// behind each URL. All leases, watches, inboxes and calls of the client share it: when a
// node hangs for one of them, the others need not wait for it too.
type nodeList struct {
	urls   []*url.URL
	errors *Errors

	mu            sync.Mutex // guards the fields below
	nodes         []nodeHealth
	lastCongested time.Time // see isCongested
}

// nodeHealth is what a client knows about one node.
type nodeHealth struct {
	failed    bool      // the last request failed, so new requests go to other nodes first
	lastHeard time.Time // when the client last received anything from the node
	lastGood  time.Time // when the node last gave a good answer, or the first long poll began there

	lastArriving time.Time // see Client.noteArriving

	lastPrompt time.Time // when the node last gave a good answer within CheckLimit
	checkErr   error     // errNodeSilent or errNodeStale, if the last check found that; else nil
	checkedAt  time.Time // when the last check began

	// open holds the requests at this node that can be sent to another node instead.
	open  map[*openRequest]struct{}
	polls int // how many of the open requests are long polls

	checking bool          // checkNode runs for this node
	checkNow bool          // the next check is to begin at once
	wake     chan struct{} // of capacity 1: tells checkNode that checkNow is set
}

// openRequest is a request that can be sent again to another node without harm.
type openRequest struct {
	cancel      context.CancelCauseFunc // ends the request with the given reason
	needsLeader bool                    // a node without a leader cannot answer it
	longPoll    bool                    // nothing is received while it waits
}

func newNodeList(urls []*url.URL, errs *Errors) *nodeList {
	e := &nodeList{urls: urls, errors: errs, nodes: make([]nodeHealth, len(urls))}
	for i := range e.nodes {
		e.nodes[i].open, e.nodes[i].wake = map[*openRequest]struct{}{}, make(chan struct{}, 1)
	}
	return e
}

// HasOneNode reports whether the client knows only one node.
func (e *nodeList) hasOneNode() bool { return len(e.urls) == 1 }

// HasOneNode reports whether the client knows only one node.
func (c *Client) HasOneNode() bool { return c.nodes.hasOneNode() }

// healthOf returns the health of the node with this URL. The caller holds mu.
func (e *nodeList) healthOf(endpoint *url.URL) *nodeHealth {
	return &e.nodes[slices.Index(e.urls, endpoint)]
}

// LastHeard returns when the last response or event came from a node.
func (c *Client) LastHeard(endpoint *url.URL) time.Time {
	e := c.nodes
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.healthOf(endpoint).lastHeard
}

// preferWorking looks for a node that works at count positions, beginning with position. It
// returns the first such position. If there is none, it returns position and false.
func (e *nodeList) preferWorking(position, count uint64) (better uint64, works bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	n := uint64(len(e.urls))
	for i := range count {
		if !e.nodes[(position+i)%n].failed {
			return position + i, true
		}
	}
	return position, false
}

// otherWorks reports whether any other node than this one works.
func (e *nodeList) otherWorks(endpoint *url.URL) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	for i := range e.nodes {
		if e.urls[i] != endpoint && !e.nodes[i].failed {
			return true
		}
	}
	return false
}

// NoteOutcome notes the result of a request that was sent at the time sent. If it returns
// true, the caller must start checkNode for this node.
func (e *nodeList) noteOutcome(endpoint *url.URL, sent time.Time, header http.Header, err error) (begin bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	h, now := e.healthOf(endpoint), time.Now()
	before := h.failed
	switch {
	case e.errors.isSilence(err):
		// If the node has answered something else since, only this request was slow, and
		// other requests need not avoid the node.
		h.failed = before || h.lastHeard.Before(sent) && !h.isSendingSince(sent)
	case isNodeFault(err) || isStale(header):
		h.lastHeard, h.failed = now, true
	default:
		h.noteAnswer(sent, now)
		e.moveRequests()
	}
	return h.failed && !before && h.requestCheck()
}

// isSendingSince reports whether bulk data has arrived after the given time, and still does.
func (h *nodeHealth) isSendingSince(t time.Time) bool {
	return h.lastArriving.After(t) && time.Since(h.lastArriving) < CheckLimit
}

// noteAnswer notes a good answer to a request that was sent at the time sent.
func (h *nodeHealth) noteAnswer(sent, now time.Time) {
	h.lastHeard, h.lastGood, h.failed, h.checkErr = now, now, false, nil
	if now.Sub(sent) < CheckLimit {
		h.lastPrompt = now
	}
}

// requestCheckIfQuiet has a node checked if it has given no good answer for the time quiet.
// If it returns true, the caller must start checkNode for this node.
func (e *nodeList) requestCheckIfQuiet(endpoint *url.URL, quiet time.Duration) (begin bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	h := e.healthOf(endpoint)
	return !h.failed && time.Since(h.lastGood) >= quiet && time.Since(h.lastArriving) >= quiet && h.requestCheck()
}

// requestCheck has the node checked at once. If it returns true, the caller must start
// checkNode for this node.
func (h *nodeHealth) requestCheck() (begin bool) {
	begin, h.checking, h.checkNow = !h.checking, true, true
	if !begin {
		notify.Wake(h.wake)
	}
	return begin
}

// noteCheck notes the result of a check that began at the time began, and returns whether
// the node works. If it does not, its open requests move to another node as soon as one is
// known to answer. To find that out, the caller must start checkNode for the nodes in
// begin.
func (e *nodeList) noteCheck(endpoint *url.URL, began time.Time, header http.Header, err error) (works bool, begin []*url.URL) {
	e.mu.Lock()
	defer e.mu.Unlock()
	h, now := e.healthOf(endpoint), time.Now()
	if e.errors.isSilence(err) && (h.lastHeard.After(began) || h.isSendingSince(began)) {
		err = nil // the line is too slow for the check, but the node answers other requests
	}
	h.failed, h.checkErr, h.checkedAt = err != nil || isStale(header) || isLeaderless(header), nil, began
	switch {
	case e.errors.isSilence(err):
		h.checkErr = errNodeSilent
	case isStale(header):
		h.checkErr = errNodeStale
	}
	if h.checkErr != errNodeSilent {
		h.lastHeard = now
	}
	if !h.failed {
		h.noteAnswer(began, now)
	}
	e.moveRequests()
	for i := range e.nodes {
		if o := &e.nodes[i]; h.checkErr != nil && len(h.open) > 0 && o != h && !o.failed && o.lastPrompt.Before(began) && o.requestCheck() {
			begin = append(begin, e.urls[i])
		}
	}
	return !h.failed, begin
}

// moveRequests ends the open requests at nodes that do not work, so that they are sent to
// another node. It does so only if another node has given a good answer within CheckLimit
// since the check. So no request ends when the line to all nodes becomes slow.
func (e *nodeList) moveRequests() {
	for i := range e.nodes {
		h := &e.nodes[i]
		if h.checkErr == nil || !slices.ContainsFunc(e.nodes, func(o nodeHealth) bool { return !o.failed && !o.lastPrompt.Before(h.checkedAt) }) {
			continue
		}
		for r := range h.open {
			if r.needsLeader || h.checkErr == errNodeSilent {
				r.cancel(h.checkErr)
			}
		}
	}
}

// nextCheck returns how long to wait before the next check of a node that has failed this
// number of checks in a row. If over is true, the node needs no more checks.
func (e *nodeList) nextCheck(endpoint *url.URL, failures int) (wait time.Duration, over bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	h := e.healthOf(endpoint)
	switch {
	case h.checkNow:
		h.checkNow = false
		return 0, false
	case h.failed:
		return checkRetry.PauseBefore(failures), false
	case h.polls > 0:
		return max(CheckEvery-time.Since(h.lastGood), 0), false
	}
	h.checking = false
	return 0, true
}

// isNodeFault reports whether err is due to the node, so that another node may answer
// better. If a node refuses a request because of its load or a full mailbox, that says
// nothing about other requests.
func isNodeFault(err error) bool {
	switch CodeOf(err) {
	case "":
		return IsFailure(err) // the answer is not from a rollcall node
	case wire.CodeNoLeader, wire.CodeTooStale, wire.CodeInternal:
		return true
	}
	return false
}

// isStale reports whether an answer comes from a node that has not heard of a leader for
// longer than MaxStaleness, or never has. It returns false if the answer does not say so.
func isStale(header http.Header) bool {
	return header.Get(wire.HeaderStaleness) != "" && OriginOf(header).Staleness > MaxStaleness
}

// isLeaderless reports whether an answer comes from a node that knows no leader now.
func isLeaderless(header http.Header) bool {
	return header.Get(wire.HeaderStaleness) != "" && OriginOf(header).Leader == ""
}

// isBlank reports whether an answer comes from a node that has never heard of a leader and
// has no data. If it lists no leases, that does not mean that none are alive.
func isBlank(header http.Header) bool {
	return isStale(header) && OriginOf(header).Staleness == stalenessUnknown && OriginOf(header).Revision == 0
}

// NoteOutcome notes what a request has shown about its node, for all requests of the
// client.
func (c *Client) NoteOutcome(endpoint *url.URL, sent time.Time, header http.Header, err error) {
	if !c.nodes.hasOneNode() && c.nodes.noteOutcome(endpoint, sent, header, err) {
		c.Spawn(func() { c.checkNode(endpoint) })
	}
}

// heardFrom notes that the client has received something from a node.
func (c *Client) heardFrom(endpoint *url.URL) {
	if e := c.nodes; !e.hasOneNode() {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.healthOf(endpoint).lastHeard = time.Now()
	}
}

// CheckIfQuiet has a node checked if it has given no good answer for the time quiet.
func (c *Client) CheckIfQuiet(endpoint *url.URL, quiet time.Duration) {
	if !c.nodes.hasOneNode() && c.nodes.requestCheckIfQuiet(endpoint, quiet) {
		c.Spawn(func() { c.checkNode(endpoint) })
	}
}

// confirmWorking checks a node and reports whether it works. It records only a success.
func (c *Client) confirmWorking(ctx context.Context, endpoint *url.URL) bool {
	sent := time.Now()
	header, err := c.askHealth(ctx, endpoint)
	if err != nil || isStale(header) {
		return false
	}
	c.NoteOutcome(endpoint, sent, header, nil)
	return true
}

// abandonNode moves the open requests away from a node that has not responded to a request
// sent at the given time, and checks the node until it works again.
func (c *Client) abandonNode(endpoint *url.URL, sent time.Time) {
	e := c.nodes
	e.mu.Lock()
	defer e.mu.Unlock()
	h := e.healthOf(endpoint)
	h.failed, h.checkErr, h.checkedAt = true, errNodeSilent, sent
	e.moveRequests()
	if h.requestCheck() {
		c.Spawn(func() { c.checkNode(endpoint) })
	}
}

// openAt registers a request that waits at a node. If the node is found not to work while
// another one does, the request is cancelled. The caller calls release when the request has
// ended.
func (c *Client) openAt(endpoint *url.URL, r *openRequest) (release func()) {
	e := c.nodes
	if e.hasOneNode() {
		return func() {}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	h := e.healthOf(endpoint)
	h.open[r] = struct{}{}
	if r.longPoll {
		if h.polls++; !h.checking {
			h.checking, h.lastGood = true, time.Now()
			c.Spawn(func() { c.checkNode(endpoint) })
		}
	}
	return func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		delete(h.open, r)
		if r.longPoll {
			h.polls--
		}
	}
}

// checkNode checks a node until it works and no long poll waits there, or until the client
// is closed. So no request of the user is needed to find out whether a failed node works
// again.
func (c *Client) checkNode(endpoint *url.URL) {
	e := c.nodes
	wake := e.nodes[slices.Index(e.urls, endpoint)].wake
	for failures := 0; ; {
		wait, over := e.nextCheck(endpoint, failures)
		if over || !c.awaitCheck(wait, wake) {
			return
		}
		for e.isCongested() {
			if !backoff.Sleep(c.Base, SlowAfter) {
				return
			}
		}
		began := time.Now()
		header, err := c.askHealth(c.Base, endpoint)
		if c.Base.Err() != nil {
			return
		}
		works, others := e.noteCheck(endpoint, began, header, err)
		for _, other := range others {
			c.Spawn(func() { c.checkNode(other) })
		}
		if failures++; works {
			failures = 0
		}
	}
}

// awaitCheck waits for the time wait, or until wake is signalled. It returns false if the
// client is closed.
func (c *Client) awaitCheck(wait time.Duration, wake <-chan struct{}) bool {
	select {
	case <-time.After(wait):
	case <-wake:
	case <-c.Base.Done():
		return false
	}
	return true
}

// checkTimeout returns how long a node has to respond to a check or a ping.
func (c *Client) checkTimeout() time.Duration { return max(CheckLimit, 2*c.Meter.P95()) }

// askHealth sends the smallest read that there is. Nodes of all versions state in the
// answer how old their data may be, even if they refuse the read. An error means that the
// node does not work.
func (c *Client) askHealth(ctx context.Context, endpoint *url.URL) (http.Header, error) {
	ctx, cancel := context.WithTimeout(ctx, c.checkTimeout())
	defer cancel()
	req, err := c.newRequest(ctx, endpoint, Call{Method: http.MethodHead, Path: wire.PathAlive, Query: url.Values{"limit": {"1"}}})
	if err != nil {
		return nil, err
	}
	var r Reply
	status, err := c.roundTrip(c.http, req, &r, nil)
	switch {
	case err != nil:
		return nil, c.Errors.NoAnswer(endpoint.Host, err)
	case status >= http.StatusInternalServerError && r.Header.Get(wire.HeaderStaleness) == "":
		return r.Header, c.Errors.Status(endpoint.Host, status, "")
	}
	return r.Header, nil // a refusal because of too much load is fine too: it states how old the data is
}

// Rotation is the order in which one lease, watch or caller uses the endpoints. It stays
// with an endpoint that answers, so that connections are reused, and moves to the next one
// after a failure. A random choice could meet the same dead node again and again. A node
// that has failed for other requests of the client is skipped as long as another node
// works.
//
// position counts up. Modulo the number of endpoints, it is the index of the current one.
type Rotation struct {
	list     *nodeList
	Position atomic.Uint64
	// keptPosition is used although its node has failed for other requests: the only node
	// that works for them has failed here, and a lease may depend on trying the rest.
	keptPosition atomic.Uint64
}

// NewRotation returns an order of endpoints for one more user. It begins at a random endpoint,
// so that clients spread over the nodes.
func (c *Client) NewRotation() *Rotation {
	r := &Rotation{list: c.nodes}
	r.Position.Store(rand.Uint64N(uint64(len(c.nodes.urls))))
	r.keptPosition.Store(math.MaxUint64) // none
	return r
}

// Current returns the endpoint to ask, and its position for Skip.
func (r *Rotation) Current() (*url.URL, uint64) {
	position, n := r.Position.Load(), uint64(len(r.list.urls))
	if position != r.keptPosition.Load() {
		if better, _ := r.list.preferWorking(position, n); better != position {
			r.Position.CompareAndSwap(position, better)
			position = better
		}
	}
	return r.list.urls[position%n], position
}

// Skip moves on after the endpoint at this position has failed. If several requests
// fail at the same position, only the first call has an effect.
func (r *Rotation) Skip(position uint64) {
	next, works := r.list.preferWorking(position+1, uint64(len(r.list.urls))-1)
	if !works {
		r.keptPosition.Store(next)
	}
	r.Position.CompareAndSwap(position, next)
}

// Origin describes the node that sent a response, and the data that it used.
type Origin struct {
	Node        string
	Leader      string // "" if the node knows none
	Revision    uint64
	Staleness   time.Duration // stalenessUnknown if the node has not heard of a leader yet
	Consistency string
}

const stalenessUnknown = time.Duration(math.MaxInt64)

// OriginOf reads the headers of a response.
func OriginOf(h http.Header) Origin {
	revision, _ := strconv.ParseUint(h.Get(wire.HeaderRevision), 10, 64)
	staleness, err := strconv.ParseInt(h.Get(wire.HeaderStaleness), 10, 64)
	o := Origin{
		Node: h.Get(wire.HeaderNode), Leader: h.Get(wire.HeaderLeader), Revision: revision,
		Staleness: stalenessUnknown, Consistency: h.Get(wire.HeaderConsistency),
	}
	if err == nil && staleness < wire.Unknown && staleness < int64(stalenessUnknown/time.Millisecond) {
		o.Staleness = time.Duration(staleness) * time.Millisecond
	}
	return o
}
