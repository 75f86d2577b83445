// Package sim runs whole clusters of registries, each from one seed. Three real
// [registry.Replica]s run on a model of Raft's log, with clients of several kinds and with
// faults. All of it happens in virtual time, and the promises of docs/reference/guarantees.md are
// checked at every step.
//
// The state machine, the judge of time, the codec, and the durable image with its reload
// are real. Elections, replication, the collector of renewals, the network, clocks,
// processes and disks are models. There is no goroutine, no clock and no I/O, so the same
// seed always gives the same run.
//
// The checkers know the committed log and the true time (see oracle). They check that:
//
//   - an acknowledged write is committed (promise 1) and took effect once (2);
//   - a lease ends neither early (3) nor late (4), has one holder (5), and is renewed in
//     order (6);
//   - watchers see all events without a gap (7);
//   - a message waits until it is acknowledged, dead or expired, is read in order, and
//     leaves a gap if it was dropped (8);
//   - all replicas have the same state, also after a reload (10);
//   - a lock passes on in order, never has more workers than their limits allow, and does not
//     stay stuck (13);
//   - a revoked token or ticket key never comes back, a quota refuses exactly what exceeds it,
//     and a transaction takes effect as a whole or not at all;
//   - a child ends with its parent, once and in bounded steps, and otherwise only by its own
//     TTL or a command; a close ends no lease that was renewed since;
//   - a device waits while a crowd returns late, and no other lease does;
//   - events and reads say who is online, and when the others were last seen;
//   - a message to an owner waits until one of its devices acknowledges it, and reaches them all;
//   - certificates, and lists of the past, are true.
//
// Commands:
//
//	go test ./registry/sim                               some hundred seeds
//	make planted                                         every planted bug
//	go test ./registry/sim -run TestSeeds -seeds 100000 -v -timeout 1h
//	go test ./registry/sim -run 'TestSeed$' -seed 42 -v  one seed, with its trace
//
// The planted bugs of internal/tools/planted show that the checkers can fail.
package sim

import (
	"fmt"
	"time"

	"github.com/rollcall/rollcall/registry"
)

// Options say how a seed is run.
type Options struct {
	Trace bool // keep the last steps, to print them after a failure

	// EndRecords limits the end records of the replicas; with 0 they keep all. It must be below 64,
	// so that one end of a device outweighs all deaths.
	EndRecords uint32
}

// Report counts what happened in a run.
type Report struct {
	Leaders, Pauses, Suspends, Crashes, Partitions, Stalls int // faults, and elections that were won
	Grants, Renewals, Duplicates, Expirations, Leaves      int // committed
	Entries, Lost                                          int // committed; proposed but lost
	Acked                                                  int // answers that clients got
	Bounded                                                int // how often the latest end of a silent lease was checked
	Watched, Compacted                                     int // events that watchers read; how often a watcher had to start again
	Messages, Expired, Forgotten                           int // messages committed; messages expired; mailboxes forgotten
	Mail                                                   int // answers that mail clients got
	Turns, Blocked                                         int // how often a contender started to work; slots of locks that were blocked
	Revoked, OverQuota, Txns, Restores                     int // tokens and keys revoked; grants that a quota refused; transactions that took effect; backups restored
	Orphans, HeldChildren, Interrupted                     int // children that ended, or were held, with their parent; leaders killed during a cascade
	Adopted                                                int // children that were registered again before the cascade reached them
	Closed, Reloaded, Offline                              int // closes that ended a lease, or came after its next renewal; owners that went offline
	Copies, Waited                                         int // of messages to owners and rooms: made at once, and for a later device
	DroppedEnds                                            int // end records that gave way
	Rescued                                                int // devices that returned in a crowd after their TTL had passed
}

