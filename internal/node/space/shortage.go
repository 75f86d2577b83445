package space

import (
	"cmp"
	"slices"
	"sync"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/advice"
	"github.com/rollcall/rollcall/internal/lib/disk"
	"github.com/rollcall/rollcall/internal/memory"
	"github.com/rollcall/rollcall/registry/mail"
)

const (
	// warnFrom is the part of a capacity from which a shortage is a warning. History that would give
	// way does not count.
	warnFrom = 0.8
	// A shortage lasts until the state could grow by lastingBy without it, so that incidents do not flap.
	lastingBy = 0.05
	// fileSystemShare is the part of a disk that a file system may keep for itself and for root.
	fileSystemShare = 8
	// largeDemand is about what the largest message counts against mail-bytes.
	largeDemand = 128 << 10
)

// degree says how bad a shortage is.
type degree int

const (
	ample degree = iota
	warned
	refusesMail
	refusesGrants
)

func (d degree) refuses() string {
	return [...]string{refusesMail: wire.RefusesMail, refusesGrants: wire.RefusesGrants}[d]
}

// scarcity names a resource of a node.
type scarcity struct{ node, resource string }

// shortages holds the result of the last assessment. The zero value is ready.
type shortages struct {
	mu      sync.Mutex
	degrees map[scarcity]degree
	list    []wire.Shortage
}

// Shortages returns what the cluster lacks, the worst first. A follower learns of other nodes some seconds late.
func (t *Tracker) Shortages() []wire.Shortage {
	t.shortages.mu.Lock()
	defer t.shortages.mu.Unlock()
	return slices.Clone(t.shortages.list)
}

// updateShortages assesses the budgets and the limit mail-bytes.
func (t *Tracker) updateShortages(budgets []voterBudget, s *state, mail mail.Totals) {
	all := &t.shortages
	all.mu.Lock()
	defer all.mu.Unlock()

	before := all.degrees
	all.degrees = make(map[scarcity]degree)
	all.list = nil

	// degreeAt returns the degree if the state were larger by a factor.
	assess := func(found wire.Shortage, degreeAt func(factor float64) degree) {
		key := scarcity{found.Node, found.Resource}
		if d := max(degreeAt(1), min(before[key], degreeAt(1+lastingBy))); d != ample {
			found.Refuses = d.refuses()
			all.degrees[key] = d
			all.list = append(all.list, found)
		}
	}

	setting := wire.Shortage{Resource: wire.ResourceMailBytes, SizeBytes: mail.LimitBytes, TakenBy: wire.TakenByMail, TakenBytes: mail.Bytes}
	assess(setting, func(factor float64) degree { return degreeOfMail(scale(mail.Bytes, factor), mail.LimitBytes) })

	for _, b := range budgets {
		l := s.loadOn(b)

		// Just below the limit nobody is refused, but the next few grants change that.
		wasRefusing := before[scarcity{b.nodeID(), b.side.resource()}] == refusesGrants
		grants := t.refusesGrants() || wasRefusing && !b.isFull(l)
		assess(b.describe(l, ""), func(factor float64) degree { return b.degreeOf(l.scaled(factor), factor, grants) })
	}

	slices.SortFunc(all.list, func(a, b wire.Shortage) int {
		worse := cmp.Compare(all.degrees[scarcity{b.Node, b.Resource}], all.degrees[scarcity{a.Node, a.Resource}])
		return cmp.Or(worse, cmp.Compare(a.Node, b.Node), cmp.Compare(a.Resource, b.Resource))
	})
}

func degreeOfMail(used, limit uint64) degree {
	switch {
	case used+max(limit/100, min(limit/8, largeDemand)) >= limit:
		return refusesMail
	case used > scale(limit, warnFrom):
		return warned
	}
	return ample
}

// degreeOf returns how short a budget is under a load, which was scaled by a factor. grants says that the
// cluster refuses them.
func (b voterBudget) degreeOf(l load, factor float64, grants bool) degree {
	switch {
	case grants && b.isFull(l):
		return refusesGrants
	case b.leftForMail(l) <= 0:
		return refusesMail
	case b.isFull(l), b.essential(l) > scale(b.Capacity, warnFrom):
		return warned
	case b.side == onDisk && b.Other > b.Size/2 && disk.IsLow(scale(b.node.Free, 1/factor), b.Size): // other files fill it
		return warned
	}
	return ample
}

// describe returns the shortage of a budget, with what takes most of it.
func (b voterBudget) describe(l load, refuses string) wire.Shortage {
	s := wire.Shortage{Node: b.nodeID(), Resource: b.side.resource(), Refuses: refuses, SizeBytes: b.Size}
	consider := func(taker string, bytes uint64) {
		if bytes > s.TakenBytes {
			s.TakenBy = taker
			s.TakenBytes = bytes
		}
	}

	s.TakenBy = wire.TakenByLeases
	consider(wire.TakenByLeases, l.leases)
	consider(wire.TakenByMail, l.mail)
	consider(wire.TakenByHistory, l.history+l.incidents+l.tombstones)

	outside := b.outsideTaker()
	if outside == "" || b.Other <= s.TakenBytes {
		return s
	}

	if s.TakenBytes > b.Allowance {
		s.AlsoTakenBy = s.TakenBy
		s.AlsoTakenBytes = s.TakenBytes
	}
	consider(outside, b.Other)
	return s
}

// outsideTaker names what lowers a budget from outside the state, or returns "".
func (b voterBudget) outsideTaker() string {
	switch {
	case b.side == onDisk && b.Other > b.Size/fileSystemShare:
		return wire.TakenByOtherFiles
	case b.side == inMemory && b.Limit < memory.Limit(b.Size).ForState():
		return wire.TakenByOtherMemory
	}
	return ""
}

func scale(bytes uint64, factor float64) uint64 { return uint64(float64(bytes) * factor) }

// scaled returns the load with more leases and mail.
func (l load) scaled(factor float64) load {
	l.leases = scale(l.leases, factor)
	l.mail = scale(l.mail, factor)
	return l
}

// refusal is api.ErrDiskFull with the sentence of a shortage.
type refusal struct{ shortage wire.Shortage }

func (r refusal) Error() string {
	return api.ErrOverloaded.Error() + ": " + advice.Shortage(r.shortage)
}

func (refusal) Unwrap() error { return api.ErrDiskFull }
