package sim

import (
	"cmp"
	"time"
)

// fault is a kind of fault.
type fault uint8

const (
	faultPause fault = iota
	faultSuspend
	faultCrash
	faultIsolate
	faultOneWay
	faultOutage // some clients lose their network
	faultDisk
	faultClock
	faultTransfer
	faultFlip // leadership changes and comes back at once
	faultSlowApply
	faultCrashAll
	faultSlowCommits // every node applies entries up to 1.5 s late, and the leader stays
	faultOverload    // a leader refuses renewals in bursts
	faultClosedPort  // a node's peer port takes no connections
	faultKinds
)

// handleFaultEvent runs an event of a fault, or a Check.
func (w *World) handleFaultEvent(e event) {
	switch e.kind {
	case evFault:
		w.injectRandomFault()
	case evStart:
		if n := w.nodes[e.to]; !n.up {
			w.logf("%s starts", n.name)
			n.start()
			w.findNextTick()
		}
	case evDisk:
		w.nodes[e.to].releaseHeld()
	case evHeal:
		w.logf("the network is whole")
		w.links = links{}
	case evFlip:
		w.returnLeadership(int(e.to), e.arg)
	case evCheck:
		w.proposeCheck()
	}
}

// injectRandomFault injects a random fault and sets the time of the next one.
func (w *World) injectRandomFault() {
	end := Duration - calm
	if len(w.p.faults) == 0 || w.now >= end {
		return
	}
	w.queue.push(w.now+w.random.between(0, 2*w.p.faultEvery), evFault, 0, 0)
	n := w.pickNode()
	if n == nil {
		return
	}
	d := min(w.pickDuration(), end-w.now)
	f := w.p.faults[w.random.n(len(w.p.faults))]
	if f == faultFlip {
		d = min(8*time.Second, calm/2)
	}
	w.oracle.noteFault(w.now + d)
	w.injectFault(f, n, d)
}

// pickDuration prefers durations near the time limits of the judge.
func (w *World) pickDuration() time.Duration {
	switch w.random.n(3) {
	case 0:
		return w.random.between(20*time.Millisecond, 600*time.Millisecond)
	case 1:
		return w.random.between(300*time.Millisecond, 3*time.Second)
	}
	return w.random.between(time.Second, 9*time.Second)
}

// pickNode returns the node for a fault, which is usually the leader. It returns nil if
// the node does not run.
func (w *World) pickNode() *node {
	n := w.nodes[w.random.n(replicas)]
	if l := w.findLeader(); l != nil && w.random.p(0.6) {
		n = l
	}
	if !n.up || n.isPaused() {
		return nil
	}
	return n
}

func (w *World) findLeader() *node {
	var l *node
	for _, n := range w.nodes {
		if n.up && n.leading && (l == nil || n.term > l.term) {
			l = n
		}
	}
	return l
}

func (w *World) injectFault(f fault, n *node, d time.Duration) {
	w.logf("fault %d: %s for %v", f, n.name, d)
	switch f {
	case faultPause:
		w.report.Pauses++
		n.pause(d)
	case faultSuspend:
		w.report.Suspends++
		n.suspend(d)
	case faultCrash:
		w.crash(n, d)
	case faultCrashAll:
		for _, n := range w.nodes {
			if n.up {
				w.crash(n, w.random.between(0, d))
			}
		}
	case faultIsolate, faultOneWay, faultOutage:
		w.report.Partitions++
		w.cutNetwork(f, n)
		w.queue.push(w.now+d, evHeal, 0, 0)
	case faultClosedPort:
		w.report.Partitions++
		w.links.closed[n.id] = cmp.Or(w.links.closed[n.id], w.now)
		w.queue.push(w.now+d, evHeal, 0, 0)
	case faultDisk:
		w.report.Stalls++
		n.diskUntil = max(n.diskUntil, w.now+d)
		w.queue.push(n.diskUntil, evDisk, n.id, 0)
	case faultClock:
		n.setWall(n.wallSkew + int64(w.random.n(240_001)-120_000))
	case faultTransfer:
		w.transferLeadership(n)
	case faultFlip:
		w.flipLeadership(n, 3)
	case faultSlowApply:
		n.applySlow, n.slowUntil = w.random.between(0, 500*time.Millisecond), w.now+d
		w.oracle.noteFault(n.slowUntil + n.applySlow)
	case faultOverload:
		n.overloadUntil = w.now + d
	case faultSlowCommits:
		lag := w.random.between(300*time.Millisecond, 1500*time.Millisecond)
		for _, n := range w.nodes {
			n.applySlow, n.slowUntil = lag, w.now+d
		}
		w.oracle.noteFault(w.now + d + lag)
	}
}

// crash kills a process and starts it again after d.
func (w *World) crash(n *node, d time.Duration) {
	w.report.Crashes++
	w.logf("%s crashes", n.name)
	n.crash()
	for _, follower := range w.nodes {
		follower.noticeCrash(n)
		follower.lostUntil = w.now + time.Second
	}
	w.crowd.queueUp(d)
	w.findNextTick()
	w.queue.push(w.now+d, evStart, n.id, 0)
}

// cutNetwork cuts connections until evHeal.
func (w *World) cutNetwork(f fault, n *node) {
	for i := range w.nodes {
		if i == n.id || f == faultOutage {
			continue
		}
		both := f == faultIsolate
		w.links.nodes[i][n.id] = both || w.random.p(0.5)
		w.links.nodes[n.id][i] = both || !w.links.nodes[i][n.id]
	}
	for c := range w.clients {
		alone := w.random.p(0.4) // the client is on the side of n
		for i := range w.nodes {
			switch f {
			case faultIsolate:
				w.links.clients[c][i] = alone != (i == n.id)
			case faultOutage:
				w.links.clients[c][i] = alone
			}
		}
	}
}

// transferLeadership makes another node the leader, if one of them has the complete
// log.
func (w *World) transferLeadership(from *node) bool {
	for i := range w.nodes {
		n := w.nodes[(from.id+1+i)%replicas]
		if n != from && n.up && !n.isPaused() && !n.leading {
			before := n.term
			n.campaign(true)
			if n.leading && n.term > before {
				return true
			}
		}
	}
	return false
}

// flipLeadership takes the leadership from a node and gives it back before the process
// has noticed. It repeats this the given number of times.
func (w *World) flipLeadership(n *node, times int) {
	if n.leading && w.transferLeadership(n) {
		w.queue.push(w.now+w.random.between(0, w.p.noticeWithin), evFlip, n.id, uint32(times))
	}
}

func (w *World) returnLeadership(id int, times uint32) {
	n := w.nodes[id]
	if !n.up || n.isPaused() {
		return
	}
	switch {
	case n.leading:
		w.flipLeadership(n, int(times))
	case times > 0:
		n.campaign(true)
		w.queue.push(w.now+w.random.between(0, 2*time.Second), evFlip, n.id, times-1)
	}
}

// proposeCheck lets the leader propose a comparison of the replicas' digests.
func (w *World) proposeCheck() {
	w.queue.push(w.now+w.p.checkEvery, evCheck, 0, 0)
	if n := w.findLeader(); n != nil && n.leadTerm != 0 && !n.isPaused() {
		n.propose(w.newEntry(n, checkCommand))
	}
}
