// Package collector gathers heartbeats and commands into batches, one Raft entry for
// each, and gives each caller the result of its own part.
//
// With one Raft entry for each heartbeat, the disk would limit the throughput; with
// batches HTTP does. So everything that a node proposes waits here while earlier
// batches are on their way, and then leaves together. There is no ticker: a batch
// leaves as soon as the sink can take another one, unless it is small and more requests
// are likely to join it (see Collector.departure).
//
// [Collector.Renew] takes all renewals: single beats and groups. It does not block, and passes
// the result to a callback, so a heartbeat needs no goroutine. [Collector.Propose] takes any
// other command, and blocks until it is committed.
//
// There are two queues: renewals, and other commands. A batch has renewals first, then
// commands in the order of their arrival, then the expiry loop's expirations, which never
// overtake requests that arrived before them. Both queues are bounded, and further
// requests are refused, commands before renewals: while renewals take half of their
// room or more, here or in the frames of followers, nothing else is accepted.
//
// Batches go to a [Sink]: this node's own log while it leads, a stream to the leader
// while it follows. When the sink changes, renewals are sent again, which their
// sequence numbers make safe. Commands are not, unless the old sink guarantees that
// they were never proposed. A renewal that times out in the queue of a slow sink is still
// sent to that sink, but to no other.
//
// The package does not know Raft, connections or the meaning of commands, and decides
// nothing about leases.
package collector

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/memory"
	"github.com/rollcall/rollcall/registry"
)

var (
	// ErrNoLeader is returned when no leader has confirmed the request. It may have been
	// committed, unless the error is ErrNotSent, too. The caller may try again.
	ErrNoLeader = errors.New("no leader")

	// ErrNotSent is the ErrNoLeader for requests that were certainly not proposed, and
	// never will be.
	ErrNotSent = fmt.Errorf("%w: not sent", ErrNoLeader)

	// ErrOverloaded is returned when a request is refused because too many are waiting
	// already.
	ErrOverloaded = errors.New("overloaded")

	// ErrTooLarge is returned for a group with more beats than Config.MaxGroup, or with
	// a length that is not a multiple of registry.BeatSize.
	ErrTooLarge = errors.New("the batch of heartbeats is too large or incomplete")

	errStopped = fmt.Errorf("%w: this node is stopping", ErrNotSent)
	errTimeout = fmt.Errorf("%w: the request has waited too long", ErrNoLeader)
)

// Commit is the position of a batch in the log.
type Commit struct {
	Index    uint64 // Raft index of the entry
	Revision uint64 // revision of the registry after the entry
}

// Batch is the content of one log entry: renewals first, expirations last. A batch without
// commands is a barrier. It needs an entry of its own as well.
type Batch struct {
	Commands []registry.Command
	// Routine says that the batch is part of a quick succession with nothing but heartbeats.
	Routine bool
	// Background says that the batch has only beats that can wait for another Handover.
	Background bool
	// Retryable says that the batch is sent again even after an indeterminate failure.
	Retryable bool
}

// Sink receives the batches.
type Sink interface {
	// Send takes over a batch. It must not block. It calls done exactly once, from any
	// goroutine and possibly before it returns. done gets one result for each command,
	// or an error: ErrNotSent if the batch was not proposed and never will be, another
	// ErrNoLeader if that is not known, or any other error, which the callers get
	// unchanged. After done the sink must not use b any more.
	Send(b *Batch, done func([]registry.Result, Commit, error))
}

