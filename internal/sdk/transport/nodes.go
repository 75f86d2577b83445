package transport

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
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
	// checkLimit is how long a node has to answer a check. A client whose round trips are
	// slow allows twice its usual round trip, if that is longer.
	checkLimit = 2 * time.Second
	// slowAfter is how long a request may stay unanswered before the client checks the
	// node, unless the node has given another good answer in that time.
	slowAfter = time.Second
	// CheckEvery is how often a client checks a node at which long polls wait, if nothing
	// else comes from the node.
	CheckEvery = 10 * time.Second
	// leaderSilence is how long a node may go without its leader and still pass a check.
	leaderSilence = 3 * time.Second
	// MaxStaleness is how old the data of a node may be. The client uses older data only if no
	// other node has newer data.
	MaxStaleness = 10 * time.Second
)

var (
	errNodeSilent = errors.New("the node does not respond")
	errNodeStale  = errors.New("the node has not heard from a leader for too long")

	// errStaleView replaces an answer whose data is so old that another node should be
	// asked.
	errStaleView error = wire.NewProblem(wire.CodeTooStale, errNodeStale.Error())
)

// Node is what the requests of a client have found out about the node behind one endpoint. They all share
// it: when a node hangs for one of them, the others need not wait for it too.
type Node struct {
	*url.URL

	client *Client
	gate   *gate         // for the requests of Client.http; nil if Config.Transport is set
	wake   chan struct{} // of capacity 1: tells runChecks that checkNow is set

	// Client.mu guards the fields below.
	failed       bool      // the last request failed, so new requests go to other nodes first
	lastHeard    time.Time // when the client last received anything from the node
	lastGood     time.Time // when the node last gave a good answer, or the first long poll began there
	lastArriving time.Time // see noteArriving

	lastPrompt time.Time // when the node last gave a good answer within checkLimit
	checkErr   error     // errNodeSilent or errNodeStale, if the last check found that; else nil
	checkedAt  time.Time // when the last check began

	// open holds the requests at this node that can be sent to another node instead.
	open  map[*openRequest]struct{}
	polls int // how many of the open requests are long polls

	checking bool // runChecks is running
	checkNow bool // the next check is to begin at once

	waiters    int       // see monitor
	pinging    bool      // runPings is running
	lastActive time.Time // of the last bytes on a stream, or the last response to a ping
}

// openRequest is a request that can be sent again to another node without harm.
type openRequest struct {
	cancel      context.CancelCauseFunc // ends the request with the given reason
	needsLeader bool                    // a node without a leader cannot answer it
	longPoll    bool                    // nothing is received while it waits
}

// HasOneNode reports whether the client knows only one node.
func (c *Client) HasOneNode() bool { return len(c.nodes) == 1 }

// preferWorking looks for a node that works at count positions, beginning with position. It
// returns the first such position. If there is none, it returns position and false.
func (c *Client) preferWorking(position, count uint64) (better uint64, works bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range count {
		if !c.nodes[(position+i)%uint64(len(c.nodes))].failed {
			return position + i, true
		}
	}
	return position, false
}

// isOutdated reports whether an answer comes from data that are so old that another node
// should be asked.
func (n *Node) isOutdated(header http.Header) bool {
	if !isStale(header) {
		return false
	}
	n.client.mu.Lock()
	defer n.client.mu.Unlock()
	return isBlank(header) || slices.ContainsFunc(n.client.nodes, func(o *Node) bool { return o != n && !o.failed })
}

// NoteOutcome notes the result of a request that was sent at the time sent.
func (n *Node) NoteOutcome(sent time.Time, header http.Header, err error) {
	if n.client.HasOneNode() {
		n.client.dropIdleConnsIfSilent(sent, err)
		return
	}
	n.client.mu.Lock()
	defer n.client.mu.Unlock()

	before := n.failed
	switch {
	case isSilence(err):
		// If the node has answered something else since, only this request was slow, and
		// other requests need not avoid the node.
		n.failed = before || n.lastHeard.Before(sent) && !n.isSendingSince(sent)
	case isNodeFault(err) || isStale(header):
		n.lastHeard, n.failed = time.Now(), true
	default:
		n.noteAnswer(sent)
		n.client.moveRequests()
	}
	if n.failed && !before {
		n.requestCheck()
	}
}

// isSendingSince reports whether bulk data has arrived after the given time, and still does.
func (n *Node) isSendingSince(t time.Time) bool {
	return n.lastArriving.After(t) && time.Since(n.lastArriving) < checkLimit
}

// noteAnswer notes a good answer to a request that was sent at the time sent.
func (n *Node) noteAnswer(sent time.Time) {
	now := time.Now()
	n.lastHeard, n.lastGood, n.failed, n.checkErr = now, now, false, nil
	if now.Sub(sent) < checkLimit {
		n.lastPrompt = now
	}
}

