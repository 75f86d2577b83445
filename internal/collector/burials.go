package collector

import (
	"math/bits"
	"slices"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
)

// burials holds the judge's decisions (Expire and Hold) that were not sent yet. They
// must come after the renewals that arrived before them.
type burials struct{ urgent, usual burialQueue }

func (b *burials) isEmpty() bool { return len(b.urgent.commands)+len(b.usual.commands) == 0 }
func (b *burials) count() int    { return b.urgent.count + b.usual.count }

// takeUpTo applies the limit to each queue, so that neither can starve the other.
func (b *burials) takeUpTo(limit int, fronts ...*unit) []registry.Command {
	return append(b.urgent.takeUpTo(limit, fronts...), b.usual.takeUpTo(limit, fronts...)...)
}

// burialQueue holds decisions in the order in which they were made.
type burialQueue struct {
	commands      []registry.Command
	count         int    // number of leases in commands
	precedingUnit uint64 // id of the last unit that arrived before the newest decision
}

// takeUpTo removes and returns commands for at most limit leases, or one command if
// that has more. It returns none while the front of a queue has a unit that arrived
// before the burials.
func (b *burialQueue) takeUpTo(limit int, fronts ...*unit) []registry.Command {
	for _, u := range fronts {
		if u != nil && u.id <= b.precedingUnit {
			return nil
		}
	}
	n, count := 0, 0
	for ; n < len(b.commands); n++ {
		next := countLeases(b.commands[n])
		if n > 0 && count+next > limit {
			break
		}
		count += next
	}
	commands := b.commands[:n:n]
	b.commands, b.count = b.commands[n:], b.count-count
	return commands
}

// Bury proposes a decision of the judge, an Expire or a Hold, after all requests that
// are waiting now. It does not report the outcome, because the judge finds leases again
// that were not buried or held. Bury returns false and does nothing if this node does
// not lead, or if more than Config.MaxBurials would wait.
func (c *Collector) Bury(decision registry.Command) bool {
	return c.queueBurial(&c.burials.usual, decision)
}

// BuryUrgently is Bury for a decision that does not wait for those of Bury.
func (c *Collector) BuryUrgently(decision registry.Command) bool {
	return c.queueBurial(&c.burials.urgent, decision)
}

func (c *Collector) queueBurial(q *burialQueue, decision registry.Command) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	count := countLeases(decision)
	if c.closed || !c.attached.leading || c.burials.count()+count > c.cfg.MaxBurials {
		return false
	}
	q.commands = append(q.commands, decision)
	q.count += count
	q.precedingUnit = c.lastID
	c.wakeRun()
	return true
}

// QueuedBurials returns the number of leases in the decisions that were not sent yet.
func (c *Collector) QueuedBurials() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.burials.count()
}

// countLeases returns the number of leases in a decision.
func countLeases(decision registry.Command) int { return len(registry.ExpirationsOf(decision)) }

// WithoutPending deletes the leases for which a decision is queued or in flight, and returns
// the rest. The leader repeats a decision until it is applied; while commits are slow, the
// repeats would crowd out new decisions.
func (c *Collector) WithoutPending(leases []expiry.Expiration) []expiry.Expiration {
	c.mu.Lock()
	decisions := slices.Concat(c.burials.urgent.commands, c.burials.usual.commands)
	for _, f := range c.flights {
		if f.target == c.attached {
			decisions = append(decisions, f.decisions...)
		}
	}
	c.mu.Unlock()
	fresh := make(map[uint64]bool, len(leases))
	for _, b := range leases {
		fresh[b.Epoch] = true
	}
	for _, d := range decisions {
		for _, b := range registry.ExpirationsOf(d) {
			delete(fresh, b.Epoch)
		}
	}
	return slices.DeleteFunc(leases, func(b expiry.Expiration) bool { return !fresh[b.Epoch] })
}

