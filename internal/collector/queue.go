package collector

import (
	"time"

	"github.com/rollcall/rollcall/registry"
)

// unit is a part of a batch that is never split: one command, one group of beats, a
// barrier, a follower's frame, or the single beats that have arrived since the last
// batch (see newBeatUnit). The collector's lock guards it while it waits. In flight,
// the flight owns all fields except waiters, callbacks and timer.
type unit struct {
	queue      *queue // nil while the unit is in flight and after it has ended
	prev, next *unit
	id         uint64    // ascending in the order of arrival
	since      time.Time // when its first request arrived; once it was sent, see Collector.overdueSince
	waitEnded  time.Time // see RenewalResult.WaitEnded
	load       load      // its share of Collector.waiting
	place      place     // in the batch

	trusted  bool               // the unit begins with a Renew of NS "" …
	verified registry.Beats     // … whose beats are merged with those of the whole batch
	renews   []registry.Command // the other Renew commands at its beginning
	others   []registry.Command // all other commands, in their order

	// retryable says that the unit may be sent again even if it may have been committed.
	retryable bool
	// waiters is the number of callers of a barrier. Any other unit has one waiter until it is given up,
	// because single beats time out together.
	waiters int

	// A follower's frame passes its outcome to reply.
	reply func([]registry.Result, Commit, error)

	// Renewals pass theirs to callbacks: one for each single beat, or else one for the unit.
	callbacks []func(RenewalResult)
	toNotify  []func(RenewalResult) // has the callbacks once the unit has ended in time
	timer     *unitTimer            // nil without callbacks, or without Config.Timeout

	// The callers of a command or a barrier wait for done. The other fields are set before it is closed.
	done    chan struct{}
	results []registry.Result
	commit  Commit
	err     error
}

// newUnit returns a unit of commands that are sent and answered together, in their
// order. The Renew commands at its beginning may move to the front of the batch.
func newUnit(commands ...registry.Command) *unit {
	u := &unit{waiters: 1, retryable: true}
	if len(commands) > 0 {
		if r, ok := commands[0].(*registry.Renew); ok && r.NS == "" {
			u.trusted, u.verified, commands = true, r.Beats, commands[1:]
		}
	}
	leading := 0
	for leading < len(commands) && isRenew(commands[leading]) {
		leading++
	}
	u.renews, u.others = commands[:leading], commands[leading:]
	u.measure()
	return u
}

// newBeatUnit returns a unit that single beats can join until it is sent.
func newBeatUnit(capacity int) *unit {
	return &unit{
		trusted:   true,
		retryable: true,
		waiters:   1,
		verified:  make(registry.Beats, 0, capacity*registry.BeatSize),
		callbacks: make([]func(RenewalResult), 0, capacity),
	}
}

func isRenew(c registry.Command) bool { _, ok := c.(*registry.Renew); return ok }

// measure computes the load of the unit, and whether it may be retried.
func (u *unit) measure() {
	u.load.beats = u.verified.Len()
	for _, c := range u.renews {
		u.load.beats += c.(*registry.Renew).Beats.Len()
	}
	u.load.parts = len(u.others)
	for _, c := range u.others {
		switch c := c.(type) {
		case *registry.Renew:
			u.load.beats += c.Beats.Len()
		case *registry.RenewNamed:
			u.load.singles += namedSingles
		default:
			u.load.commands++
			u.retryable = false
		}
		if batch, ok := c.(*registry.GrantBatch); ok {
			u.load.batched += len(batch.Grants) - 1
		} else if join, ok := c.(*registry.Join); ok {
			u.load.batched += len(join.Rooms.Grants)
		}
		u.load.bytes += registry.CommandSize(c)
	}
	if u.trusted || u.load.beats > 0 || len(u.renews) > 0 {
		u.load.groups = max(u.load.beats, groupMin)
	}
	if u.load.parts > 0 || !u.isRenewal() {
		u.load.urgent = 1
	}
}

// isRenewal says whether the unit belongs into the queue of renewals.
func (u *unit) isRenewal() bool { return u.trusted || u.load.hasRenewals() }

// addBeat adds a single beat, whose result goes to done.
func (u *unit) addBeat(epoch, seq uint64, done func(RenewalResult)) {
	u.verified = u.verified.Append(epoch, seq)
	u.callbacks = append(u.callbacks, done)
	u.load.beats++
	u.load.singles++
}