// setToNow sets one of the node's times to now.
func (n *Node) setToNow(field *time.Time) {
	n.client.mu.Lock()
	defer n.client.mu.Unlock()
	*field = time.Now()
}

// LastHeard returns when the last response or event came from the node.
func (n *Node) LastHeard() time.Time {
	n.client.mu.Lock()
	defer n.client.mu.Unlock()
	return n.lastHeard
}

// noteArriving notes that the node has sent a piece of a page, an event or a push whose first bytes
// came at the time began. The node's other responses may wait behind the rest, so their delay is no
// reason to check or leave it.
func (n *Node) noteArriving(began time.Time) {
	n.setToNow(&n.lastArriving)
	if time.Since(began) >= slowAfter {
		n.setToNow(&n.client.lastCongested)
	}
}

// isCongested reports whether something is taking long to arrive. The response to a check of any node
// would wait behind it, and only add to the queue.
func (c *Client) isCongested() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.lastCongested) < checkLimit
}

// explainsDelay reports whether a response may be late although the node works: see Call.Hurry.
func (n *Node) explainsDelay() bool {
	return n.gate != nil && n.gate.handshakes.Load() > 0 || n.client.isCongested()
}

// CheckIfQuiet has the node checked if it has given no good answer for the time quiet.
func (n *Node) CheckIfQuiet(quiet time.Duration) {
	n.client.mu.Lock()
	defer n.client.mu.Unlock()
	if !n.client.HasOneNode() && !n.failed && time.Since(n.lastGood) >= quiet && time.Since(n.lastArriving) >= quiet {
		n.requestCheck()
	}
}

// checkAfter calls CheckIfQuiet after d, for a request that has no response by then.
func (n *Node) checkAfter(d time.Duration) *time.Timer {
	return time.AfterFunc(d, func() { n.CheckIfQuiet(slowAfter) })
}

// requestCheck has the node checked at once. The caller holds Client.mu.
func (n *Node) requestCheck() {
	if n.checkNow = true; n.checking {
		notify.Wake(n.wake)
	} else {
		n.checking = n.client.Spawn(n.runChecks)
	}
}

// noteCheck notes the result of a check that began at the time began, and returns whether
// the node works. If it does not, its open requests move to another node as soon as one is
// known to answer. To find that out, it has the others checked.
func (n *Node) noteCheck(began time.Time, header http.Header, err error) (works bool) {
	n.client.mu.Lock()
	defer n.client.mu.Unlock()
	if isSilence(err) && (n.lastHeard.After(began) || n.isSendingSince(began)) {
		err = nil // the line is too slow for the check, but the node answers other requests
	}
	n.failed, n.checkErr, n.checkedAt = err != nil || isStale(header) || isLeaderless(header), nil, began
	switch {
	case isSilence(err):
		n.checkErr = errNodeSilent
	case isStale(header):
		n.checkErr, n.lastHeard = errNodeStale, time.Now()
	case n.failed:
		n.lastHeard = time.Now()
	default:
		n.noteAnswer(began)
	}

	n.client.moveRequests()
	for _, o := range n.client.nodes {
		if n.checkErr != nil && len(n.open) > 0 && !o.failed && o.lastPrompt.Before(began) {
			o.requestCheck()
		}
	}
	return !n.failed
}

// moveRequests ends the open requests at nodes that do not work, so that they are sent to
// another node. It does so only if another node has given a good answer within checkLimit
// since the check. So no request ends when the line to all nodes becomes slow.
func (c *Client) moveRequests() {
	for _, n := range c.nodes {
		if n.checkErr == nil || !slices.ContainsFunc(c.nodes, func(o *Node) bool { return !o.failed && !o.lastPrompt.Before(n.checkedAt) }) {
			continue
		}
		for r := range n.open {
			if r.needsLeader || n.checkErr == errNodeSilent {
				r.cancel(n.checkErr)
			}
		}
	}
}

// nextCheck returns how long to wait before the next check of a node that has failed this
// number of checks in a row. If over is true, the node needs no more checks.
func (n *Node) nextCheck(failures int) (wait time.Duration, over bool) {
	n.client.mu.Lock()
	defer n.client.mu.Unlock()
	switch {
	case n.checkNow:
		n.checkNow = false
		return 0, false
	case n.failed:
		return n.client.upkeep.checkRetry.PauseBefore(failures), false
	case n.polls > 0:
		return max(CheckEvery-time.Since(n.lastGood), 0), false
	}
	n.checking = false
	return 0, true
}

// isNodeFault reports whether err is due to the node, so that another node may answer
// better. If a node refuses a request because of its load or a limit, that says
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
	return header.Get(wire.HeaderStaleness) != "" && StalenessOf(header) > MaxStaleness
}

