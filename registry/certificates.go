package registry

import (
	"cmp"

	"github.com/rollcall/rollcall/registry/internal/mail"
	"github.com/rollcall/rollcall/registry/internal/record"
)

// The limits of certificates until a Serve sets others.
const (
	defaultCertificateMS  = 24 * 60 * 60 * 1000
	defaultCertificateMax = 100_000
)

// pingedCertificateMS is the least age up to which the certificates of pinged leases are kept, so
// that a monthly job is still missed at its next run. It is part of the rules.
const pingedCertificateMS = 40 * 24 * 60 * 60 * 1000

// The lists of certificates. Each has the whole limits of count and size, so that short-lived
// children do not push out the others, and no other leases push out a dead job.
const (
	plainEnds = iota
	childEnds
	pingedEnds
	endLists
)

// maxDetailBytes limits the details in one list of certificates. It is part of the rules.
const maxDetailBytes = 256 << 20

// forgetFloor is how many certificates, and how many events, one entry may forget in
// addition to twice those that it makes. So a shorter retention takes effect in steps, none
// of which takes long.
const forgetFloor = 1000

// certificate is a kept Certificate, with the fields by which it is found and forgotten.
type certificate struct {
	Certificate
	key   string // idempotency key of the ended epoch
	ended uint64 // cluster time

	dirty  bool // the next Flush writes it
	stored bool // the durable image has it

	previous, next *certificate // in its list
	block          *endBlock
	earlier        uint64 // epoch of the id's previous certificate in its list, which may be forgotten

	queue        *endQueue
	older, newer *certificate // in its queue
}

// endBlock is a run of certificates in a list, which a Sieve can skip.
type endBlock struct {
	summary
	last  *certificate
	added int // it is full at blockSize, even if some were removed
}

// keyed is an Idempotency-Key with the id for which it was used.
type keyed struct {
	Identity
	key string
}

// certificates holds the kept certificates.
type certificates struct {
	lists   [endLists]certificateList
	made    int // certificates added since old ones were last forgotten
	removed int // certificates forgotten since the load
	byEpoch map[uint64]*certificate
	byKey   map[keyed]*certificate
}

// certificateList is a list of certificates, oldest first.
type certificateList struct {
	oldest, last *certificate
	count        int
	detailBytes  int
	newest       map[Identity]*certificate
	shares       endShares
}

func newCertificates() *certificates {
	k := &certificates{byEpoch: make(map[uint64]*certificate), byKey: make(map[keyed]*certificate)}
	for i := range k.lists {
		k.lists[i].newest = make(map[Identity]*certificate)
		k.lists[i].shares.namespaces = make(map[string]*endShare)
	}
	return k
}

func (c *certificate) identity() Identity { return Identity{c.NS, c.ID} }
func (c *certificate) keyed() keyed       { return keyed{c.identity(), c.key} }

// newest returns the newest certificate of an id, or nil.
func (k *certificates) newest(ns, id string) (newest *certificate) {
	for i := range k.lists {
		if c := k.lists[i].newest[Identity{ns, id}]; c != nil && (newest == nil || c.Revision > newest.Revision) {
			newest = c
		}
	}
	return newest
}

// add appends the certificate of the lease that ended last.
func (k *certificates) add(c *certificate) {
	list, ties := &k.lists[plainEnds], c.details.Ties()
	if ties.IsChild() {
		list = &k.lists[childEnds]
	} else if ties.Pinged {
		list = &k.lists[pingedEnds]
	}
	if earlier := list.newest[c.identity()]; earlier != nil {
		c.earlier = earlier.Epoch
	}
	if list.last == nil {
		list.oldest = c
	} else {
		list.last.next = c
	}
	if list.last == nil || list.last.block.added == blockSize {
		c.block = new(endBlock)
	} else {
		c.block = list.last.block
	}
	c.block.last = c
	c.block.added++
	c.previous, list.last = list.last, c
	list.count++
	list.detailBytes += len(c.details)
	list.newest[c.identity()] = c
	list.shares.add(c, c.queueName(&ties))
	k.made++
	k.byEpoch[c.Epoch] = c
	if c.key != "" {
		k.byKey[c.keyed()] = c
	}
}

