package registry

import "cmp"

// The limits of certificates until a Serve sets others.
const (
	defaultCertificateMS  = 24 * 60 * 60 * 1000
	defaultCertificateMax = 100_000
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
	marks mark
	next  *certificate // the certificate of the next lease that ended
}

// keyed is an Idempotency-Key with the id for which it was used.
type keyed struct {
	Identity
	key string
}

// certificates holds the kept certificates. Those of children have a list of their own, with the
// same limits, so that short-lived children do not push out the others.
type certificates struct {
	lists   [2]certificateList // of other leases, and of children
	made    int                // certificates added since old ones were last forgotten
	byEpoch map[uint64]*certificate
	byKey   map[keyed]*certificate
}

// certificateList is a list of certificates, oldest first.
type certificateList struct {
	oldest, last *certificate
	count        int
	detailBytes  int
	newest       map[Identity]*certificate
}

func newCertificates() *certificates {
	k := &certificates{byEpoch: make(map[uint64]*certificate), byKey: make(map[keyed]*certificate)}
	for i := range k.lists {
		k.lists[i].newest = make(map[Identity]*certificate)
	}
	return k
}

func (c *certificate) identity() Identity { return Identity{c.NS, c.ID} }
func (c *certificate) keyed() keyed       { return keyed{c.identity(), c.key} }

// newest returns the newest certificate of an id, or nil.
func (k *certificates) newest(ns, id string) *certificate {
	a, b := k.lists[0].newest[Identity{ns, id}], k.lists[1].newest[Identity{ns, id}]
	if a == nil || b != nil && b.Revision > a.Revision {
		return b
	}
	return a
}

// add appends the certificate of the lease that ended last.
func (k *certificates) add(c *certificate) {
	ties := c.details.ties()
	list := &k.lists[boolBit(ties.IsChild(), 1)]
	if list.last == nil {
		list.oldest = c
	} else {
		list.last.next = c
	}
	list.last = c
	list.count++
	list.detailBytes += len(c.details)
	list.newest[c.identity()] = c
	k.made++
	k.byEpoch[c.Epoch] = c
	if c.key != "" {
		k.byKey[c.keyed()] = c
	}
}

// forgetOldest forgets the oldest certificate of a list.
func (k *certificates) forgetOldest(list *certificateList) {
	c := list.oldest
	if list.oldest = c.next; list.oldest == nil {
		list.last = nil
	}
	list.count--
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
	r.Mail = r.Mail.withDefaults()
	return r
}

// setRetention sets the limits of what is kept.
func (s *State) setRetention(r Retention) {
	s.retention, s.kept = r, r.withDefaults()
}

// forgetCertificates drops certificates that are too old, too many or too large, in bounded steps.
func (s *State) forgetCertificates() {
	k, keep := s.certificates, &s.kept
	for i := range k.lists {
		list := &k.lists[i]
		for steps := forgetFloor + 2*k.made; steps > 0 && list.oldest != nil; steps-- {
			old := list.oldest
			if list.count <= int(keep.CertificateMax) && list.detailBytes <= maxDetailBytes && s.clusterMS-old.ended <= keep.CertificateMS {
				break
			}
			k.forgetOldest(list)
			s.sum -= digestCertificate(old)
			s.image.recordLost(KindCertificate, old.Revision, old.marks)
		}
	}
	k.made = 0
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