// respond gives the outcome to all callers that wait for the unit.
func (u *unit) respond(results []registry.Result, commit Commit, err error) {
	switch {
	case u.reply != nil:
		u.reply(results, commit, err)
	case u.done != nil:
		u.results = results
		u.commit = commit
		u.err = err
		close(u.done)
	default:
		u.respondToRenewals(results, commit, err)
	}
}

// queue is a linked list of units in the order of their arrival. The units contain the
// links, so that any of them can be removed in constant time.
type queue struct {
	front, back *unit
	length      int
}

// insert puts u at its position by id. A new unit goes to the back. A retried one goes
// near the front, so that the search is short.
func (q *queue) insert(u *unit) {
	if q.back == nil || q.back.id < u.id {
		q.linkBetween(q.back, u, nil)
		return
	}
	next := q.front
	for next.id < u.id {
		next = next.next
	}
	q.linkBetween(next.prev, u, next)
}

func (q *queue) linkBetween(prev, u, next *unit) {
	u.queue, u.prev, u.next = q, prev, next
	if prev == nil {
		q.front = u
	} else {
		prev.next = u
	}
	if next == nil {
		q.back = u
	} else {
		next.prev = u
	}
	q.length++
}

func (q *queue) remove(u *unit) {
	if u.prev == nil {
		q.front = u.next
	} else {
		u.prev.next = u.next
	}
	if u.next == nil {
		q.back = u.prev
	} else {
		u.next.prev = u.prev
	}
	u.queue, u.prev, u.next = nil, nil, nil
	q.length--
}

// forEach calls f for every unit, from the front. f may remove the unit that it gets.
func (q *queue) forEach(f func(*unit)) {
	for u := q.front; u != nil; {
		next := u.next
		f(u)
		u = next
	}
}

const (
	// groupMin is the least number of beats as which a group counts, so that
	// Config.MaxGroupBeats also limits many tiny groups.
	groupMin = 16
	// namedSingles is as how many single beats a renewal by name counts, because it
	// takes about as much memory.
	namedSingles = 4
	// A small load has fewer beats and commands than smallCount, and fewer bytes than smallBytes.
	smallCount, smallBytes = 256, 256 << 10
)

// load is the size of one unit, or of all waiting units.
type load struct {
	beats    int // beats of all kinds
	singles  int // single beats, plus namedSingles for each renewal by name
	groups   int // beats in groups and frames, at least groupMin for each
	commands int // commands that are not renewals
	parts    int // these commands and renewals by name
	batched  int // grants in these commands, beyond the first of each
	bytes    int // estimated size of parts
	urgent   int // units that do not linger
	deferred int // commands that wait for others; see Collector.deferUnit
}

func (l *load) add(m load) {
	l.beats += m.beats
	l.singles += m.singles
	l.groups += m.groups
	l.commands += m.commands
	l.parts += m.parts
	l.batched += m.batched
	l.bytes += m.bytes
	l.urgent += m.urgent
	l.deferred += m.deferred
}

func (l *load) sub(m load) {
	l.add(load{-m.beats, -m.singles, -m.groups, -m.commands, -m.parts, -m.batched, -m.bytes, -m.urgent, -m.deferred})
}

// isSmall reports whether the fixed cost of an entry weighs more than a batch with that load.
func (l *load) isSmall() bool { return l.beats+l.parts+l.batched < smallCount && l.bytes < smallBytes }

func (l *load) hasRenewals() bool { return l.groups > 0 || l.singles > 0 }

// shedsCommands says whether renewals take half of their room or more.
func (c *Config) shedsCommands(l load) bool {
	return l.singles >= c.MaxSingles/2 || l.groups >= c.MaxGroupBeats/2
}

// hasRoom says whether a unit with the load m may wait in addition to l. A renewal
// never takes half of the room, so while a renewal is refused everything else is, too.
func (c *Config) hasRoom(l, m load) bool {
	switch {
	case m.groups > 0:
		return l.groups+m.groups <= c.MaxGroupBeats
	case m.singles > 0:
		return l.singles+m.singles <= c.MaxSingles
	default:
		bytesFit := l.bytes == 0 || l.bytes+m.bytes <= c.MaxCommandBytes
		return !c.shedsCommands(l) && l.commands+m.commands <= c.MaxCommands && bytesFit
	}
}
