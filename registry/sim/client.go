package sim

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// behaviour is how a client behaves.
type behaviour uint8

const (
	steady    behaviour = iota // renews every T/3 and never gives up
	flapping                   // stops renewing now and then, and goes on later
	silent                     // stops renewing for good, and registers again much later
	leaving                    // ends its lease
	replaying                  // stops renewing, while its old heartbeats are sent again and again
	patching                   // like steady, and also changes the data of its lease
	rivalling                  // shares its id with another client
	locking                    // registers only if nobody holds the id (If-None-Match: *), and is evicted
	habits
	contending // waits for a lock and works while it holds it; not drawn like the others
	closing    // a device that closes its session now and then; not drawn either
)

// client registers one id and renews the lease.
type client struct {
	w         *World
	index     int
	name      string
	id        string
	namesake  int // index of the client after which its id is named
	behaviour behaviour
	ttl       time.Duration

	endpoint int
	attempt  uint32 // number of the last attempt or timer; answers and timers with other numbers are ignored
	command  registry.Command
	beating  bool // it waits for the answer to a heartbeat
	key      string
	keys     int
	careless bool   // it sends no idempotency key
	previous uint64 // its epoch before the present one
	epoch    uint64
	seq      uint64 // of the last heartbeat that it sent
	beats    int    // heartbeats since the grant
	plan     int    // number of heartbeats until the client does what its behaviour says
	replays  int
	since    time.Duration // since when it has held its lease without a break
	away     bool          // it has stopped renewing on purpose
	admitted time.Duration // until then it stands in a queue, and its requests reach no node
	acked    uint64

	firstSent, lastSent time.Duration // the first and last attempt of the present request
	turn                *turn         // of a contender
}

func (c *client) start(w *World, index int) {
	*c = client{w: w, index: index, namesake: index, name: "c" + strconv.Itoa(index), ttl: drawTTL(&w.random)}
	c.behaviour = behaviour(w.random.n(int(habits)))
	if w.random.p(0.3) {
		c.behaviour = steady
	}
	c.id = c.name
	if c.behaviour == rivalling && index > 0 {
		c.namesake = index - 1
		c.namesake = w.clients[c.namesake].namesake
		c.id = w.clients[c.namesake].id
	}
	if index >= firstContender && w.hasLocks() {
		c.behaviour, c.namesake, c.id = contending, index, lockNames[index%len(lockNames)]+":"+c.name
	}
	w.app.cast(c)
	w.crowd.cast(c)
	c.endpoint = w.random.n(replicas)
	c.careless = w.random.p(0.2)
	c.away = true
	if !w.app.displaces(c) {
		c.startTimer(w.random.between(0, 3*time.Second))
	}
}

// idOf returns the id of a client, or a spare id.
func (w *World) idOf(index int) string {
	if index < leases {
		return w.clients[index].id
	}
	return "c" + strconv.Itoa(index)
}

// clientIndex is the inverse of idOf.
func (w *World) clientIndex(id string) int {
	n, _ := strconv.Atoi(id[strings.IndexByte(id, 'c')+1:])
	return n
}

// renewsSteadily says whether the client has renewed that lease without a break.
func (c *client) renewsSteadily(l *leaseModel) bool {
	renews := c.behaviour == steady || c.behaviour == patching
	holds := c.epoch == l.epoch && !c.away
	since := max(c.since, c.admitted)
	return renews && holds && c.w.now-since > l.ttl
}

// startTimer sets the client's timer. The client ignores earlier timers and answers
// from then on.
func (c *client) startTimer(d time.Duration) {
	c.attempt++
	c.w.queue.push(c.w.now+d, evClient, c.index, c.attempt)
}

// handleTimer is called when the client's timer fires.
func (c *client) handleTimer(w *World, attempt uint32) {
	if attempt != c.attempt {
		return
	}
	switch {
	case c.replays > 0:
		c.replay()
	case c.epoch == 0:
		c.register()
	default:
		c.renewNext()
	}
}

// renewNext sends the next heartbeat, or does what the client's behaviour says.
func (c *client) renewNext() {
	c.away = false
	c.beats++
	if c.beats > c.plan && c.deviate() {
		return
	}
	c.seq++
	if c.w.random.p(0.02) {
		c.seq += uint64(c.w.random.n(5)) // some numbers are left out
	}
	c.sendBeat()
}

