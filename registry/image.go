package registry

import (
	"encoding/binary"
	"math"
	"strings"

	"github.com/rollcall/rollcall/registry/internal/record"
)

// Kind names a kind of record in the durable image.
type Kind uint8

// The kinds; raftstore keeps one bucket for each.
const (
	KindMeta        = Kind(record.KindMeta)
	KindLease       = Kind(record.KindLease)
	KindCertificate = Kind(record.KindCertificate)
	KindEvent       = Kind(record.KindEvent)
	KindMailbox     = Kind(record.KindMailbox)
	KindMessage     = Kind(record.KindMessage)
	KindBody        = Kind(record.KindBody)   // by BodyKey
	KindReason      = Kind(record.KindReason) // of the last nack, by BodyKey
)

// image lists the records that changed since the last Flush and that the durable image
// therefore lacks, so that a Flush needs no scan. It grows until the next Flush; see
// FlushSize. A lease that was granted and ended in between is only in certificates.
type image struct {
	leases       []uint64 // epochs
	certificates []*certificate
	gone         []lostRecord
	services     map[serviceName]bool    // true: the image holds a record of it
	holds        map[serviceName]bool    // the same
	sightings    map[serviceName]bool    // the same, by namespace and owner
	choices      map[serviceName]bool    // likewise
	blocked      map[uint64]*blockedSlot // by epoch; nil for one that the image must delete
	bytes        int
	historyBytes int // the part of bytes that FlushHistory can pass
}

// lostRecord names a record that the durable image has and must delete.
type lostRecord struct {
	kind  record.Kind
	epoch uint64 // of an event and a certificate: the revision
}

type serviceName struct{ ns, service string }

func (m *image) init() {
	m.services, m.holds = make(map[serviceName]bool), make(map[serviceName]bool)
	m.blocked = make(map[uint64]*blockedSlot)
	m.sightings, m.choices = make(map[serviceName]bool), make(map[serviceName]bool)
}

func (m *image) leaseChanged(l *lease) {
	if l.marks&dirty == 0 {
		l.marks |= dirty
		m.leases = append(m.leases, l.epoch)
		m.bytes += len(l.packed) + record.Overhead
	}
}

func (m *image) certificateAdded(c *certificate) {
	c.marks |= dirty
	m.certificates = append(m.certificates, c)
	m.countHistory(c.flushSize())
}

// recordLost notes that the durable image must delete a record, if its marks say that the
// image has it.
func (m *image) recordLost(kind record.Kind, epoch uint64, marks mark) {
	if marks&stored != 0 {
		m.gone = append(m.gone, lostRecord{kind, epoch})
		m.countHistory(record.Overhead)
	}
}

func (m *image) groupChanged(g *group) {
	m.noteName(m.services, g.name(), g.marks)
}

func (m *image) holdChanged(h *hold) { m.noteName(m.holds, h.serviceName, h.marks) }

// noteName notes that the service, hold or sighting of that name changed.
func (m *image) noteName(list map[serviceName]bool, name serviceName, marks mark) {
	if _, known := list[name]; !known {
		list[name] = marks&stored != 0
		m.bytes += len(name.ns) + len(name.service) + record.Overhead
	}
}

// Flush calls put with every record that changed since the last Flush, and with the meta
// record, which has the index. A nil value means that the record has to be deleted.
// Renewals are no records; see Renewals. Keys and values belong to the caller. Flush
// passes each change once, so a caller whose transaction fails has to keep the records, or
// to give up the image.
func (s *State) Flush(put func(kind Kind, key, value []byte)) {
	out := s.newFlushing(put)
	for _, epoch := range s.image.leases {
		out.putLease(epoch)
	}
	out.putHistory(math.MaxInt)
	s.events.stored = s.core.Revision
	for name, kept := range s.image.services {
		out.putService(name, kept)
	}
	for name, kept := range s.image.holds {
		out.putHold(name, kept)
	}
	for _, t := range s.topics {
		t.Flush(out.Writer)
	}
	out.putBlockedSlots()
	out.putSightings()
	out.putChoices()
	out.Put(record.KindMeta, []byte(metaKey), s.appendMeta(nil))
	s.image = image{}
	s.image.init()
}