// isLeaderless reports whether an answer comes from a node that knows no leader now, or whose data is older
// than leaderSilence. The header Rollcall-Leader is not enough, because a leader whose disk hangs keeps naming itself.
func isLeaderless(header http.Header) bool {
	return header.Get(wire.HeaderStaleness) != "" && (header.Get(wire.HeaderLeader) == "" || StalenessOf(header) > leaderSilence)
}

// isBlank reports whether an answer comes from a node that has never heard of a leader and
// has no data. Its empty lists mean nothing.
func isBlank(header http.Header) bool {
	return isStale(header) && StalenessOf(header) == stalenessUnknown && RevisionOf(header) == 0
}

// abandon moves the open requests away from a node that has not responded to a request
// sent at the given time, and checks the node until it works again.
func (n *Node) abandon(sent time.Time) {
	n.client.mu.Lock()
	defer n.client.mu.Unlock()
	n.failed, n.checkErr, n.checkedAt = true, errNodeSilent, sent
	n.client.moveRequests()
	n.requestCheck()
}

// supervise registers a request that waits at the node. If the node is found not to work while
// another one does, the request is cancelled. The caller calls release when the request has
// ended.
func (n *Node) supervise(r *openRequest) (release func()) {
	if n.client.HasOneNode() {
		return func() {}
	}
	n.client.mu.Lock()
	defer n.client.mu.Unlock()
	n.open[r] = struct{}{}
	if r.longPoll {
		if n.polls++; !n.checking {
			n.checking, n.lastGood = n.client.Spawn(n.runChecks), time.Now()
		}
	}
	return func() {
		n.client.mu.Lock()
		defer n.client.mu.Unlock()
		delete(n.open, r)
		if r.longPoll {
			n.polls--
		}
	}
}

// runChecks checks the node until it works and no long poll waits there, or until the client
// is closed. So no request of the user is needed to find out whether a failed node works
// again.
func (n *Node) runChecks() {
	ctx := n.client.Base
	for failures := 0; ; {
		wait, over := n.nextCheck(failures)
		if over || !Await(ctx, n.wake, wait) {
			return
		}
		for n.client.isCongested() {
			if !backoff.Sleep(ctx, slowAfter) {
				return
			}
		}

		began := time.Now()
		header, err := n.askHealth(ctx)
		if ctx.Err() != nil {
			return
		}
		if failures++; n.noteCheck(began, header, err) {
			failures = 0
		}
	}
}

// checkTimeout returns how long a node has to respond to a check or a ping.
func (c *Client) checkTimeout() time.Duration { return max(checkLimit, 2*c.Meter.P95()) }

// askHealth sends the smallest read that there is. Nodes state in the
// answer how old their data may be, even if they refuse the read. An error means that the
// node does not work.
func (n *Node) askHealth(ctx context.Context) (http.Header, error) {
	ctx, cancel := context.WithTimeout(ctx, n.client.checkTimeout())
	defer cancel()
	r, err := n.roundTrip(ctx, n.client.http, &Call{Method: http.MethodHead, Path: wire.PathAlive, Query: url.Values{"limit": {"1"}}}, nil)
	if err == nil && r.status >= http.StatusInternalServerError && r.Header.Get(wire.HeaderStaleness) == "" {
		err = &StatusError{Endpoint: n.Host, Status: r.status}
	}
	return r.Header, err // a refusal because of too much load is fine too: it states how old the data is
}

// Rotation is the order in which one user of the client uses the endpoints. It stays
// with an endpoint that answers, so that connections are reused, and moves to the next one
// after a failure. A random choice could meet the same dead node again and again. A node
// that has failed for other requests of the client is skipped as long as another node
// works.
//
// position counts up. Modulo the number of endpoints, it is the index of the current one.
type Rotation struct {
	client   *Client
	Position atomic.Uint64
	// keptPosition is used although its node has failed for other requests: the only node
	// that works for them has failed here, and this user may depend on trying the rest.
	keptPosition atomic.Uint64
}

// NewRotation returns an order of endpoints for one more user. It begins at a random endpoint,
// so that clients spread over the nodes.
func (c *Client) NewRotation() *Rotation {
	r := &Rotation{client: c}
	r.Position.Store(rand.Uint64N(uint64(len(c.nodes))))
	r.keptPosition.Store(math.MaxUint64) // none
	return r
}

// Current returns the node to ask, and its position for Skip.
func (r *Rotation) Current() (*Node, uint64) {
	position, n := r.Position.Load(), uint64(len(r.client.nodes))
	if position != r.keptPosition.Load() {
		if better, _ := r.client.preferWorking(position, n); better != position {
			r.Position.CompareAndSwap(position, better)
			position = better
		}
	}
	return r.client.nodes[position%n], position
}

