package registry

import (
	"hash/maphash"

	"github.com/rollcall/rollcall/registry/internal/bans"
	"github.com/rollcall/rollcall/registry/internal/core"
	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/internal/incidents"
	"github.com/rollcall/rollcall/registry/internal/mail"
	"github.com/rollcall/rollcall/registry/internal/policy"
	"github.com/rollcall/rollcall/registry/internal/record"
	"github.com/rollcall/rollcall/registry/internal/slotset"
)

// State is the replicated state: live leases, certificates, the newest events, mailboxes,
// and the indexes to find them. It has no lock. Methods that only read may run concurrently.
type State struct {
	core      core.State // what the topics share
	clusterID string
	first     uint64     // revision at which the cluster began
	origin    uint64     // see IndexOrigin; 0 stands for first
	retention Retention  // as it was set, 0 for a default
	kept      Retention  // the same with the defaults in place
	check     checkpoint // of the last Check
	unserved  bool       // restored, and no Serve since

	leases       slab
	epochs       slotset.Table // live leases by epoch
	ids          slotset.Table // live leases by namespace and id
	idSeed       maphash.Seed
	pingedAt     map[uint64]uint64 // by epoch: cluster time of the last ping of each live pinged lease
	groups       *groups
	postings     *index
	certificates *certificates
	holds        map[serviceName]*hold
	events       eventLog
	locks        lockTable
	families     families
	owners       ownerTable

	mail      *mail.Store
	policy    *policy.Store
	incidents *incidents.Store
	bans      *bans.Store
	topics    []core.Topic // see initTopics

	image  image
	replay replay
	entry  entryContext
	timer  timer
}

// checkpoint is a digest and the index at which it was taken.
type checkpoint struct{ index, digest uint64 }

// entryContext is what the commands of one entry share while it is applied.
type entryContext struct {
	proposer string
	moment   moment
	wall     int64 // wall time for renewals; in a replay it differs from core.Wall
	again    bool  // the entry is replayed: only renewals have an effect
	unheard  bool  // nobody needs the results of beats
	inTxn    bool  // the command is a step of a Txn, so a Leave does not come from the holder
	begun    int   // holds that began
	events   []Event
	record   []byte     // buffer for the record of an event
	locks    []Identity // see Outcome.Locks
	acquired []Identity // see Outcome.Acquired

	results []Result // memory to reuse, see Replica.Reuse
	beats   []BeatResult
}

// timer is informed when leases begin, are renewed and end. It knows the remaining time of a
// lease, on which the state machine itself must not depend.
type timer interface {
	startLease(slot, ttl uint32)
	renewLease(slot, ttl uint32)
	stopLease(slot uint32)
	remaining(slot uint32) int64
}

// untimed is the timer of a State without a judge.
type untimed struct{}

func (untimed) startLease(uint32, uint32) {}
func (untimed) renewLease(uint32, uint32) {}
func (untimed) stopLease(uint32)          {}
func (untimed) remaining(uint32) int64    { return 0 }

func newState() *State {
	s := &State{idSeed: maphash.MakeSeed(), groups: newGroups(), certificates: newCertificates(), holds: make(map[serviceName]*hold), timer: untimed{}}
	s.core.Needs = topicLevels
	s.postings = newIndex(&s.leases, s.groups)
	s.epochs.Hash = func(slot uint32) uint64 { return hashEpoch(s.leases.at(slot).epoch) }
	s.ids.Hash = func(slot uint32) uint64 {
		l := s.leases.at(slot)
		return s.hashID(s.groups.at(l.group).ns.name, l.packed.id())
	}
	s.events.init(s.hashID)
	s.locks, s.families, s.owners = newLockTable(), newFamilies(), newOwnerTable()
	s.initTopics()
	s.pingedAt = make(map[uint64]uint64)
	s.image.init()
	s.setRetention(Retention{})
	return s
}

// Revision returns the number of committed changes.
func (s *State) Revision() uint64 { return s.core.Revision }

// Index returns the Raft index of the last applied entry. After a load it is the index of
// the image, and does not change while older entries are replayed.
func (s *State) Index() uint64 { return s.core.Index }

// ClusterID returns the id of the cluster, "" before it was founded.
func (s *State) ClusterID() string { return s.clusterID }

// Now returns the cluster time in milliseconds, and the wall time of the last entry.
func (s *State) Now() (clusterMS uint64, wall int64) { return s.core.ClusterMS, s.core.Wall }

// Len returns the number of live leases.
func (s *State) Len() int { return s.leases.live }

// Lease returns the live lease of an id.
func (s *State) Lease(ns, id string) (Lease, bool) {
	slot, ok := s.findID(ns, id)
	if !ok {
		return Lease{}, false
	}
	return s.leaseCopy(slot), true
}

// Holder returns the id that holds a live epoch. It does not allocate.
func (s *State) Holder(epoch uint64) (ns, id string, ok bool) {
	slot, ok := s.findEpoch(epoch)
	if !ok {
		return "", "", false
	}
	l := s.leases.at(slot)
	return s.groups.at(l.group).ns.name, l.packed.id(), true
}

// ServiceOf returns the service of a live epoch, or "".
func (s *State) ServiceOf(epoch uint64) string {
	slot, ok := s.findEpoch(epoch)
	if !ok {
		return ""
	}
	return s.groups.at(s.leases.at(slot).group).service
}

// LastCheck returns the index of the last applied Check, and the digest at that index.
func (s *State) LastCheck() (index, digest uint64) { return s.check.index, s.check.digest }

func hashEpoch(epoch uint64) uint64 { return digest.Mix(epoch, digest.SeedC) }

func (s *State) hashID(ns, id string) uint64 {
	return digest.Mix(maphash.String(s.idSeed, ns), maphash.String(s.idSeed, id))
}