// MarkHeard sets Heard in each suspect for which the collector has a renewal with a
// higher seq, waiting or in flight. It reads every beat, but holds the lock only while
// it collects the slices of beats, whose elements never change.
func (c *Collector) MarkHeard(suspects []expiry.Overdue) {
	if len(suspects) == 0 {
		return
	}
	asked := newSuspectIndex(suspects)
	beats, commands := c.renewalsHere()
	for _, b := range beats {
		asked.markBeats(b)
	}
	for _, list := range commands {
		for _, cmd := range list {
			switch cmd := cmd.(type) {
			case *registry.Renew:
				asked.markBeats(cmd.Beats)
			case *registry.RenewNamed:
				asked.markSuspect(cmd.Epoch, cmd.Seq)
			}
		}
	}
}

// suspectIndex finds suspects by epoch. Nearly all beats belong to other leases, and a
// Bloom filter excludes most of them without a lookup in the map. At most one in 32
// bits of the filter is set.
type suspectIndex struct {
	suspects []expiry.Overdue
	byEpoch  map[uint64]int // index into suspects
	filter   []uint64
	shift    int // shift reduces a 64-bit hash to an index of a bit in the filter
}

func newSuspectIndex(suspects []expiry.Overdue) *suspectIndex {
	words := bits.Len(uint(len(suspects) / 2)) // 32 bits for each suspect, in words of 64
	a := &suspectIndex{
		suspects: suspects, byEpoch: make(map[uint64]int, len(suspects)),
		filter: make([]uint64, 1<<words), shift: 64 - 6 - words,
	}
	for i := range suspects {
		epoch := suspects[i].Epoch
		a.byEpoch[epoch] = i
		word, bit := a.filterBit(epoch)
		a.filter[word] |= bit
	}
	return a
}

// filterBit returns the filter's bit of an epoch, by Fibonacci hashing.
func (a *suspectIndex) filterBit(epoch uint64) (word, bit uint64) {
	hash := epoch * 0x9e3779b97f4a7c15 >> a.shift
	return hash / 64, 1 << (hash % 64)
}

func (a *suspectIndex) markBeats(beats registry.Beats) {
	for i := range beats.Len() {
		epoch, seq := beats.At(i)
		if word, bit := a.filterBit(epoch); a.filter[word]&bit != 0 {
			a.markSuspect(epoch, seq)
		}
	}
}

func (a *suspectIndex) markSuspect(epoch, seq uint64) {
	if i, ok := a.byEpoch[epoch]; ok && seq > a.suspects[i].Seq {
		a.suspects[i].Heard = true
	}
}

// renewalsHere returns all renewals that are waiting or in flight: verified beats, and
// lists of commands that contain renewals.
func (c *Collector) renewalsHere() (beats []registry.Beats, commands [][]registry.Command) {
	c.eachUnit(func(u *unit) {
		if len(u.verified) > 0 {
			beats = append(beats, u.verified)
		}
		if len(u.renews) > 0 {
			commands = append(commands, u.renews)
		}
		if len(u.others) > 0 && u.load.hasRenewals() {
			commands = append(commands, u.others)
		}
	})
	return beats, commands
}

// eachUnit calls f under the lock for every unit that is waiting or in flight.
func (c *Collector) eachUnit(f func(*unit)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.renewals.forEach(f)
	c.commands.forEach(f)
	for _, flight := range c.flights {
		for _, u := range flight.units {
			f(u)
		}
	}
}

// HasBacklog says whether more renewals are queued than fit into the next batch.
func (c *Collector) HasBacklog() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	named := c.waiting.parts - c.waiting.commands
	return c.renewals.length > 1 && (c.waiting.beats > c.cfg.MaxBatchBeats || named > c.cfg.MaxBatchCommands)
}

// ShedsCommands says whether renewals take half of their room or more. While they do,
// everything else is refused, so that renewals are refused last.
func (c *Collector) ShedsCommands() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cfg.shedsCommands(c.waiting)
}

// Stats describes the load of a collector.
type Stats struct {
	Singles, GroupBeats, Commands int           // waiting requests, counted like the limits in Config
	InFlight                      int           // batches in flight to all sinks
	Oldest                        time.Duration // age of the oldest batch in flight to the present sink
}

// Stats returns the present load, for metrics.
func (c *Collector) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return Stats{
		Singles: c.waiting.singles, GroupBeats: c.waiting.groups, Commands: c.waiting.commands,
		InFlight: len(c.flights), Oldest: c.oldestInFlight(),
	}
}
