package loadgen

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// graph says which people follow each other and share rooms. People are numbered from 0.
type graph struct {
	people int
	// Person p follows p+offset, modulo people, so everybody has equally many followers. One offset
	// is 1: a person with an odd number always has a follower with an even one.
	offsets  []int
	isOffset []bool
	rooms    [][]int // the numbers of each person's rooms
}

// newGraph returns a random graph, which is the same for the same sizes.
func newGraph(people, follows, rooms, roomSize int) *graph {
	random := rand.New(rand.NewPCG(1, 1))
	g := &graph{people: people, offsets: []int{1}, isOffset: make([]bool, people), rooms: make([][]int, people)}
	for _, n := range random.Perm(people - 2)[:follows-1] {
		g.offsets = append(g.offsets, n+2)
	}
	for _, offset := range g.offsets {
		g.isOffset[offset] = true
	}
	for round := range rooms {
		for seat, p := range random.Perm(people) {
			g.rooms[p] = append(g.rooms[p], round*people+seat/roomSize)
		}
	}
	return g
}

func (g *graph) follows(follower, owner int) bool {
	return owner < g.people && g.isOffset[(owner-follower+g.people)%g.people]
}

// change is one arrival or departure.
type change struct {
	online   bool
	sent     time.Time // when its request was sent
	revision uint64    // 0 until a follower has heard it
}

// following is one watch of the people whom a person follows. It must deliver every change of these
// people after the revision from: up to the revision last if it is closed, and otherwise all.
type following struct {
	person     int
	from, last uint64
	closed     bool
}

// Hearing says what followers heard of arrivals and departures.
type Hearing struct {
	FollowerEvents int64   `json:"follower_events"`
	Latency        Latency `json:"latency_ms"` // from sending the request until a follower had the event
	Missed         int64   `json:"missed"`
	Duplicates     int64   `json:"duplicates"` // events that were repeated or out of order
	Unexpected     int64   `json:"unexpected"` // events that no request caused, or about people who are not followed
}

// ledger compares what followers hear with what was requested. It works by revisions, so it needs no
// state for each pair of follower and owner, and a follower may come and go during a change.
type ledger struct {
	graph *graph

	mu         sync.Mutex // guards the fields below, and every following
	floor      uint64     // events up to this revision belong to the setup
	changes    [][]change // of each person since the last reset, oldest first
	followings [][]*following
	counts     Hearing
	latency    *driver.Histogram
}

func newLedger(g *graph) *ledger {
	return &ledger{graph: g, changes: make([][]change, g.people), followings: make([][]*following, g.people), latency: driver.NewHistogram()}
}

// ignore makes the ledger ignore all events up to a revision.
func (l *ledger) ignore(revision uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.floor = max(l.floor, revision)
}

// request notes that a person asks to come online or go offline.
func (l *ledger) request(person int, online bool, at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.changes[person] = append(l.changes[person], change{online: online, sent: at})
}

// isPending reports whether no follower has heard a person's latest change yet.
func (l *ledger) isPending(person int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	changes := l.changes[person]
	return len(changes) > 0 && changes[len(changes)-1].revision == 0
}

// open notes that a person's watch has begun with a snapshot at a revision.
func (l *ledger) open(person int, revision uint64) *following {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := &following{person: person, from: revision, last: revision}
	l.followings[person] = append(l.followings[person], f)
	return f
}

func (l *ledger) close(f *following) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f.closed = true
}

// hear notes that a watch delivered a change of an owner.
func (l *ledger) hear(f *following, owner int, online bool, revision uint64, at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if revision <= f.last {
		l.counts.Duplicates++
		return
	}
	f.last = revision
	if revision <= l.floor {
		return
	}
	if l.graph.follows(f.person, owner) {
		for i := range l.changes[owner] {
			if c := &l.changes[owner][i]; c.online == online && (c.revision == revision || c.revision == 0) {
				c.revision = revision
				l.counts.FollowerEvents++
				driver.Record(l.latency, at.Sub(c.sent))
				return
			}
		}
	}
	l.counts.Unexpected++
}

// audit returns the counts since the last reset. Events that are still on their way count as missed.
func (l *ledger) audit() Hearing {
	l.mu.Lock()
	defer l.mu.Unlock()
	h, n := l.counts, l.graph.people
	h.Latency, h.Missed = driver.LatencyOf(l.latency), -h.FollowerEvents
	for owner, changes := range l.changes {
		for _, c := range changes {
			for _, offset := range l.graph.offsets {
				for _, f := range l.followings[(owner-offset+n)%n] {
					if f.expects(c) {
						h.Missed++
					}
				}
			}
		}
	}
	return h
}

func (f *following) expects(c change) bool {
	if f.closed {
		return c.revision > f.from && c.revision <= f.last
	}
	return c.revision > f.from || c.revision == 0
}

// reset forgets the counts, the changes and the closed watches.
func (l *ledger) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts = Hearing{}
	l.latency.Reset()
	clear(l.changes)
	for p, all := range l.followings {
		l.followings[p] = slices.DeleteFunc(all, func(f *following) bool { return f.closed })
	}
}
