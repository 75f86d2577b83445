package sim

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/record"
)

// node is one server: its process, its clocks, its Raft node, and the code around its
// replica.
type node struct {
	w    *World
	id   int
	name string

	up         bool
	generation uint32        // counts the starts of the process; timers of earlier processes are ignored
	resumeAt   time.Duration // the process is paused until then

	tickAt         time.Duration // when its ticker fires next
	rate           int64         // error of its monotonic clock in parts per million
	started        time.Duration // true time at which the monotonic clock was 0
	asleep         time.Duration // how long the machine was suspended since then, so that this clock stood still
	wallSkew       int64         // error of the wall clock in milliseconds
	leastUncounted time.Duration // least true time that the lease clock has not counted
	mostUncounted  time.Duration // most true time that the lease clock has not counted
	stallEnd       time.Duration // when the last long pause ended
	diskUntil      time.Duration // the disk hangs until then
	applySlow      time.Duration // extra delay of each apply, until slowUntil
	slowUntil      time.Duration
	overloadUntil  time.Duration
	lostUntil      time.Duration // until then it reports the loss of another node

	raft
	collector

	replica     *registry.Replica
	leadTerm    uint64 // the term in which this process knows that it leads; 0: none
	serving     moment // when its Serve command took effect
	served      uint64 // the term of that command
	stuck       bool   // proposals were stuck at the last tick
	stuckEnd    time.Duration
	slowCommits []slowCommit  // seen by this process since it was last deposed
	proposalAge time.Duration // of the oldest proposal at the last tick
	lastTick    time.Duration // when the judge last ran
	advanced    expiry.LeaseTime
	nextAging   time.Duration // earliest time for the next entry that only ends messages or blocked slots
	disk        disk
	returns     returns // what the oracle knows of devices that return to this leader
}

// newNode returns a node without data. It reuses the log's memory of the node that had
// its place in the previous seed, if there was one.
func newNode(w *World, id int, before *node) *node {
	n := &node{w: w, id: id, name: "n" + strconv.Itoa(id+1)}
	if before != nil {
		n.log = before.log[:0]
	}
	n.rate = int64(w.random.n(2*ppm+1) - ppm)
	n.setWall(int64(w.random.n(2001) - 1000))
	return n
}

// setWall sets the error of the wall clock in milliseconds.
func (n *node) setWall(skew int64) {
	n.wallSkew = skew
	g := &n.w.oracle
	g.earliest, g.latest = min(g.earliest, skew), max(g.latest, skew)
}

// start starts a process with the data on the node's disk.
func (n *node) start() {
	w := n.w
	n.up, n.resumeAt = true, 0
	n.generation++
	n.started, n.asleep = w.now, 0
	n.leadTerm, n.served, n.stuck, n.stuckEnd, n.stallEnd, n.advanced, n.nextAging = 0, 0, false, 0, 0, 0, 0
	n.slowCommits, n.proposalAge = nil, 0
	n.collector.reset()
	n.replica = registry.NewReplica(n.name)
	w.app.configure(n.replica)
	n.loadImage()
	n.raft.reset(n)
	n.tickAt = w.now + w.random.between(0, expiry.TickEvery)
	n.startElectionTimer()
	n.startTimer(w.random.about(w.p.saveEvery), evSave)
}

// crash ends the process. The data on the disk stay.
func (n *node) crash() {
	n.up, n.tickAt = false, never
	n.leading, n.leader = false, -1
}

func (n *node) isPaused() bool { return n.resumeAt > n.w.now }

func (n *node) startTimer(d time.Duration, k kind) { n.w.queue.push(n.w.now+d, k, n.id, n.generation) }

// monotonic returns the time of the process's monotonic clock.
func (n *node) monotonic() time.Duration {
	d := n.w.now - n.started - n.asleep
	return d + d*time.Duration(n.rate)/1_000_000
}

