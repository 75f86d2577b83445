package registry

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/rollcall/rollcall/registry/internal/record"
)

// Limits of a hold, which no command can exceed.
const (
	holdMaxMS = 7 * 24 * 60 * 60 * 1000 // for its length, and for its rest
	reasonMax = 256                     // bytes
)

// hold says that too many leases of a scope fell silent at once, so that overdue leases are
// Held instead of buried. It lasts as long as leases are held, but at most until ends.
// After a hold has reached ends or was released, no lease of the scope is held again until
// rests.
//
// A scope is a service or, with service "", a namespace without those of its services that
// have a hold of their own.
type hold struct {
	serviceName
	reason             string
	since, ends, rests uint64 // cluster milliseconds
	marks              mark
}

// HoldStatus is one hold under which leases are held now.
type HoldStatus struct {
	NS, Service string // Service "" for all of the namespace
	Held        int    // leases
	Reason      string // what was seen when it began
	SinceMS     uint64 // for how long it has lasted, in cluster time
	EndsMS      uint64 // time until it ends at the latest; 0 if it has ended
}

// Holds returns the holds under which leases are held, by namespace and
// service, as of a cluster time (see ClusterNow).
func (s *State) Holds(now uint64) []HoldStatus {
	var list []HoldStatus
	for name, h := range s.holds {
		if held := s.heldUnder(name); held > 0 {
			list = append(list, HoldStatus{
				NS: h.ns, Service: h.service, Held: held, Reason: h.reason,
				SinceMS: now - min(now, h.since), EndsMS: h.ends - min(h.ends, now),
			})
		}
	}
	slices.SortFunc(list, func(a, b HoldStatus) int {
		return cmp.Or(cmp.Compare(a.NS, b.NS), cmp.Compare(a.Service, b.Service))
	})
	return list
}

// Held returns the number of held leases, without children.
func (s *State) Held() (count int) {
	if len(s.holds) == 0 {
		return 0
	}
	for _, n := range s.groups.namespaces {
		count += int(n.held)
	}
	return count
}

// heldUnder returns the number of leases under the hold of a scope.
func (s *State) heldUnder(name serviceName) int {
	held := s.groups.heldIn(name)
	if name.service != "" {
		return held
	}
	for other := range s.holds {
		if other.ns == name.ns && other.service != "" {
			held -= s.groups.heldIn(other)
		}
	}
	return held
}

// holdOf returns the hold that applies to the leases of a service, or nil: its own, or that
// of its namespace.
func (s *State) holdOf(name serviceName) *hold {
	if h := s.holds[name]; h != nil {
		return h
	}
	return s.holds[serviceName{ns: name.ns}]
}

func (s *State) heldReason(l *lease) string {
	if parent, alive := s.parentOf(l); alive {
		l = s.leases.at(parent)
	}
	if h := s.holdOf(s.groups.at(l.group).name()); h != nil {
		return h.reason
	}
	return ""
}

// hasEnded tells whether a hold has ended and rests.
func (h *hold) hasEnded(clusterMS uint64) bool { return clusterMS >= h.ends }

// dropEmptyHolds removes the holds of a service and of its namespace if no lease is held
// under them any more. They ended before their time, so the scope does not rest and a new
// hold may begin at once.
func (s *State) dropEmptyHolds(name serviceName) {
	for _, scope := range [...]serviceName{name, {ns: name.ns}} {
		h := s.holds[scope]
		if h == nil || h.hasEnded(s.core.ClusterMS) {
			continue
		}
		if s.groups.heldIn(scope) == 0 {
			s.dropHold(h)
		}
	}
}

// forgetHolds removes the holds whose rest is over.
func (s *State) forgetHolds() {
	for name, h := range s.holds {
		if s.core.ClusterMS < h.rests {
			continue
		}
		if s.groups.heldIn(name) == 0 {
			s.dropHold(h)
		}
	}
}

func (s *State) putHold(h *hold) {
	s.holds[h.serviceName] = h
	s.core.Sum += digestHold(h)
	if h.marks&stored == 0 {
		s.image.holdChanged(h)
	}
}

func (s *State) dropHold(h *hold) {
	delete(s.holds, h.serviceName)
	s.core.Sum -= digestHold(h)
	s.image.holdChanged(h)
}

// Hold keeps overdue leases from being buried, because too many leases of their scope
// fell silent at once (see Protection). Like Expire it has no effect on a lease that was
// renewed since, or in another term. It has none either while the scope rests.
type Hold struct {
	Term    uint64
	NS      string // of the scope
	Service string // "" for all of the namespace
	// Reason, MaxMS and RestMS are used by the first Hold of a scope, which begins the
	// hold. Reason tells people what the judge saw. MaxMS is how long the hold lasts at
	// most, and RestMS how long after that, or after a Release, no lease of the scope is
	// held again, both in milliseconds of cluster time.
	Reason        string
	MaxMS, RestMS uint64
	Burials       []Burial
}

func (*Hold) rules() uint32  { return 0 }
func (*Hold) effect() effect { return changesRecords }
func (c *Hold) size() int {
	return namedSize(c.NS, c.Service) + len(c.Reason) + burialSize*len(c.Burials)
}