// FlushSize returns about how many bytes Flush would pass now.
func (s *State) FlushSize() int {
	size := s.image.bytes
	for _, t := range s.topics {
		size += t.FlushSize()
	}
	return size
}

// flushing is one Flush.
type flushing struct {
	*record.Writer
	state *State
}

func (s *State) newFlushing(put func(kind Kind, key, value []byte)) flushing {
	return flushing{record.NewWriter(s.image.bytes, func(kind record.Kind, key, value []byte) { put(Kind(kind), key, value) }), s}
}

func (f *flushing) appendKey(epoch uint64) []byte {
	return f.Keep(binary.BigEndian.AppendUint64(f.Buffer(), epoch))
}

func (f *flushing) putLease(epoch uint64) {
	slot, alive := f.state.findEpoch(epoch)
	if !alive {
		return
	}
	l := f.state.leases.at(slot)
	l.marks = l.marks&^dirty | stored
	value := f.Keep(f.state.appendLeaseRecord(f.Buffer(), slot))
	f.Put(record.KindLease, f.appendKey(epoch), value)
}

func (f *flushing) putCertificate(c *certificate) {
	if c.marks&dirty == 0 { // it was forgotten
		return
	}
	c.marks = stored
	value := f.Keep(appendCertificateRecord(f.Buffer(), c))
	f.Put(record.KindCertificate, f.appendKey(c.Revision), value) // keys of revisions are appended, and deleted from the front
}

func (f *flushing) putService(name serviceName, kept bool) {
	number, ok := f.state.groups.find(name.ns, name.service)
	if !ok {
		if kept {
			f.Put(record.KindMeta, appendNamedKey(nil, servicePrefix, name), nil)
		}
		return
	}
	g := f.state.groups.at(number)
	g.marks = stored
	f.Put(record.KindMeta, appendNamedKey(nil, servicePrefix, name), binary.AppendUvarint([]byte{record.Version}, g.revision))
}

func (f *flushing) putHold(name serviceName, kept bool) {
	h := f.state.holds[name]
	if h == nil {
		if kept {
			f.Put(record.KindMeta, appendNamedKey(nil, holdPrefix, name), nil)
		}
		return
	}
	h.marks = stored
	f.Put(record.KindMeta, appendNamedKey(nil, holdPrefix, name), appendHoldRecord(nil, h))
}

// The keys of KindMeta: one record of the state, one for each service and for
// each hold.
const (
	metaKey       = "state"
	servicePrefix = "service"
	holdPrefix    = "hold"
)

func appendNamedKey(dst []byte, prefix string, name serviceName) []byte {
	return append(record.AppendString(append(dst, prefix...), name.ns), name.service...)
}

// cutName returns the name in a key of that prefix, if it is one.
func cutName(key, prefix string) (name serviceName, ok bool) {
	rest, found := strings.CutPrefix(key, prefix)
	r := newReader([]byte(rest))
	name.ns = r.Text()
	name.service = string(r.Rest())
	return name, found && !r.Failed()
}

func (s *State) appendMeta(dst []byte) []byte {
	dst = append(dst, record.Version)
	dst = record.AppendUvarints(dst, s.core.Index, s.core.Term, s.core.Revision, s.core.ClusterMS)
	dst = binary.AppendVarint(dst, s.core.Wall)
	dst = appendRetention(record.AppendString(dst, s.clusterID), s.retention)
	dst = binary.AppendUvarint(dst, uint64(s.events.count))
	dst = binary.AppendVarint(binary.AppendUvarint(dst, s.events.dropped.revision), s.events.dropped.wall)
	if s.core.Rules > 0 {
		dst = append(dst, metaRules|record.Bit(s.unserved, metaUnserved)|record.Bit(s.origin > 0, metaOrigin))
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(s.core.Rules)), s.first)
		if s.origin > 0 {
			dst = binary.AppendUvarint(dst, s.origin)
		}
		return s.appendTopicMeta(dst)
	}
	if s.unserved {
		dst = append(dst, metaUnserved)
	}
	return dst
}

