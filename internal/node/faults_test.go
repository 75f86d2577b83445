package node

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing/synctest"
	"time"
)

// fault is a kind of failure. It begins and ends while do runs.
type fault struct {
	name string
	do   func(s *faultInjector)
}

const crashOfAll = "crash of all"

var faultKinds = []fault{
	{"crash", func(s *faultInjector) { s.crashNodes(s.target) }},
	{"kill", func(s *faultInjector) { s.killNode(s.target) }},
	{crashOfAll, func(s *faultInjector) { s.crashNodes(s.c.nodeNames()...) }},
	{"isolation", (*faultInjector).isolateNode},
	{"cut", (*faultInjector).cutLink},
	{"one-way cut", (*faultInjector).cutLinkOneWay},
	{"loss", (*faultInjector).losePackets},
	{"reset", (*faultInjector).resetStreams},
	{"slow disk", (*faultInjector).slowDisk},
	{"hung disk", (*faultInjector).hangDisk},
	{"pause", (*faultInjector).pauseNode},
	{"transfer", (*faultInjector).transferLeadership},
	{"empty disk", (*faultInjector).replaceDisk},
}

// faultInjector causes faults in a cluster.
type faultInjector struct {
	c      *cluster
	kinds  []fault // to choose from
	rnd    *rand.Rand
	start  func(name string)
	voters int
	target string // node that the next fault affects; the leader, half of the time
	second string // another node, for faults between two
	pace   int    // factor for how long faults last

	// step continues the operator's action that runs beside the fault; nil if there is none.
	step func() (struct{}, bool)
}

// injectRandom chooses a fault and causes it. It returns the name of the fault, or "" if
// this cluster does not allow the fault.
func (s *faultInjector) injectRandom() string {
	names := s.c.nodeNames()
	i := s.rnd.IntN(len(names))
	s.target, s.second = names[i], names[(i+1+s.rnd.IntN(max(1, len(names)-1)))%len(names)]
	if s.rnd.IntN(2) == 0 {
		s.target = s.c.awaitLeader().name
	}
	kind := s.kinds[s.rnd.IntN(len(s.kinds))]
	if s.target == s.second && len(names) > 1 {
		return ""
	}
	return s.injectIfAllowed(kind.name, kind.do)
}

func (s *faultInjector) injectIfAllowed(name string, do func(*faultInjector)) string {
	switch {
	case s.voters == 1 && (name == "hung disk" || name == "empty disk"):
		return ""
	case name == crashOfAll && s.rnd.IntN(3) > 0:
		return ""
	}
	do(s)
	return name
}

// sleep waits, and lets the operator's action continue meanwhile.
func (s *faultInjector) sleep(d time.Duration) {
	end := time.Now().Add(d)
	for s.step != nil && time.Now().Before(end) {
		if _, more := s.step(); !more {
			s.step = nil
		}
		sleep(min(10*time.Millisecond, time.Until(end)))
	}
	sleep(time.Until(end))
}

// sleepUpTo waits for a random time: how long a fault lasts.
func (s *faultInjector) sleepUpTo(most time.Duration) {
	s.sleep(time.Duration(s.rnd.Int64N(int64(most) * int64(s.pace))))
}

func (s *faultInjector) nodeNamed(name string) *runningNode { return s.c.nodes[name] }

// killNode ends a node without letting it tell the others, but with its files in order,
// and starts it again.
func (s *faultInjector) killNode(name string) {
	s.c.killNode(s.nodeNamed(name))
	s.sleepUpTo(3 * time.Second)
	s.start(name)
}

// crashNodes ends nodes at the same moment, as a power failure does, and starts them
// again. Whatever was not written at that moment is lost.
func (s *faultInjector) crashNodes(names ...string) {
	saved := filepath.Join(s.c.dir, "saved")
	for _, n := range names {
		s.nodeNamed(n).disk.close()
	}
	synctest.Wait() // now no node is writing
	s.copyDirectories(saved, names)
	for _, n := range names {
		r := s.nodeNamed(n)
		s.disconnectNode(r)
		r.stopWithError(errKilled)
		r.disk.open()
	}
	for _, n := range names {
		r := s.nodeNamed(n)
		<-r.done
		delete(s.c.nodes, n)
		s.c.reconnectNode(r)
		s.c.peers.Heal(clientHost, r.host)
		s.replaceDirectory(saved, n)
	}
	s.sleepUpTo(3 * time.Second)
	for _, n := range names {
		s.start(n)
	}
}

// disconnectNode cuts a node off the network and drops what it has sent but not
// delivered. What it does from now on will not be on its disk, so no other node or client
// may learn of it.
func (s *faultInjector) disconnectNode(r *runningNode) {
	s.c.isolateNode(r)
	s.c.peers.Cut(clientHost, r.host)
	s.c.peers.Reset(clientHost, r.host)
	for _, o := range s.c.nodes {
		s.c.peers.Reset(r.host, o.host)
	}
}