// deviate does what the client's behaviour says. It returns false if the client should
// just renew.
func (c *client) deviate() bool {
	r := &c.w.random
	c.beats, c.plan = 0, r.n(12)
	switch c.behaviour {
	case flapping:
		c.away = true
		c.startTimer(r.between(c.ttl/2, 2*c.ttl+c.ttl/2))
	case silent:
		c.away = true
		c.forgetLease()
		c.startTimer(r.between(c.ttl, 3*c.ttl+2*time.Second))
	case leaving:
		c.sendCommand(c.newLeave())
	case replaying:
		c.away = true
		c.replays = 2 + r.n(10)
		c.startTimer(c.ttl / 4)
	case patching:
		tags := []string{"v" + strconv.Itoa(c.beats)}
		c.sendCommand(&registry.Patch{NS: ns, ID: c.id, Epoch: c.epoch, Tags: &tags})
	case locking: // an operator evicts the lease
		c.sendCommand(&registry.Evict{NS: ns, ID: c.id})
	case contending:
		return c.endTurn()
	case closing:
		c.closeSession()
	default:
		return false
	}
	return true
}

// forgetLease makes the client forget its lease, so that it registers next.
func (c *client) forgetLease() {
	if c.epoch != 0 {
		c.previous = c.epoch
	}
	c.epoch, c.key = 0, ""
}

// replay sends an old heartbeat again. No client waits for the answer.
func (c *client) replay() {
	if c.replays--; c.replays == 0 {
		c.forgetLease()
	}
	seq := c.seq
	if c.w.random.p(0.3) && seq > 1 {
		seq -= uint64(c.w.random.n(int(seq)))
	}
	if seq > 0 && c.epoch != 0 {
		c.w.sendRequest(c, &request{client: -1, epoch: c.epoch, seq: seq}, 0)
	}
	c.startTimer(c.ttl / 4)
}

// register sends a grant. A careful client adds an idempotency key, which stays the
// same until it has a definite answer.
func (c *client) register() {
	if c.key == "" {
		c.keys++
		c.key = fmt.Sprintf("%s-%d", c.name, c.keys)
	}
	g := &registry.Grant{
		NS: ns, ID: c.id, TTL: uint32(c.ttl / time.Millisecond), Key: c.key, IfAbsent: c.behaviour == locking,
		Spec: lease.Spec{Service: "web"},
	}
	if c.careless {
		g.Key = ""
	}
	c.w.app.tie(c, g)
	c.w.crowd.tie(c, g)
	if c.behaviour == contending {
		c.sendCommand(c.contend(g))
		return
	}
	c.sendCommand(g)
}

func (c *client) sendCommand(command registry.Command) {
	c.command, c.beating, c.firstSent = command, false, c.w.now
	c.sendAttempt()
}

func (c *client) sendBeat() {
	c.command, c.beating, c.firstSent = nil, true, c.w.now
	c.w.oracle.noteBeatSent(c.epoch, c.seq)
	c.sendAttempt()
}

// sendAttempt sends the present command or heartbeat to the client's node.
func (c *client) sendAttempt() {
	c.attempt++
	w := c.w
	c.lastSent = w.now
	req := request{client: c.index, attempt: c.attempt, command: c.command, epoch: c.epoch, seq: c.seq}
	w.sendRequest(c, &req, 0)
	if c.beating && w.random.p(w.p.duplicates) {
		late := request{client: -1, epoch: c.epoch, seq: c.seq}
		w.sendRequest(c, &late, w.random.between(0, 2*c.ttl))
	}
	patience := min(max(c.ttl/6, 60*time.Millisecond), 1500*time.Millisecond)
	if !c.beating {
		patience = max(patience, 400*time.Millisecond)
	}
	w.queue.push(w.now+patience, evTimeout, c.index, c.attempt)
}

// sendRequest sends a request to the client's node. It arrives later by the given
// delay.
func (w *World) sendRequest(c *client, req *request, late time.Duration) {
	req.about, req.node = c.namesake, c.endpoint
	if w.random.p(w.p.loss) || w.now < c.admitted {
		return
	}
	w.requests = append(w.requests, *req)
	w.queue.push(w.now+late+w.random.between(0, w.p.edgeMax), evArrive, req.node, uint32(len(w.requests)-1))
}

// handleTimeout tries the next node.
func (c *client) handleTimeout(w *World, attempt uint32) {
	if attempt == c.attempt {
		c.endpoint = (c.endpoint + 1) % replicas
		c.sendAttempt()
	}
}

// deliverAnswer delivers an answer, unless the client no longer waits for it or the
// connection is cut.
func (w *World) deliverAnswer(r uint32) {
	req := &w.requests[r]
	if req.post != 0 {
		w.mail.clients[req.post-1].handleAnswer(r, req)
		return
	}
	c := &w.clients[req.client]
	n := w.nodes[req.node]
	if req.attempt != c.attempt || !n.up || n.generation != req.process || w.links.clients[c.index][n.id] {
		return
	}
	if n.isPaused() {
		w.queue.push(n.resumeAt, evReply, 0, r)
		return
	}
	w.report.Acked++
	if req.unknown {
		c.handleTimeout(w, c.attempt)
		return
	}
	c.handleAnswer(req)
}