// Bits at the end of the record of the state.
const (
	metaUnserved = 1 << iota
	metaRules    // level and first revision follow, and at the end the fields of the topics
	metaOrigin   // the origin of short indexes follows the first revision
	metaAll      = 1<<iota - 1
)

func (s *State) loadMeta(r *reader) {
	s.core.Index, s.core.Term, s.core.Revision, s.core.ClusterMS = r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint()
	s.core.Wall = r.Varint()
	s.clusterID = r.Text()
	s.setRetention(r.retention())
	s.replay.kept = r.Uvarint()
	s.events.dropped = dropped{r.Uvarint(), r.Varint()}
	if r.Len() == 0 {
		return
	}
	flags := r.Flags(metaAll)
	s.unserved = flags&metaUnserved != 0
	if flags&metaRules != 0 {
		if s.core.Rules = r.Uvarint32(); s.core.Rules > LatestRules {
			r.newer = s.core.Rules
		}
		s.first = r.Uvarint()
	}
	if flags&metaOrigin != 0 {
		s.origin = r.Uvarint()
	}
	s.loadTopicMeta(r)
}

// appendLeaseRecord appends the record of a lease without the fields that renewals change.
// A load restores these exactly from the packed renewals and the log, unless the lease is pinged.
func (s *State) appendLeaseRecord(dst []byte, slot uint32) []byte {
	l := s.leases.at(slot)
	g := s.groups.at(l.group)
	dst = append(dst, record.Version)
	dst = record.AppendString(record.AppendString(dst, g.ns.name), g.service)
	dst = record.AppendString(append(dst, byte(l.state), byte(l.resumes())), string(l.packed))
	dst = record.AppendUvarints(dst, uint64(l.port), uint64(l.ttl), l.revision, uint64(l.born))
	dst = binary.AppendVarint(dst, l.granted)
	if l.marks&pinged != 0 {
		dst = s.appendPingRecord(dst, l)
	}
	if c := s.locks.contenders[l.epoch]; c != nil {
		dst = binary.AppendUvarint(dst, uint64(c.limit))
	}
	return dst
}

// leaseRecord is a decoded lease record.
type leaseRecord struct {
	ns, service string
	state       LeaseState
	resumes     LeaseState // with Held
	id          string
	from        origin
	spec        Spec
	ttl         uint32
	revision    uint64
	born        moment
	granted     int64
	ping        pingRecord // with Spec.Pinged
	lockLimit   uint32     // 0 unless the lease contends for a lock
}

func (r *reader) leaseRecord() leaseRecord {
	l := leaseRecord{ns: r.Text(), service: r.Text(), state: LeaseState(r.Byte()), resumes: LeaseState(r.Byte())}
	inner := newReader(r.Bytes())
	l.id, l.from = inner.Text(), inner.origin()
	l.spec = inner.details()
	l.spec.Port, l.ttl, l.revision = r.Uvarint16(), r.Uvarint32(), r.Uvarint()
	l.born, l.granted = moment(r.Uvarint()), r.Varint()
	if l.spec.Pinged {
		l.ping = r.pingRecord()
	}
	if r.Len() > 0 {
		l.lockLimit = r.lockLimit()
	}
	if inner.err() != nil || !l.state.lives(l.resumes) {
		r.Fail()
	}
	return l
}

func appendHoldRecord(dst []byte, h *hold) []byte {
	dst = append(dst, record.Version)
	dst = record.AppendUvarints(dst, h.since, h.ends, h.rests)
	return record.AppendString(dst, h.reason)
}

func (r *reader) holdRecord(name serviceName) *hold {
	return &hold{serviceName: name, since: r.Uvarint(), ends: r.Uvarint(), rests: r.Uvarint(), reason: r.Text(), marks: stored}
}

func appendCertificateRecord(dst []byte, c *certificate) []byte {
	dst = record.AppendString(append(dst, record.Version), c.key)
	return appendCertificate(binary.AppendUvarint(dst, c.ended), &c.Certificate)
}

func (r *reader) certificateRecord() *certificate {
	return &certificate{key: r.Text(), ended: r.Uvarint(), Certificate: r.certificate(), marks: stored}
}