// Add adds the counts of another report.
func (r *Report) Add(o Report) {
	r.Leaders += o.Leaders
	r.Pauses += o.Pauses
	r.Suspends += o.Suspends
	r.Crashes += o.Crashes
	r.Partitions += o.Partitions
	r.Stalls += o.Stalls
	r.Grants += o.Grants
	r.Renewals += o.Renewals
	r.Duplicates += o.Duplicates
	r.Expirations += o.Expirations
	r.Leaves += o.Leaves
	r.Entries += o.Entries
	r.Lost += o.Lost
	r.Acked += o.Acked
	r.DroppedEnds += o.DroppedEnds
	r.Bounded += o.Bounded
	r.Watched += o.Watched
	r.Compacted += o.Compacted
	r.Messages += o.Messages
	r.Expired += o.Expired
	r.Forgotten += o.Forgotten
	r.Mail += o.Mail
	r.Turns += o.Turns
	r.Blocked += o.Blocked
	r.Revoked += o.Revoked
	r.OverQuota += o.OverQuota
	r.Txns += o.Txns
	r.Restores += o.Restores
	r.Orphans += o.Orphans
	r.HeldChildren += o.HeldChildren
	r.Interrupted += o.Interrupted
	r.Adopted += o.Adopted
	r.Closed += o.Closed
	r.Reloaded += o.Reloaded
	r.Offline += o.Offline
	r.Copies += o.Copies
	r.Waited += o.Waited
	r.Rescued += o.Rescued
}

// Failure is a broken promise.
type Failure struct {
	Seed    uint64
	At      time.Duration // virtual time
	Promise string        // which promise was broken, and how
	Trace   []string      // the last steps before it
}

// Error implements error.
func (f *Failure) Error() string {
	return fmt.Sprintf("seed %d at %v: %s", f.Seed, f.At, f.Promise)
}

// World runs seeds, one after the other. It reuses its memory. It is not safe for
// concurrent use.
type World struct {
	seed    uint64
	now     time.Duration
	random  random
	p       params
	options Options
	queue   queue
	nodes   [replicas]*node
	ticking *node // the node whose ticker fires next
	clients [leases]client
	oracle  oracle

	mail        mailClients
	admin       admin
	app         app
	crowd       crowd
	watchers    [watchers]watcher
	watchRandom random // draws what watchers do and how many events are kept; being separate, it does not change the rest of a seed
	links       links
	report      Report
	failure     *Failure
	trace       trace

	requests []request
	messages []raftMessage
	freeMsgs []uint32
	entries  []*entry // pool of entries, of which the first used are in use
	used     int
}

// NewWorld returns a world that has run no seed yet.
func NewWorld() *World { return &World{} }

// Run runs one seed. It returns what happened, and the first broken promise or nil.
func (w *World) Run(seed uint64, o Options) (Report, *Failure) {
	w.reset(seed, o)
	w.startAll()
	for w.failure == nil && w.now < Duration {
		w.step()
	}
	if w.failure == nil {
		w.checkFinalState()
	}
	return w.report, w.failure
}

// step runs the next event. Ticks are kept apart from the other events, because they
// are too many for the queue.
func (w *World) step() {
	next, list := w.queue.next()
	if at := w.ticking.tickAt; at <= next.at {
		w.now, w.queue.now = at, at
		w.ticking.tick()
		w.findNextTick()
		return
	}
	e := *next
	w.queue.removeNext(list)
	w.now, w.queue.now = e.at, e.at
	w.handleEvent(e)
}

// findNextTick finds the node whose ticker fires next. It must be called whenever a
// ticker was set.
func (w *World) findNextTick() {
	w.ticking = w.nodes[0]
	for _, n := range w.nodes[1:] {
		if n.tickAt < w.ticking.tickAt {
			w.ticking = n
		}
	}
}

func (w *World) reset(seed uint64, o Options) {
	w.seed, w.options, w.now = seed, o, 0
	w.random = random(seed*0x9e3779b97f4a7c15 + 1)
	w.watchRandom = random(seed*0xbf58476d1ce4e5b9 + 1)
	w.queue.reset()
	w.report, w.failure = Report{}, nil
	w.requests, w.messages, w.freeMsgs, w.used = w.requests[:0], w.messages[:0], w.freeMsgs[:0], 0
	w.links = links{}
	w.trace.reset(o.Trace)
	w.p = drawParams(&w.random)
	w.oracle.reset(w)
}

