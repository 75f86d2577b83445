package collector

import (
	"math/bits"
	"slices"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
)

// expirations holds the expiry loop's decisions (Expire and Hold) that were not sent yet. They
// must come after the renewals that arrived before them.
type expirations struct{ urgent, usual expirationQueue }

func (b *expirations) isEmpty() bool { return len(b.urgent.commands)+len(b.usual.commands) == 0 }
func (b *expirations) count() int    { return b.urgent.count + b.usual.count }

// takeUpTo applies the limit to each queue, so that neither can starve the other.
func (b *expirations) takeUpTo(limit int, fronts ...*unit) []registry.Command {
	return append(b.urgent.takeUpTo(limit, fronts...), b.usual.takeUpTo(limit, fronts...)...)
}

// expirationQueue holds decisions in the order in which they were made.
type expirationQueue struct {
	commands      []registry.Command
	count         int    // number of leases in commands
	precedingUnit uint64 // id of the last unit that arrived before the newest decision
}

// takeUpTo removes and returns commands for at most limit leases, or one command if
// that has more. It returns none while the front of a queue has a unit that arrived
// before the expirations.
func (b *expirationQueue) takeUpTo(limit int, fronts ...*unit) []registry.Command {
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

// QueueExpiry proposes a decision of the expiry loop, an Expire or a Hold, after all requests that
// are waiting now. It does not report the outcome, because the expiry loop finds leases again
// that were not expired or held. QueueExpiry returns false and does nothing if this node does
// not lead, or if more than Config.MaxExpirations would wait.
func (c *Collector) QueueExpiry(decision registry.Command) bool {
	return c.queueExpiration(&c.expirations.usual, decision)
}

// QueueUrgentExpiry is QueueExpiry for a decision that does not wait for those of QueueExpiry.
func (c *Collector) QueueUrgentExpiry(decision registry.Command) bool {
	return c.queueExpiration(&c.expirations.urgent, decision)
}

func (c *Collector) queueExpiration(q *expirationQueue, decision registry.Command) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	count := countLeases(decision)
	if c.closed || !c.attached.leading || c.expirations.count()+count > c.cfg.MaxExpirations {
		return false
	}
	q.commands = append(q.commands, decision)
	q.count += count
	q.precedingUnit = c.lastID
	c.wakeRun()
	return true
}

// QueuedExpirations returns the number of leases in the decisions that were not sent yet.
func (c *Collector) QueuedExpirations() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.expirations.count()
}

// countLeases returns the number of leases in a decision.
func countLeases(decision registry.Command) int { return len(registry.ExpirationsOf(decision)) }

// WithoutPending deletes the leases for which a decision is queued or in flight, and returns
// the rest. The leader repeats a decision until it is applied; while commits are slow, the
// repeats would crowd out new decisions.
func (c *Collector) WithoutPending(leases []expiry.Expiration) []expiry.Expiration {
	c.mu.Lock()
	decisions := slices.Concat(c.expirations.urgent.commands, c.expirations.usual.commands)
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

// MarkHeard sets Heard in each overdue lease for which the collector has a renewal with a
// higher seq, waiting or in flight. It reads every beat, but holds the lock only while
// it collects the slices of beats, whose elements never change.
func (c *Collector) MarkHeard(overdue []expiry.Overdue) {
	if len(overdue) == 0 {
		return
	}
	asked := newOverdueIndex(overdue)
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
				asked.markHeard(cmd.Epoch, cmd.Seq)
			}
		}
	}
}

// overdueIndex finds overdue leases by epoch. Nearly all beats belong to other leases, and a
// Bloom filter excludes most of them without a lookup in the map. At most one in 32
// bits of the filter is set.
type overdueIndex struct {
	overdue []expiry.Overdue
	byEpoch map[uint64]int // index into overdue
	filter  []uint64
	shift   int // shift reduces a 64-bit hash to an index of a bit in the filter
}

func newOverdueIndex(overdue []expiry.Overdue) *overdueIndex {
	words := bits.Len(uint(len(overdue) / 2)) // 32 bits for each overdue lease, in words of 64
	a := &overdueIndex{
		overdue: overdue, byEpoch: make(map[uint64]int, len(overdue)),
		filter: make([]uint64, 1<<words), shift: 64 - 6 - words,
	}
	for i := range overdue {
		epoch := overdue[i].Epoch
		a.byEpoch[epoch] = i
		word, bit := a.filterBit(epoch)
		a.filter[word] |= bit
	}
	return a
}

// filterBit returns the filter's bit of an epoch, by Fibonacci hashing.
func (a *overdueIndex) filterBit(epoch uint64) (word, bit uint64) {
	hash := epoch * 0x9e3779b97f4a7c15 >> a.shift
	return hash / 64, 1 << (hash % 64)
}

func (a *overdueIndex) markBeats(beats registry.Beats) {
	for i := range beats.Len() {
		epoch, seq := beats.At(i)
		if word, bit := a.filterBit(epoch); a.filter[word]&bit != 0 {
			a.markHeard(epoch, seq)
		}
	}
}

func (a *overdueIndex) markHeard(epoch, seq uint64) {
	if i, ok := a.byEpoch[epoch]; ok && seq > a.overdue[i].Seq {
		a.overdue[i].Heard = true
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