func (c *Hold) encode(dst []byte) []byte {
	dst = record.AppendString(record.AppendString(binary.AppendUvarint(kindHold.append(dst), c.Term), c.NS), c.Service)
	dst = binary.AppendUvarint(record.AppendString(dst, c.Reason), c.MaxMS)
	return appendBurials(binary.AppendUvarint(dst, c.RestMS), c.Burials)
}

func (*Hold) decode(r *reader, _ commandKind) Command {
	return &Hold{
		Term: r.Uvarint(), NS: r.Text(), Service: r.Text(), Reason: r.Text(),
		MaxMS: r.Uvarint(), RestMS: r.Uvarint(), Burials: r.burials(),
	}
}

// apply holds the overdue leases that were not renewed since the judge decided. It does
// nothing if the judge's term has passed.
func (c *Hold) apply(s *State) Result {
	if c.Term != s.core.Term || s.unserved {
		return s.unchangedResult(WrongTerm)
	}
	held := 0
	for _, b := range c.Burials {
		if s.holdLease(c, b) {
			held++
		}
	}
	r := s.unchangedResult(OK)
	r.Buried = held
	return r
}

func (s *State) holdLease(c *Hold, b Burial) bool {
	slot, alive := s.findEpoch(b.Epoch)
	if !alive || s.locks.contenders[b.Epoch] != nil {
		return false
	}
	l := s.leases.at(slot)
	name := s.groups.at(l.group).name()
	if l.seq != b.Seq || l.state == Held || l.marks&(child|pinged) != 0 || name.ns != c.NS || c.Service != "" && name.service != c.Service {
		return false
	}
	if h := s.holdOf(name); h == nil {
		s.beginHold(c)
	} else if h.hasEnded(s.core.ClusterMS) {
		return false
	}
	s.core.NextRevision()
	s.setLeaseState(slot, Held, l.state, EventHeld)
	return true
}

func (s *State) beginHold(c *Hold) {
	ends := s.core.ClusterMS + min(c.MaxMS, holdMaxMS)
	s.putHold(&hold{
		serviceName: serviceName{c.NS, c.Service}, reason: c.Reason[:min(len(c.Reason), reasonMax)],
		since: s.core.ClusterMS, ends: ends, rests: ends + min(c.RestMS, holdMaxMS),
	})
	s.entry.begun++
}

// releaseLease gives a held lease that was renewed its former state, with a revision and an
// event of its own.
func (s *State) releaseLease(slot uint32) {
	l := s.leases.at(slot)
	s.core.NextRevision()
	s.setLeaseState(slot, l.resumes(), 0, EventReleased)
	s.dropEmptyHolds(s.groups.at(l.group).name())
}

// setLeaseState changes the state of a lease with the current revision, and adds the event.
func (s *State) setLeaseState(slot uint32, to, resumes LeaseState, kind EventType) {
	l, before := s.leases.at(slot), new(s.leaseCopy(slot))
	s.core.Sum -= s.digestLease(l)
	s.groups.moveLease(l, to)
	s.postings.moveLease(slot, to)
	s.families.unsettle(l.epoch)
	l.setState(to, resumes)
	l.revision = s.core.Revision
	s.core.Sum += s.digestLease(l)
	s.markLeaseChanged(slot)
	s.emitEvent(kind, before, new(s.leaseCopy(slot)), nil)
}

// Release ends the holds of a namespace and of its services, or of one service alone.
// A held lease stays held until it is renewed, or until the judge buries it like any
// other silent lease.
type Release struct {
	NS      string
	Service string // "" for all of the namespace
}

func (*Release) rules() uint32  { return 0 }
func (*Release) effect() effect { return changesRecords }
func (c *Release) size() int    { return namedSize(c.NS, c.Service) }

func (c *Release) encode(dst []byte) []byte {
	return record.AppendString(record.AppendString(kindRelease.append(dst), c.NS), c.Service)
}

func (*Release) decode(r *reader, _ commandKind) Command {
	return &Release{NS: r.Text(), Service: r.Text()}
}

// apply ends the holds of a namespace or of one service. Their rest begins.
func (c *Release) apply(s *State) Result {
	scope := serviceName{c.NS, c.Service}
	held := s.groups.heldIn(scope)
	if held > 0 && s.holds[scope] == nil {
		s.splitHold(scope)
	}
	for name, h := range s.holds {
		if name == scope || c.Service == "" && name.ns == c.NS {
			s.endHold(h)
		}
	}
	r := s.unchangedResult(OK)
	r.Buried = held
	return r
}

// splitHold gives a service a copy of the hold of its namespace, so that it can be ended
// alone.
func (s *State) splitHold(name serviceName) {
	if h := s.holdOf(name); h != nil {
		own := *h
		own.serviceName, own.marks = name, 0
		s.putHold(&own)
	}
}

func (s *State) endHold(h *hold) {
	if h.hasEnded(s.core.ClusterMS) {
		return
	}
	rest := h.rests - h.ends
	s.core.Sum -= digestHold(h)
	h.ends, h.rests = s.core.ClusterMS, s.core.ClusterMS+rest
	s.core.Sum += digestHold(h)
	s.image.holdChanged(h)
}
