package catalog

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/lease"
)

// IsDisplaced tells whether the registration of a service is over because of its lease l:
// another holder has taken the id, or the lease has ended and no pass can grant it again.
func (r *Record) IsDisplaced(l *lease.Lease) bool {
	if l == nil {
		return r.MainCheck().TTL == 0
	}
	return !IsMarked(l)
}

// marker is in the meta of the leases of services that were registered here.
var marker = lease.Pair{Key: "registered-by", Value: "consul"}

// IsMarked tells whether a lease belongs to a record. l may be nil. A ticket can copy the marker,
// but has no records.
func IsMarked(l *lease.Lease) bool {
	return l != nil && slices.Contains(l.Spec.Meta, marker) && !l.ByTicket()
}

// LeaseSpec describes a service to other readers, without the tags and meta that exceed the
// limits of a lease.
func (s *Service) LeaseSpec(host string) lease.Spec {
	spec := lease.Spec{Service: LeaseService(s.Service), Address: cmp.Or(s.Address, host), Port: s.DefaultPort(), Meta: []lease.Pair{marker}}
	if s.Watched {
		spec = lease.Spec{Service: WatchersOf(spec.Service), Meta: spec.Meta}
	}

	for _, tag := range s.Tags {
		if len(spec.Tags) < wire.MaxTags && IsText(tag, wire.MaxTag) && !slices.Contains(spec.Tags, tag) {
			spec.Tags = append(spec.Tags, tag)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(s.Meta)) {
		if len(spec.Meta) < wire.MaxMetaPairs && IsText(key, wire.MaxMetaKey) && len(s.Meta[key]) <= wire.MaxMetaValue &&
			key != marker.Key && (lease.Pair{Key: key, Value: s.Meta[key]}) != drainMark {
			spec.Meta = append(spec.Meta, lease.Pair{Key: key, Value: s.Meta[key]})
		}
	}
	slices.SortFunc(spec.Meta, func(a, b lease.Pair) int { return strings.Compare(a.Key, b.Key) })
	return spec
}

// IsText tells whether text has 1 to limit bytes and no control characters.
func IsText(text string, limit int) bool {
	return text != "" && len(text) <= limit && !strings.ContainsFunc(text, unicode.IsControl)
}