// Config holds the limits of a collector. A zero value stands for the default that is
// named at the field.
type Config struct {
	// MaxInFlight is how many batches may be on their way to one sink. Default 2: with 1
	// the throughput of large batches is 10 % to 20 % lower, and 4 only add latency. On the leader
	// a small batch waits for the one in flight until that has taken half of MaxLinger.
	MaxInFlight int
	// MaxSmallFrames replaces MaxInFlight on a follower while its batches in flight are small.
	// Default 4: with 2, the first two requests after a commit make all others miss the next entry.
	MaxSmallFrames int

	// MaxBatchBeats is how many beats one batch has, 16 bytes each. Default 8,000 (128
	// kB). With a higher value each entry, and the delay of everything behind it, gets
	// longer. A single larger group is sent alone.
	MaxBatchBeats int
	// MaxBatchCommands is how many other commands one batch has, and how many renewals
	// by name. Default 1,024.
	MaxBatchCommands int
	// MaxBatchExpirations is how many expirations one batch has. Default 200, which keep a
	// replica with a million leases busy for 3 ms. A single command with more is sent
	// alone. A batch may have as many urgent expirations in addition.
	MaxBatchExpirations int
	// MaxBatchBytes is the estimated size of the other commands and renewals by name in
	// one batch. Default 1 MiB. A single larger command is sent alone.
	MaxBatchBytes int

	// MaxGroup is how many beats one Renewal may have. Default 10,000.
	MaxGroup int

	// MaxSingles is how many single beats may wait. Default 65,536, which take 1 MiB and
	// have as many callbacks. With a higher value beats wait longer under overload: about
	// 0.3 s for each 64k on two cores.
	MaxSingles int
	// MaxGroupBeats is how many beats of groups may wait; a group counts as 16 beats at
	// least. Default 1,000,000, which take 16 MB and about a second of work.
	MaxGroupBeats int
	// MaxCommands is how many other commands may wait. Default 4,096. These commands,
	// and barriers, are also refused while renewals take half of their room, so that
	// renewals are refused last. See [Collector.ShedsCommands].
	MaxCommands int
	// MaxCommandBytes is the estimated size of the other commands that may wait. Default
	// 16 MiB. A single larger command waits alone.
	MaxCommandBytes int
	// MaxExpirations is how many expirations may wait. Default 8,192. The expiry loop finds leases
	// again whose expirations were refused.
	MaxExpirations int
	// Memory scales the default of MaxGroupBeats. Default: no limit.
	Memory memory.Limit

	// MaxLinger scales the longest waits of a small batch for more requests; see
	// Collector.departure. Default 20 ms.
	MaxLinger time.Duration

	// MayLinger reports whether a command may wait for the next batch instead of getting its
	// own. It waits for a quarter of MaxLinger at most. Default: no command may.
	MayLinger func(registry.Command) bool
	// MayDefer reports whether a command of this node is one of a crowd, and may wait for the rest of it
	// for up to deferStep. Any other batch takes it along. Default: no command may.
	MayDefer func(registry.Command) bool
	// Refusal returns an error while the sink is known to commit nothing. New requests get it at once,
	// so that their retries do not fill the queues. It must be cheap. Default: no refusal.
	Refusal func() error
	// Timeout is how long any request waits at most, whatever its context permits; 0
	// means without limit. It costs less than a context with a deadline.
	Timeout time.Duration
}

func (c *Config) withDefaults() {
	c.MaxInFlight = cmp.Or(c.MaxInFlight, 2)
	c.MaxSmallFrames = cmp.Or(c.MaxSmallFrames, 4)
	c.MaxBatchBeats = cmp.Or(c.MaxBatchBeats, 8000)
	c.MaxBatchCommands = cmp.Or(c.MaxBatchCommands, 1024)
	c.MaxBatchExpirations = cmp.Or(c.MaxBatchExpirations, 200)
	c.MaxBatchBytes = cmp.Or(c.MaxBatchBytes, 1<<20)
	c.MaxGroup = cmp.Or(c.MaxGroup, 10_000)
	c.MaxSingles = cmp.Or(c.MaxSingles, 1<<16)
	c.MaxGroupBeats = cmp.Or(c.MaxGroupBeats, c.Memory.Renewals(1_000_000))
	c.MaxCommands = cmp.Or(c.MaxCommands, 4096)
	c.MaxCommandBytes = cmp.Or(c.MaxCommandBytes, 16<<20)
	c.MaxExpirations = cmp.Or(c.MaxExpirations, 8192)
	c.MaxLinger = cmp.Or(c.MaxLinger, 20*time.Millisecond)
	if c.Refusal == nil {
		c.Refusal = func() error { return nil }
	}
}

// Collector holds the requests that wait to be proposed, and the batches that were sent
// and not answered yet. It is safe for concurrent use.
type Collector struct {
	cfg  Config
	wake chan struct{} // capacity 1: there may be something to send

	// The timers for Config.Timeout are reused.
	timers     sync.Pool // of *time.Timer, for callers that block
	unitTimers sync.Pool // of *unitTimer, for renewals

	mu          sync.Mutex // guards the fields below and the waiting units
	attached    *attachment
	closed      bool
	waking      bool      // wake has a signal that Run has not received yet
	wakesAt     time.Time // when the timer of Run fires; zero if it is not set
	lastID      uint64
	waiting     load
	renewals    queue
	commands    queue
	beatUnit    *unit // the unit that single beats join; if nil, the next beat creates one
	barrier     *unit // the unit that barriers join
	expirations expirations
	flights     []*flight
	beatsDue    time.Time // until when all queued beats can wait, or could; zero if the first could not
	deferredDue time.Time // until when all deferred commands can wait
	usualBeats  int       // number of beats in the last beatUnit, for the capacity of the next one
}

// attachment is the state of one sink.
type attachment struct {
	sink         Sink
	leading      bool
	inFlight     int
	lastSent     time.Time
	lastTook     time.Duration // to commit a batch
	beatsOnly    int           // batches in a row that had only beats, and followed each other closely
	returning    returning
	carried      load      // sum of the batches in flight
	sentRenewals bool      // the last batch had renewals; on a follower the next one has other commands
	failures     int       // in a row
	pausedUntil  time.Time // until then nothing is sent

	commits     bool      // see Evidence.Commits
	lapsed      bool      // something has failed since the last call of Evidence
	lastOutcome time.Time // at first, when the sink was attached
}