// findEpoch returns the slot of a live epoch.
func (s *State) findEpoch(epoch uint64) (uint32, bool) {
	if epoch == 0 {
		return 0, false
	}
	// Not Find, since every heartbeat comes here.
	return s.epochs.Finder(hashEpoch(epoch))(func(slot uint32) bool { return s.leases.at(slot).epoch == epoch })
}

// findID returns the slot of the lease that holds an id.
func (s *State) findID(ns, id string) (uint32, bool) {
	return s.ids.Find(s.hashID(ns, id), func(slot uint32) bool {
		l := s.leases.at(slot)
		return l.packed.id() == id && s.groups.at(l.group).ns.name == ns
	})
}

// leaseCopy returns a copy of a live lease.
func (s *State) leaseCopy(slot uint32) Lease {
	l := s.leases.at(slot)
	g := s.groups.at(l.group)
	v := Lease{
		NS: g.ns.name, ID: l.packed.id(), State: l.state, Epoch: l.epoch, Seq: l.seq, TTL: l.ttl,
		GrantedAt: l.granted, RenewedAt: s.renewedAt(l), Renewals: l.renewals, Missed: l.missed(),
		Revision: l.revision, Slot: slot,
	}
	l.packed.unpack(&v.Spec)
	v.Spec.Service, v.Spec.Port = g.service, l.port
	if l.state == Held {
		v.HeldReason, v.Resumes = s.heldReason(l), l.resumes()
	}
	return v
}

// missed returns how many seqs up to the last one never came.
func (l *lease) missed() uint64 { return l.seq - l.renewals }

// The digest is a sum of hashes, one for each live lease, certificate, hold, kept event,
// message, mailbox, token, contender, blocked slot and sighting. So a change has to hash only what
// changed, and the order does not matter. The fields that a renewal changes have a hash of
// their own.

// Check asks every replica to note its digest at this entry (promise 10).
type Check struct{}

func (*Check) rules() uint32                       { return 0 }
func (*Check) effect() effect                      { return keepsRecords }
func (*Check) size() int                           { return fixedSize }
func (*Check) encode(dst []byte) []byte            { return kindCheck.append(dst) }
func (*Check) decode(*reader, commandKind) Command { return &Check{} }

func (*Check) apply(s *State) Result {
	s.check = checkpoint{s.core.Index, s.Digest()}
	return s.unchangedResult(OK)
}

// Digest returns the incremental digest of the logical state.
func (s *State) Digest() uint64 {
	h := digest.Mix(s.core.Sum, s.core.Revision)
	h = digest.Mix(h, s.core.ClusterMS)
	h = digest.Mix(h, uint64(s.core.Wall))
	h = digest.MixString(h, s.clusterID)
	h = digest.Mix(digest.Mix(h, s.events.dropped.revision), uint64(s.events.dropped.wall))
	if s.unserved {
		h = digest.Mix(h, 1)
	}
	if s.core.Rules > 0 {
		h = digest.Mix(digest.Mix(h, uint64(s.core.Rules)), s.first)
	}
	if s.origin > 0 {
		h = digest.Mix(h, s.origin)
	}
	if meta := s.appendTopicMeta(nil); len(meta) > 0 {
		h = digest.MixString(h, string(meta))
	}
	for _, v := range s.retention.values() {
		h = digest.Mix(h, v)
	}
	return h
}

// digestBeats hashes the fields of a lease that renewals change.
func (l *lease) digestBeats() uint64 {
	return digest.Mix(digest.Mix(l.epoch, l.seq), digest.Mix(l.renewals, uint64(l.renewed)))
}

// digestLease hashes the other fields of a live lease.
func (s *State) digestLease(l *lease) uint64 {
	g := s.groups.at(l.group)
	h := digest.MixString(digest.MixString(l.epoch, g.ns.name), g.service)
	h = digest.MixString(h, string(l.packed))
	h = digest.Mix(digest.Mix(h, uint64(l.granted)), l.revision)
	if l.marks&pinged != 0 {
		h = digest.Mix(h, s.pingedAt[l.epoch])
	}
	return digest.Mix(h, uint64(l.ttl)<<32|uint64(l.port)<<8|uint64(l.resumes())<<4|uint64(l.state))
}

func digestCertificate(c *certificate) uint64 {
	h := digest.MixString(digest.MixString(digest.MixString(c.Epoch, c.NS), c.ID), c.Service)
	h = digest.MixString(digest.MixString(h, c.Judge), c.key)
	for _, v := range [...]uint64{
		c.Revision, uint64(c.At), uint64(c.Cause), c.Term, c.LastSeq, c.LastRenewalAgeMS,
		uint64(c.TTL), c.OverdueMS, c.Missed, uint64(c.JudgeStallMS), c.ended,
	} {
		h = digest.Mix(h, v)
	}
	if c.RenewedAt != 0 {
		h = digest.Mix(h, uint64(c.RenewedAt))
	}
	if c.EvictedBy != "" {
		h = digest.MixString(h, c.EvictedBy)
	}
	if c.details != "" {
		h = digest.Mix(digest.MixString(h, string(c.details)), uint64(c.port)<<1|uint64(record.Bit(c.WithParent, 1)))
	}
	if c.Failed {
		h = digest.MixString(h, c.Reason)
	}
	return h
}

func digestHold(h *hold) uint64 {
	d := digest.MixString(digest.MixString(h.since, h.ns), h.service)
	return digest.Mix(digest.Mix(digest.MixString(d, h.reason), h.ends), h.rests)
}

func digestEvent(revision uint64, record eventRecord) uint64 {
	return digest.MixString(digest.Mix(revision, digest.SeedA), string(record))
}