// remove takes a certificate out of its list. It still leads to the next one.
func (k *certificates) remove(list *certificateList, c *certificate) {
	if c.previous == nil {
		list.oldest = c.next
	} else {
		c.previous.next = c.next
		c.block.summary = summary{} // the rest of the block may stay for long, and needs less memory
	}
	if c.next == nil {
		list.last = c.previous
	} else {
		c.next.previous = c.previous
	}
	if c.block.last == c {
		c.block.last = c.previous
	}
	c.previous, c.block = nil, nil
	list.shares.remove(c)
	list.count--
	k.removed++
	list.detailBytes -= len(c.details)
	if list.newest[c.identity()] == c {
		delete(list.newest, c.identity())
	}
	delete(k.byEpoch, c.Epoch)
	if c.key != "" && k.byKey[c.keyed()] == c {
		delete(k.byKey, c.keyed())
	}
}

// DefaultRetention returns the limits that hold until a Serve sets others.
func DefaultRetention() Retention { return Retention{}.withDefaults() }

// withDefaults returns r with the defaults in place.
func (r Retention) withDefaults() Retention {
	r.CertificateMS = cmp.Or(r.CertificateMS, defaultCertificateMS)
	r.CertificateMax = cmp.Or(r.CertificateMax, defaultCertificateMax)
	r.EventMS = cmp.Or(r.EventMS, defaultEventMS)
	r.EventMax = cmp.Or(r.EventMax, defaultEventMax)
	r.EventBytes = cmp.Or(r.EventBytes, defaultEventBytes)
	r.Mail = MailLimits(mail.Limits(r.Mail).WithDefaults())
	return r
}

// setRetention sets the limits of what is kept.
func (s *State) setRetention(r Retention) {
	s.retention, s.kept = r, r.withDefaults()
	s.mail.SetLimits(mail.Limits(r.Mail))
}

// forgetCertificates drops certificates that are too old, too many or too large, in bounded steps.
// A step also drops the earlier certificates of its id.
func (s *State) forgetCertificates() {
	k, keep := s.certificates, &s.kept
	for i := range k.lists {
		list, age := &k.lists[i], keep.CertificateMS
		if i == pingedEnds {
			age = max(age, pingedCertificateMS)
		}
		for steps := forgetFloor + 2*k.made; steps > 0 && list.oldest != nil; steps-- {
			old := list.oldest
			if s.core.ClusterMS-old.ended <= age {
				if list.count <= int(keep.CertificateMax) && list.detailBytes <= maxDetailBytes {
					break
				}
				if s.core.Rules >= endShareRules {
					old = list.shares.victim()
				}
			}
			if !s.forgetWithEarlier(list, old) {
				break // skipping it could make it the newest end record of its id again
			}
			if i != pingedEnds {
				s.forgetPingedBefore(old)
			}
		}
	}
	k.made = 0
	s.image.dropForgotten()
}

// forgetWithEarlier drops c and the earlier certificates of its id in the list, so that none of
// them becomes the id's newest end again. If children still need one, it drops none and returns false.
func (s *State) forgetWithEarlier(list *certificateList, c *certificate) bool {
	for old := c; old != nil; old = s.certificates.before(old) {
		if s.hasOrphans(old.Epoch) {
			return false
		}
	}
	for old := c; old != nil; old = s.certificates.before(old) {
		s.forgetCertificate(list, old)
	}
	return true
}

// before returns the previous certificate of c's id in its list, or nil.
func (k *certificates) before(c *certificate) *certificate {
	if c.earlier == 0 {
		return nil
	}
	return k.byEpoch[c.earlier]
}

// forgetPingedBefore drops the certificates of an id's pinged leases if c came after them all.
// Otherwise an old death of the job would become the id's newest end again.
func (s *State) forgetPingedBefore(c *certificate) {
	list := &s.certificates.lists[pingedEnds]
	for old := list.newest[c.identity()]; old != nil && old.Revision < c.Revision; old = s.certificates.before(old) {
		s.forgetCertificate(list, old)
	}
}

func (s *State) forgetCertificate(list *certificateList, c *certificate) {
	s.certificates.remove(list, c)
	s.core.Sum -= digestCertificate(c)
	if c.stored {
		s.image.recordLost(record.KindCertificate, c.Revision)
	}
	c.dirty, c.stored = false, false
}

// Certificate returns the newest certificate of an id that is kept.
func (s *State) Certificate(ns, id string) (Certificate, bool) {
	c := s.certificates.newest(ns, id)
	if c == nil {
		return Certificate{}, false
	}
	return c.Certificate, true
}

// CertificateOf returns the certificate of an ended epoch.
func (s *State) CertificateOf(epoch uint64) (Certificate, bool) {
	c := s.certificates.byEpoch[epoch]
	if c == nil {
		return Certificate{}, false
	}
	return c.Certificate, true
}