// Skip moves on after the endpoint at this position has failed. If several requests
// fail at the same position, only the first call has an effect.
func (r *Rotation) Skip(position uint64) {
	next, works := r.client.preferWorking(position+1, uint64(len(r.client.nodes))-1)
	if !works {
		r.keptPosition.Store(next)
	}
	r.Position.CompareAndSwap(position, next)
}

const stalenessUnknown = time.Duration(math.MaxInt64)

// RevisionOf returns the revision of the data that a response has used.
func RevisionOf(h http.Header) uint64 {
	revision, _ := strconv.ParseUint(h.Get(wire.HeaderRevision), 10, 64)
	return revision
}

// StalenessOf returns how old that data may be. It is the longest duration if the node cannot say.
func StalenessOf(h http.Header) time.Duration {
	ms, err := strconv.ParseInt(h.Get(wire.HeaderStaleness), 10, 64)
	if err != nil || ms >= int64(stalenessUnknown/time.Millisecond) {
		return stalenessUnknown
	}
	return time.Duration(ms) * time.Millisecond
}

// pingAfter is how long a monitored node may be silent before it is pinged. It exceeds the
// keepalive interval, so a node that sends keepalives gets no pings. A frozen node is detected
// after pingAfter + checkLimit.
const pingAfter = wire.KeepaliveEvery + 500*time.Millisecond

// monitor detects, until release is called, that the node has frozen while streams or long polls wait on it.
// Their connections stay open then, and look like those of a quiet cluster.
//
// Keepalives and pings only show that a process runs, and a proxy may respond to a ping by
// itself. So they never count as evidence that the node works.
func (n *Node) monitor() (release func()) {
	n.client.mu.Lock()
	defer n.client.mu.Unlock()
	n.waiters++
	n.pinging = n.pinging || n.client.Spawn(n.runPings)
	return func() {
		n.client.mu.Lock()
		defer n.client.mu.Unlock()
		n.waiters--
	}
}

// MonitorForFailover monitors the node if the client has another one to move to.
func (n *Node) MonitorForFailover() (release func()) {
	if n.client.HasOneNode() {
		return func() {}
	}
	return n.monitor()
}

// silence returns how long nothing has arrived from the node on any connection. For idle, the pieces of
// a long response count too. They show that the node runs, but not that a stream is stuck, because its
// keepalives may wait behind them.
func (n *Node) silence() (silent, idle time.Duration) {
	n.client.mu.Lock()
	defer n.client.mu.Unlock()
	silent = min(time.Since(n.lastHeard), time.Since(n.lastActive))
	return silent, min(silent, time.Since(n.lastArriving))
}

// runPings pings the node whenever it is silent, until it has no waiters or the client is closed.
func (n *Node) runPings() {
	for wait := pingAfter; backoff.Sleep(n.client.Base, wait) && n.keepPinging(); {
		_, idle := n.silence()
		if wait = pingAfter - idle; wait <= 0 {
			if !n.client.isCongested() {
				n.ping()
			}
			wait = pingAfter
		}
	}
}

func (n *Node) keepPinging() bool {
	n.client.mu.Lock()
	defer n.client.mu.Unlock()
	n.pinging = n.waiters > 0
	return n.pinging
}

// ping requests /healthz, which is not charged to the token's rate limit, and accepts any response. It
// stays off the connections that carry heartbeats.
//
// If the response is late, ping checks the other nodes while it waits. The node counts as frozen only
// if one of them responds during that wait, so a slow or interrupted line to all nodes moves nothing.
func (n *Node) ping() {
	c, began, limit := n.client, time.Now(), n.client.checkTimeout()
	ctx, cancel := context.WithTimeout(c.Base, limit)
	var checks sync.WaitGroup
	var otherWorks atomic.Bool
	for _, other := range c.nodes {
		checks.Go(func() {
			if other == n || !backoff.Sleep(ctx, limit/4) {
				return
			}
			sent := time.Now()
			if header, err := other.askHealth(ctx); err == nil && !isStale(header) { // only a success is recorded
				other.NoteOutcome(sent, header, nil)
				otherWorks.Store(true)
			}
		})
	}

	_, err := n.roundTrip(ctx, c.waiting, &Call{Method: http.MethodHead, Path: wire.PathHealth}, nil)
	if err == nil {
		n.setToNow(&n.lastActive)
	} else if os.IsTimeout(errors.Unwrap(err)) || errors.Is(err, context.DeadlineExceeded) {
		<-ctx.Done() // a short DialTimeout must not cut the checks short
	}
	cancel()
	checks.Wait()

	_, idle := n.silence()
	if elapsed := time.Since(began); elapsed >= limit && idle > elapsed && otherWorks.Load() {
		n.abandon(began)
	}
}