// newLeave returns a leave of the client's epoch. Every third epoch fails, once the rules allow it.
func (c *client) newLeave() *registry.Leave {
	leave := &registry.Leave{NS: ns, ID: c.id, Epoch: c.epoch}
	if c.w.oracle.rules >= core.FailureRules && c.epoch%3 == 0 {
		leave.Failed, leave.Reason = true, "crash of "+c.id
	}
	return leave
}

// handleAnswer decides what the client does after a definite answer.
func (c *client) handleAnswer(req *request) {
	c.w.oracle.checkAnswer(c, req)
	c.attempt++ // so that the time-out is ignored
	switch c.command.(type) {
	case nil:
		c.handleRenewed(req)
	case *registry.Grant, *registry.Contend:
		c.handleRegistered(req)
	case *registry.Patch:
		c.startTimer(0)
	default: // the command has ended the lease
		c.forgetLease()
		c.startTimer(c.w.random.between(0, 3*c.ttl))
	}
}

func (c *client) handleRenewed(req *request) {
	switch req.code {
	case core.OK, core.Duplicate:
		c.acked = c.seq
		c.extendTurn(req.code)
		c.startTimer(c.w.random.about(c.ttl / 3))
	case core.Superseded:
		c.forgetLease()
		c.startTimer(c.w.random.between(c.ttl, 2*c.ttl))
	default:
		c.forgetLease()
		c.startTimer(c.w.random.between(0, c.ttl/2))
	}
}

func (c *client) handleRegistered(req *request) {
	r := &c.w.random
	switch req.code {
	case core.OK, core.Duplicate:
		c.epoch, c.seq, c.acked, c.beats, c.plan = req.granted, 0, 0, 0, 1+r.n(12)
		c.since, c.away = c.w.now, false
		c.extendTurn(req.code)
		if c.previous != 0 && r.p(0.2) { // a late request to end the previous epoch
			leave := &registry.Leave{NS: ns, ID: c.id, Epoch: c.previous}
			c.w.oracle.stopWork(c.previous)
			c.w.sendRequest(c, &request{client: -1, command: leave}, r.between(0, c.ttl))
		}
		c.startTimer(r.about(c.ttl / 3))
	case core.Taken:
		c.key = ""
		c.startTimer(r.between(c.ttl/2, 2*c.ttl))
	default: // the lease that was granted for this key has ended since, or a lock was refused
		c.key = ""
		c.startTimer(r.between(0, c.ttl))
	}
}

// checkAnswer compares a client's answer with the committed state (promises 1 and 2).
func (g *oracle) checkAnswer(c *client, req *request) {
	switch command := c.command.(type) {
	case nil:
		g.checkBeatAnswer(c, req)
	case *registry.Grant:
		g.checkGrantAnswer(c, command, req)
	case *registry.Contend:
		g.checkGrantAnswer(c, &command.Grant, req)
	case *registry.Leave:
		if l := g.leaseOf(command.Epoch); l == nil || l.live {
			g.w.fail("promise 1: %s got an answer to its leave of epoch %d (code %d), but the epoch lives", c.name, command.Epoch, req.code)
		}
	}
}

func (g *oracle) checkBeatAnswer(c *client, req *request) {
	l := g.leaseOf(req.epoch)
	if l == nil {
		g.w.fail("promise 1: %s holds epoch %d, which was never granted", c.name, req.epoch)
		return
	}
	switch req.code {
	case core.OK, core.Duplicate:
		if l.seq < c.seq {
			g.w.fail("promise 1: seq %d of epoch %d was acknowledged, but only %d is committed", c.seq, l.epoch, l.seq)
		}
	case core.Ended, core.Superseded:
		if l.live {
			g.w.fail("promise 2: the answer to %s says that epoch %d has ended (code %d), but it lives", c.name, l.epoch, req.code)
		}
	default: // no other client sends heartbeats of this epoch, and they are in order
		if req.code == core.NotFound && g.mayForget(l.epoch) {
			return
		}
		g.w.fail("promise 2: seq %d of epoch %d was answered with code %d", c.seq, l.epoch, req.code)
	}
}

func (g *oracle) checkGrantAnswer(c *client, command *registry.Grant, req *request) {
	switch req.code {
	case core.OK, core.Duplicate:
		if l := g.leaseOf(req.granted); l == nil || l.client != c.namesake || !c.careless && g.keys[command.Key] != req.granted {
			g.w.fail("promise 2: %s was granted epoch %d for key %q, but epoch %d is committed", c.name, req.granted, command.Key, g.keys[command.Key])
		}
	case core.Superseded, core.Ended:
		if l := g.leaseOf(g.keys[command.Key]); l == nil || l.live {
			g.w.fail("promise 2: the answer to %s says that the lease of its key %q has ended (code %d), but it lives", c.name, command.Key, req.code)
		}
	}
}
