package space

import (
	"cmp"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/advice"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

// Every node stores all mail, so the tightest budget of any voter limits it. Each node checks that
// before it passes a message to the leader.

// plenty is more than all nodes can add to the mail between two assessments.
const plenty = 256 << 20

// mailGate holds what a node needs to admit messages. The zero value is ready.
type mailGate struct {
	admitted [sides]atomic.Int64 // for the messages that this node has not applied yet
	left     atomic.Int64        // on the tightest budget, at the last assessment
	warned   atomic.Int64        // when a refusal was last logged, in Unix seconds
}

// reserve counts a message, and returns what was admitted before it.
func (g *mailGate) reserve(size core.Footprint) (before [sides]int64) {
	for on := range sides {
		before[on] = g.admitted[on].Add(int64(on.of(size))) - int64(on.of(size))
	}
	return before
}

// Release ends a reservation of Admit.
func (t *Tracker) Release(reserved core.Footprint) {
	if reserved == (core.Footprint{}) {
		return
	}
	for on := range sides {
		t.mailGate.admitted[on].Add(-int64(on.of(reserved)))
	}
}

// admitMail refuses a message unless every voter has space left after the messages that this node has
// admitted before it. most is the largest footprint that it can have.
func (t *Tracker) admitMail(cmd registry.Command, most core.Footprint) (core.Footprint, error) {
	if left := t.mailGate.left.Load(); left > plenty { // then the replica need not be locked
		if before := t.mailGate.reserve(most); slices.Max(before[:]) < left/8 {
			return most, nil
		}
		t.Release(most)
	}

	var size core.Footprint
	s := t.readState(func(r *registry.Replica) { size = r.MailFootprint(cmd) })
	before := t.mailGate.reserve(size)
	for _, b := range t.voterBudgets(s) {
		if l := s.loadOn(b); b.leftForMail(l) <= before[b.side] {
			t.Release(size)
			return core.Footprint{}, t.refuseMail(b.describe(l, wire.RefusesMail))
		}
	}
	return size, nil
}

// refuseMail returns the error for a shortage, and logs it now and then.
func (t *Tracker) refuseMail(s wire.Shortage) error {
	const warnEvery = 60 // seconds
	last, now := t.mailGate.warned.Load(), time.Now().Unix()
	if now-last >= warnEvery && t.mailGate.warned.CompareAndSwap(last, now) {
		t.cfg.Logger.Warn(advice.Shortage(s), "node", s.Node, "resource", s.Resource)
	}
	return refusal{s}
}

// leastLeftForMail returns how many more bytes of mail all of some budgets take.
func leastLeftForMail(budgets []voterBudget, s *state) int64 {
	left := int64(math.MaxInt64)
	for _, b := range budgets {
		left = min(left, b.leftForMail(s.loadOn(b)))
	}
	return left
}

// tightestDisk returns the voter whose disk has the least space for mail; nil if none is known.
func (t *Tracker) tightestDisk(s *state) *nodeSpace {
	disks := t.budgetsOn(onDisk, s)
	if len(disks) == 0 {
		return nil
	}
	return slices.MinFunc(disks, func(a, b voterBudget) int {
		return cmp.Compare(a.leftForMail(s.loadOn(a)), b.leftForMail(s.loadOn(b)))
	}).node
}

// BlocksMail reports whether messages are refused for the sake of a server's disk or memory.
func (t *Tracker) BlocksMail(server string) bool {
	s := t.readState(nil)
	own := slices.DeleteFunc(t.voterBudgets(s), func(b voterBudget) bool { return b.node.Server != server })
	return leastLeftForMail(own, s) <= 0
}

func (b voterBudget) nodeID() string { return peer.NodeOf(b.node.Server) }