// startAll starts the nodes, the clients and the faults.
func (w *World) startAll() {
	w.app.plan(w)
	w.crowd.plan(w)
	w.startMail()
	for i := range w.nodes {
		w.nodes[i] = newNode(w, i, w.nodes[i])
		w.nodes[i].start()
	}
	w.findNextTick()
	for i := range w.clients {
		w.clients[i].start(w, i)
	}
	for i := range w.watchers {
		w.watchers[i].start(w, i)
	}
	w.admin.start(w)
	w.queue.push(w.random.between(time.Second, 2*w.p.faultEvery), evFault, 0, 0)
	w.queue.push(w.p.checkEvery, evCheck, 0, 0)
}

// handleEvent runs an event. If the event's process is paused, the event waits until
// the process goes on.
func (w *World) handleEvent(e event) {
	if e.kind <= evForward {
		n := w.nodes[e.to]
		if !n.up {
			w.dropMessage(e)
			return
		}
		if n.isPaused() {
			w.queue.push(n.resumeAt, e.kind, int(e.to), e.arg)
			return
		}
		w.handleProcessEvent(n, e)
		return
	}
	switch e.kind {
	case evReply:
		w.deliverAnswer(e.arg)
	case evClient:
		w.clients[e.to].handleTimer(w, e.arg)
	case evTimeout:
		w.clients[e.to].handleTimeout(w, e.arg)
	case evWatch:
		w.watchers[e.to].handleTimer()
	case evPost, evPostTimeout:
		w.handleMailTimer(e)
	case evApp:
		w.app.handleTimer()
	case evInterrupt:
		w.app.interrupt()
	case evAdmin:
		w.admin.handleTimer()
	default:
		w.handleFaultEvent(e)
	}
}

// handleProcessEvent runs an event of a process that is not paused.
func (w *World) handleProcessEvent(n *node, e event) {
	switch e.kind {
	case evAppend:
		n.handleAppend(e.arg)
	case evAck:
		n.handleAck(e.arg)
	case evArrive:
		n.takeRequest(e.arg)
	case evForward:
		n.takeForwarded(e.arg)
	default:
		if e.arg == n.generation {
			n.handleTimer(e.kind)
		}
	}
}

// dropMessage frees a message that will not arrive.
func (w *World) dropMessage(e event) {
	if e.kind == evAppend || e.kind == evAck {
		w.freeMsgs = append(w.freeMsgs, e.arg)
	}
}

// fail records the first broken promise, which ends the run.
func (w *World) fail(format string, args ...any) {
	if w.failure == nil {
		w.failure = &Failure{Seed: w.seed, At: w.now, Promise: fmt.Sprintf(format, args...), Trace: w.trace.lines()}
	}
}

// wallClock returns the true time of day in Unix milliseconds. The wall clock of every
// node differs from it.
func (w *World) wallClock() int64 { return 1_790_000_000_000 + int64(w.now/time.Millisecond) }

func position(e *entry) registry.Position { return registry.Position{Index: e.index, Term: e.term} }

var checkCommand = &registry.Check{}

// checkFinalState checks the state after the calm at the end: one leader serves, and
// every replica has caught up.
func (w *World) checkFinalState() {
	if s := w.findLeader(); s == nil || s.served != s.term {
		w.fail("no node serves after %v without faults", calm)
		return
	}
	for _, n := range w.nodes {
		if !n.up || n.commit+100 < uint64(len(w.oracle.log)) || n.applied+100 < n.commit {
			w.fail("%s did not catch up: committed %d, applied %d of %d", n.name, n.commit, n.applied, len(w.oracle.log))
		}
	}
	if last := w.oracle.log[len(w.oracle.log)-1]; w.now-last.committed > 10*time.Second {
		w.fail("nothing was committed for %v", w.now-last.committed)
	}
	for i := range w.watchers {
		w.watchers[i].catchUp(w.findLeader())
	}
	w.admin.checkRestore(w.findLeader())
}

// traceLength is how many steps a trace keeps.
const traceLength = 60

// trace keeps the last steps if it is on. A seed that failed is run again with a trace.
type trace struct {
	on    bool
	steps []string
}