// New returns a collector without a sink. It sends nothing before Run.
func New(cfg Config) *Collector {
	cfg.withDefaults()
	c := &Collector{cfg: cfg, wake: make(chan struct{}, 1), attached: &attachment{}}
	c.timers.New = func() any { return time.NewTimer(time.Hour) }
	return c
}

// Run sends batches until ctx ends. Then waiting requests get ErrNotSent, and new ones
// are refused. Batches that were sent are answered when their sink calls done.
func (c *Collector) Run(ctx context.Context) {
	defer c.refuseAll()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wake:
		case <-timer.C:
		}
		timer.Stop()
		if wait := c.sendBatches(); wait > 0 {
			timer.Reset(wait)
		}
	}
}

// Attach sets the sink for all further batches; with nil they wait. The previous sink
// still answers the batches that it has. leading says that s is this node's own log.
// Only then are expirations and the frames of followers accepted, and both are dropped when
// the sink changes.
func (c *Collector) Attach(s Sink, leading bool) {
	c.mu.Lock()
	c.attached = &attachment{sink: s, leading: leading && s != nil, commits: s != nil, lastOutcome: time.Now()}
	c.expirations = expirations{}
	var frames []*unit
	for _, q := range []*queue{&c.renewals, &c.commands} {
		q.forEach(func(u *unit) {
			switch {
			case u.reply != nil:
				c.removeUnit(u)
				frames = append(frames, u)
			case u.waiters == 0:
				c.removeUnit(u)
			}
		})
	}
	c.wakeRun()
	c.mu.Unlock()
	refuseUnits(frames, ErrNotSent)
}

// refuseAll ends the collector: waiting requests get ErrNotSent, and further ones are
// refused.
func (c *Collector) refuseAll() {
	c.mu.Lock()
	c.closed, c.expirations = true, expirations{}
	var all []*unit
	for _, q := range []*queue{&c.renewals, &c.commands} {
		q.forEach(func(u *unit) {
			c.removeUnit(u)
			u.toNotify = c.takeCallbacks(u)
			all = append(all, u)
		})
	}
	c.mu.Unlock()
	refuseUnits(all, errStopped)
}

func refuseUnits(units []*unit, err error) {
	for _, u := range units {
		u.respond(nil, Commit{}, err)
	}
}

// enqueueUnit adds a new unit to its queue, or refuses it if there is no room. Its beats
// can wait until due. The caller holds the lock.
func (c *Collector) enqueueUnit(u *unit, due time.Time) error {
	if err := c.checkRoom(u.load); err != nil {
		return err
	}
	c.noteArrival(&u.load, due)
	c.appendUnit(u)
	c.wakeRun()
	return nil
}

func (c *Collector) appendUnit(u *unit) {
	c.lastID++
	u.id, u.since = c.lastID, time.Now()
	c.insertUnit(u)
}

// checkRoom returns an error if a unit with that load may not wait.
func (c *Collector) checkRoom(l load) error {
	if c.closed {
		return errStopped
	}

	err := c.cfg.Refusal()
	if err == nil && !c.cfg.hasRoom(c.waiting, l) {
		err = ErrOverloaded
	}
	if err != nil && l.hasRenewals() {
		c.noteOutcome(c.attached, err)
	}
	return err
}

// insertUnit and removeUnit change a queue, and c.waiting, the sum of all loads.
func (c *Collector) insertUnit(u *unit) {
	c.waiting.add(u.load)
	if u.isRenewal() {
		c.renewals.insert(u)
	} else {
		c.commands.insert(u)
	}
}

func (c *Collector) removeUnit(u *unit) {
	u.queue.remove(u)
	c.waiting.sub(u.load)
	switch u {
	case c.beatUnit:
		c.beatUnit = nil
	case c.barrier:
		c.barrier = nil
	}
}

// wakeRun wakes Run if a batch may be ready. It is called under the lock for every
// single beat, so it avoids useless signals: if Run was woken already, if the sink can
// take no batch, or if Run's timer will wake it early enough.
func (c *Collector) wakeRun() {
	if c.waking || !c.canSend() || c.nothingWaits() || !c.wakesAt.IsZero() && !c.departure().Before(c.wakesAt) {
		return
	}
	c.waking = true
	notify.Wake(c.wake)
}

// canSend says whether there is a sink that may get another batch, possibly after a
// pause because of a failure.
func (c *Collector) canSend() bool {
	a := c.attached
	switch {
	case a.sink == nil:
		return false
	case a.inFlight < c.cfg.MaxInFlight:
		return true
	case a.leading || !a.carried.isSmall():
		return false
	}
	// Commands get one more frame, so that they do not wait for the commit of beats.
	return a.inFlight < c.cfg.MaxSmallFrames || c.commands.front != nil && a.carried.parts == 0 && a.carried.urgent == 0
}