// copyDirectories copies the data directories of nodes while nothing is written.
func (s *faultInjector) copyDirectories(to string, names []string) {
	for _, n := range names {
		if r := s.nodeNamed(n); r.disk.shut == nil {
			r.disk.close()
			defer r.disk.open()
		}
	}
	synctest.Wait()
	for _, n := range names {
		if err := os.CopyFS(filepath.Join(to, n), os.DirFS(filepath.Join(s.c.dir, n))); err != nil {
			s.c.t.Fatal(err)
		}
	}
}

// replaceDirectory replaces the data directory of a node by its copy.
func (s *faultInjector) replaceDirectory(from, name string) {
	dir := filepath.Join(s.c.dir, name)
	if err := os.RemoveAll(dir); err != nil {
		s.c.t.Fatal(err)
	}
	if err := os.Rename(filepath.Join(from, name), dir); err != nil {
		s.c.t.Fatal(err)
	}
}

func (s *faultInjector) isolateNode() {
	s.c.isolateNode(s.nodeNamed(s.target))
	s.sleepUpTo(4 * time.Second)
	s.c.reconnectNode(s.nodeNamed(s.target))
}

func (s *faultInjector) cutLink() {
	s.c.cutLink(s.nodeNamed(s.target), s.nodeNamed(s.second))
	s.sleepUpTo(4 * time.Second)
	s.c.healLink(s.nodeNamed(s.target), s.nodeNamed(s.second))
}

func (s *faultInjector) cutLinkOneWay() {
	s.c.cutLinkOneWay(s.nodeNamed(s.target), s.nodeNamed(s.second))
	s.sleepUpTo(4 * time.Second)
	s.c.healLink(s.nodeNamed(s.target), s.nodeNamed(s.second))
}

// losePackets drops every third packet of gossip, and lets streams stall and break, as
// TCP connections do when packets are lost.
func (s *faultInjector) losePackets() {
	lost := rand.New(rand.NewPCG(s.rnd.Uint64(), 0))
	s.c.gossip.Lose(func(string, string) bool { return lost.IntN(3) == 0 })
	defer s.c.gossip.Lose(nil)
	a, b := s.nodeNamed(s.target).host, s.nodeNamed(s.second).host
	for range 3 + s.rnd.IntN(10) {
		s.c.peers.CutOneWay(a, b)
		s.sleepUpTo(400 * time.Millisecond) // one or two retransmissions
		s.c.peers.Heal(a, b)
		s.sleepUpTo(200 * time.Millisecond)
		if s.rnd.IntN(8) == 0 {
			s.c.peers.Reset(a, b)
		}
		a, b = b, a
	}
}

func (s *faultInjector) resetStreams() {
	s.c.peers.Reset(s.nodeNamed(s.target).host, s.nodeNamed(s.second).host)
}

// slowDisk lets each call to a disk take long, but not so long that the node takes the
// disk for hung.
func (s *faultInjector) slowDisk() {
	disk := &s.nodeNamed(s.target).disk
	disk.setDelay(time.Duration(10+s.rnd.IntN(500)) * time.Millisecond)
	s.sleepUpTo(5 * time.Second)
	disk.open()
}

// hangDisk lets a disk hang. After 2 s the node must give up its part in Raft. The disk
// goes on before the node would end itself, which is after 10 s: if Raft is shut down
// while its disk hangs, it never answers some proposals.
func (s *faultInjector) hangDisk() {
	disk := &s.nodeNamed(s.target).disk
	disk.close()
	s.sleep(time.Duration(1000+s.rnd.IntN(8000)) * time.Millisecond)
	disk.open()
}

// pauseNode stops everything of a node that others could notice, as if its process were
// stopped: its network, its disk and the clock of its judge.
func (s *faultInjector) pauseNode() {
	r := s.nodeNamed(s.target)
	s.c.isolateNode(r)
	s.c.peers.Cut(r.host, clientHost)
	r.tick.close()
	r.disk.close()
	s.sleep(time.Duration(s.rnd.IntN(9000)) * time.Millisecond)
	r.disk.open()
	r.tick.open()
	s.c.peers.Heal(r.host, clientHost)
	s.c.reconnectNode(r)
}

func (s *faultInjector) transferLeadership() {
	_, _ = s.c.sendRequest(s.nodeNamed(s.second), "POST", "/v1/cluster/transfer", nil)
}

// replaceDisk restarts a node with an empty disk, and waits until it has joined the
// cluster again by a snapshot.
func (s *faultInjector) replaceDisk() {
	s.c.killNode(s.nodeNamed(s.target))
	s.startWithEmptyDisk()
}

func (s *faultInjector) startWithEmptyDisk() {
	if err := os.RemoveAll(filepath.Join(s.c.dir, s.target)); err != nil {
		s.c.t.Fatal(err)
	}
	s.start(s.target)
	s.c.awaitReady()
}

// faultCounts counts faults by name.
type faultCounts map[string]int

func (t faultCounts) add(o faultCounts) {
	for name, n := range o {
		t[name] += n
	}
}

func (t faultCounts) total() (n int) {
	for _, of := range t {
		n += of
	}
	return n
}

func (t faultCounts) String() (text string) {
	for _, s := range slices.Concat(faultKinds, responseFaults) {
		text += fmt.Sprintf("%s %d, ", s.name, t[s.name])
	}
	return text[:max(0, len(text)-2)]
}