// pause pauses the process. Its monotonic clock goes on.
func (n *node) pause(d time.Duration) {
	n.resumeAt = n.w.now + d
	n.leastUncounted += max(0, d-expiry.TickCap)
	n.mostUncounted += d + n.w.p.idleTick
	if d >= expiry.StallAfter+2*expiry.TickEvery+n.w.p.idleTick {
		n.stallEnd = n.resumeAt
	}
}

// suspend suspends the machine. Its monotonic clock stands still.
func (n *node) suspend(d time.Duration) {
	n.resumeAt = n.w.now + d
	n.leastUncounted += d
	n.mostUncounted += d
	n.asleep += d
}

func (n *node) moment() moment { return moment{n.w.now, n.leastUncounted, n.mostUncounted} }

func (n *node) handleTimer(k kind) {
	switch k {
	case evHeartbeat:
		n.sendHeartbeat()
	case evElection:
		n.checkElectionTimeout()
	case evApply:
		n.applying = false
		n.applyCommitted()
	case evBatch:
		n.batching = false
		n.proposeBatch()
	case evNotice:
		n.noticeLeadership()
	case evNotify:
		n.notifyFollowers()
	case evSave:
		n.startTimer(n.w.random.about(n.w.p.saveEvery), evSave)
		n.saveImage()
	}
}

// noticeLeadership is called when the process learns from its Raft node whether it
// leads.
func (n *node) noticeLeadership() {
	switch {
	case n.leading && n.leadTerm != n.term:
		if n.leadTerm != 0 {
			n.noticeDeposed()
		}
		n.leadTerm = n.term
		n.w.logf("%s knows that it leads term %d", n.name, n.term)
		n.replica.Expiry().Lead(n.term)
		n.startLeading()
		e := n.w.newEntry(n, &registry.Serve{Term: n.leadTerm, ClusterID: "c", Retention: n.w.drawRetention()})
		if n.w.seed%2 == 1 || n.leadTerm > 2 || n.w.hasOwners() { // so that the rules change both in new clusters and in running ones
			e.content.Commands = append(e.content.Commands, &registry.SetRules{Level: core.LatestRules})
			if n.w.seed%5 == 3 { // only a sole voter needs it, but it must be safe under every fault
				e.content.Commands = append(e.content.Commands, &registry.SkipRevisions{})
			}
		}
		n.propose(e)
	case !n.leading && n.leadTerm != 0:
		n.w.logf("%s knows that it does not lead any more", n.name)
		n.noticeDeposed()
	}
}

func (n *node) noticeDeposed() {
	n.leadTerm = 0
	n.replica.Expiry().Depose()
	n.slowCommits, n.proposalAge = nil, 0
	n.stopLeading()
}

// applyCommitted applies all committed entries to the replica.
func (n *node) applyCommitted() {
	for n.applied < n.commit && n.w.failure == nil {
		e := n.log[n.applied]
		n.applied++
		if e.noop {
			continue
		}
		content := &e.content
		if e.data != nil {
			decoded, err := registry.DecodeEntry(e.data)
			if err != nil {
				n.w.fail("entry %d does not decode: %v", e.index, err)
				return
			}
			content = &decoded
		}
		replayed := e.index <= n.replica.Index()
		out := n.replica.Apply(position(e), content, n.monotonic())
		if replayed {
			n.w.oracle.checkReplayed(n, e, &out)
		} else {
			n.w.oracle.checkApplied(n, e, &out)
		}
		n.answerApplied(e, &out)
		n.wakeContenders(out.Locks)
		n.replica.Reuse(&out)
	}
}

// never is later than the end of every run.
const never = time.Duration(math.MaxInt64)

// tick advances the lease clock and then runs the judge. If the process is paused, the
// tick waits.
func (n *node) tick() {
	if n.isPaused() {
		n.tickAt = n.resumeAt
		return
	}
	n.tickAt = n.w.now + n.w.p.idleTick
	if n.leading || n.leadTerm != 0 {
		n.tickAt = n.w.now + expiry.TickEvery
	}
	mono := n.monotonic()
	n.replica.Expiry().Tick(mono)
	if n.leadTerm != 0 {
		n.expireLeases(mono)
		n.proposeForOverdue(mono)
	}
}