func (t *trace) reset(on bool) { t.on, t.steps = on, nil }

func (t *trace) lines() []string { return t.steps }

// logf adds a step to the trace. If the arguments are expensive, the caller first
// checks w.trace.on.
func (w *World) logf(format string, args ...any) {
	if !w.trace.on {
		return
	}
	line := fmt.Sprintf("%11.6fs  ", float64(w.now)/float64(time.Second)) + fmt.Sprintf(format, args...)
	if len(w.trace.steps) >= traceLength {
		w.trace.steps = append(w.trace.steps[:0], w.trace.steps[1:]...)
	}
	w.trace.steps = append(w.trace.steps, line)
}

// Duration is the virtual time that one seed takes. Its last part, calm, has no faults,
// so every silent lease must have ended at the end.
const (
	Duration = 120 * time.Second
	calm     = 20 * time.Second
)

const (
	replicas = 3
	leases   = 20          // clients that renew a lease
	ids      = leases + 16 // their ids, and spare ones for leases without a client
)

// The shortest and longest TTL of a lease.
const (
	ttlMin = 500 * time.Millisecond
	ttlMax = 10 * time.Second
)

// ppm is by how many parts per million a node's clock may run fast or slow.
const ppm = 500

// params are drawn at the start of a seed. Seeds that differ from each other find more
// bugs than seeds that all do a little of everything.
type params struct {
	netMin, netMax       time.Duration // network delay between two nodes
	edgeMax              time.Duration // highest network delay between a client and a node
	loss, duplicates     float64       // share of clients' requests that are lost, and that arrive a second time later
	batchWait            time.Duration // how long a batch waits for more requests
	noticeWithin         time.Duration // until a process notices that it has become leader or lost the leadership
	applyWithin          time.Duration // longest time from the commit of an entry until it is applied
	election             time.Duration // how long a follower waits for a silent leader
	idleTick             time.Duration // time between two ticks of a node that does not lead
	saveEvery, packEvery time.Duration // time between two saves of the durable image, and of packed renewals
	faults               []fault       // the kinds of faults in this run
	faultEvery           time.Duration // mean time between faults
	encoded              bool          // entries are encoded and decoded
	checkEvery           time.Duration // time between two Check commands
}

func drawParams(r *random) params {
	p := params{
		netMin: r.between(50*time.Microsecond, time.Millisecond), edgeMax: r.between(time.Millisecond, 20*time.Millisecond),
		batchWait: time.Duration(r.n(21)) * time.Millisecond, noticeWithin: r.between(100*time.Microsecond, 60*time.Millisecond),
		election: defaultElection, idleTick: 100 * time.Millisecond, encoded: r.p(0.2),
		saveEvery: r.between(2*time.Second, 30*time.Second), packEvery: r.between(5*time.Second, 60*time.Second),
		faultEvery: r.between(2*time.Second, 15*time.Second), checkEvery: r.between(2*time.Second, 10*time.Second),
	}
	if r.p(0.25) {
		p.election = r.between(250*time.Millisecond, 1800*time.Millisecond)
	}
	if r.p(0.2) {
		p.noticeWithin *= 8
	}
	p.netMax = p.netMin + r.between(100*time.Microsecond, 8*time.Millisecond)
	if r.p(0.3) {
		p.idleTick = 20 * time.Millisecond
	}
	if r.p(0.5) {
		p.applyWithin = r.between(0, 30*time.Millisecond)
	}
	if r.p(0.4) {
		p.loss = float64(r.n(100)) / 1000
	}
	if r.p(0.6) {
		p.duplicates = float64(r.n(100)) / 1000
	}
	for f := range faultKinds {
		if r.p(0.6) {
			p.faults = append(p.faults, f)
		}
	}
	return p
}

// drawTTL draws whole seconds more often than fractions, because users do so, too.
func drawTTL(r *random) time.Duration {
	ttl := r.between(2*time.Second, ttlMax)
	if r.p(0.1) {
		ttl = r.between(ttlMin, 2*time.Second)
	}
	return ttl.Truncate(time.Millisecond)
}