// expireLeases proposes to end the leases that the replica reports as due.
func (n *node) expireLeases(mono time.Duration) {
	lost := n.w.now < n.lostUntil
	if lost {
		n.returns.interrupt(n.moment())
	}
	stuck := n.replica.Expiry().ObserveCommits(mono, expiry.Uncommitted{
		InFlight: n.oldestProposalAge(), Oldest: n.oldestRequestAge(), Refusing: n.isRefusing(),
		Unreachable: n.isUnreachable(), LostFollower: lost,
	})
	n.w.oracle.checkStall(n, stuck)
	if n.stuck { // the judge did not count this time
		n.mostUncounted += n.w.now - n.lastTick
	}
	n.lastTick = n.w.now
	if n.stuck && !stuck {
		n.stuckEnd = n.w.now
	}
	n.stuck = stuck
	overdue := n.replica.Expiry().ListOverdue(mono, 100)
	for i := range overdue {
		s := &overdue[i]
		s.Heard = n.hasWaitingRenewal(s.Epoch, s.Seq)
		if l := n.w.oracle.leaseOf(s.Epoch); l != nil && n.w.oracle.parentIsSilent(n, l) {
			n.w.oracle.noteWaiting(s.Epoch)
		}
	}
	x, holds := n.replica.Decide(mono, 100, overdue)
	for _, h := range holds {
		n.w.oracle.checkDecision(n, &registry.Expire{Term: h.Term, Expirations: h.Expirations})
		n.holds = append(n.holds, h)
	}
	if x != nil {
		n.w.oracle.checkDecision(n, x)
		n.queueExpirations(x)
	} else if len(holds) > 0 {
		n.proposeBatch()
	}
	if n.w.now >= n.w.oracle.nextBound {
		n.w.oracle.checkLivingLeases(n)
	}
}

// disk is a node's durable image: the records by kind and key, and the packed renewals.
// Each save is one transaction.
type disk struct {
	records map[string][]byte
	packed  []byte
	index   uint64
	saves   int
}

// saveImage writes the changed records, and sometimes also the packed renewals.
func (n *node) saveImage() {
	w := n.w
	if n.replica.Index() < n.disk.index || n.applied < n.replica.Index() {
		return // the replica is still replaying the log
	}
	d := &n.disk
	if d.records == nil {
		d.records = make(map[string][]byte)
	}
	var name []byte
	n.replica.Flush(func(k record.Kind, key, value []byte) {
		name = append(append(name[:0], byte(k)), key...)
		if value == nil {
			delete(d.records, string(name))
		} else {
			d.records[string(name)] = value
		}
	})
	d.index = n.replica.Index()
	if d.saves%max(1, int(w.p.packEvery/w.p.saveEvery)) == 0 {
		d.packed = n.replica.Renewals()
	}
	d.saves++
}

// loadImage loads the data on the disk into the replica of a new process.
func (n *node) loadImage() {
	if n.disk.records == nil {
		return
	}
	if err := n.disk.load(n.replica); err != nil {
		n.w.fail("promise 11: %s: %v", n.name, err)
		return
	}
	n.w.oracle.noteLoaded(n)
}

// load loads the image into an empty replica.
func (d *disk) load(r *registry.Replica) error {
	for _, name := range slices.Sorted(maps.Keys(d.records)) {
		if err := r.Load(record.Kind(name[0]), []byte(name[1:]), d.records[name]); err != nil {
			return fmt.Errorf("load the image: %w", err)
		}
	}
	if err := r.LoadRenewals(d.packed); err != nil {
		return fmt.Errorf("load the renewals: %w", err)
	}
	if err := r.Loaded(); err != nil {
		return fmt.Errorf("finish the load: %w", err)
	}
	return nil
}
