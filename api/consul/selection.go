package consul

import (
	"hash/maphash"
	"reflect"
	"slices"
	"time"
)

// rowsOf returns the rows that an answer has of an instance before ?filter applies. They are fewer
// than the bits of a mask.
type rowsOf[T any] func(*request, *view, *instance) []T

// rowSource is a rowsOf of any type.
type rowSource interface {
	rowType() reflect.Type
	// match returns a bit for each row that passes the filter.
	match(*request, *view, *instance, *filter) uint32
}

func (rowsOf[T]) rowType() reflect.Type { return reflect.TypeFor[T]() }

func (of rowsOf[T]) match(r *request, v *view, in *instance, f *filter) (mask uint32) {
	rows := of(r, v, in)
	for i := range rows {
		if f.matches(&rows[i]) {
			mask |= 1 << i
		}
	}
	return mask
}

// list returns the rows of a view.
func (of rowsOf[T]) list(r *request, v *view) []T {
	list := []T{}
	for _, in := range slices.Concat(v.hosts, v.instances) {
		for i, row := range of(r, v, in) {
			if v.masks == nil || v.masks[in]&(1<<i) != 0 {
				list = append(list, row)
			}
		}
	}
	return list
}

// selection is what the filter of one query has matched, so that it needs to see only instances that
// are newer. It never changes, and keeps no instance from being collected.
type selection struct {
	filter  *filter
	matches []match
	stamp   uint64 // the last of the journal that it has seen
	seen    uint64 // the index of the topic at that time
	digest  uint64 // of what the answer shows
	index   uint64 // of the answer: one at which the topic gave the same answer
}

type match struct {
	stamp uint64
	mask  uint32
}

// matchBytes is the size of a match.
const matchBytes = 16

func (s *selection) size() int { return s.filter.size() + cap(s.matches)*matchBytes }

// isCurrent tells whether the selection is right for a topic that has an index, and for a client
// that has seen the index after. Of an index that it has not given, it cannot know whether
// something matched then that has come and gone since. s may be nil.
func (s *selection) isCurrent(index, after uint64) bool {
	return s != nil && s.seen >= index && (after <= s.index || s.index == s.seen)
}

// refreshSelection brings the selection of a query up to date, and also returns the instances of its
// matches, and a view without any. The caller has the turn for filters.
func (s *Server) refreshSelection(r *request, q query, after uint64) (*selection, *view, []*instance, error) {
	var (
		m           = s.mirror
		key         cacheKey
		old         *selection
		next        selection
		v           *view
		kept, fresh []*instance
	)
	m.read(func() {
		key = r.cacheKey(m.era)
		old, v = s.answers.selections.get(key), m.newView(q.topic)
		next = selection{stamp: m.journal.last, seen: v.index, index: v.index}
		if old == nil {
			m.copyTopic(q.topic, v)
			fresh, v.hosts, v.instances = append(v.hosts, v.instances...), nil, nil
			return
		}
		next.matches, kept = make([]match, 0, len(old.matches)+1), make([]*instance, 0, len(old.matches)+1)
		for _, was := range old.matches {
			if in := m.journal.find(was.stamp); in != nil {
				next.matches, kept = append(next.matches, was), append(kept, in)
			}
		}
		for _, e := range m.journal.from(old.stamp + 1) {
			if e.in != nil && (q.topic == topicAll || serviceTopic(e.in.service.Service) == q.topic) {
				fresh = append(fresh, e.in)
			}
		}
	})
	var err error
	if old != nil {
		next.filter = old.filter
	} else if next.filter, err = r.parseFilter(q.rows.rowType()); err != nil {
		return nil, nil, nil, err
	}
	stayed, began := len(kept), time.Now()
	for _, in := range fresh {
		if mask := q.rows.match(r, v, in, next.filter); mask != 0 {
			next.matches, kept = append(next.matches, match{in.stamp, mask}), append(kept, in)
		}
		if time.Since(began) > filterWithin {
			return nil, nil, nil, errSlowFilter
		}
	}
	if old != nil && stayed == len(old.matches) && stayed == len(kept) {
		next.digest = old.digest
	} else {
		next.digest = digestOf(m.seed, kept, q.byListing)
	}
	if old != nil && next.digest == old.digest && after <= old.index {
		next.index = old.index
	}
	s.answers.selections.put(key, &next, next.size())
	return &next, v, kept, nil
}

// digestOf returns a hash of a set of instances, or of their different listings.
func digestOf(seed maphash.Seed, instances []*instance, byListing bool) (sum uint64) {
	listings := make(map[uint64]bool)
	for _, in := range instances {
		if !byListing {
			sum += maphash.Comparable(seed, in.stamp)
		} else if !listings[in.listing] {
			listings[in.listing] = true
			sum += in.listing
		}
	}
	return sum
}

// viewSelection returns a view of what the filter of a query matches.
func (s *Server) viewSelection(r *request, q query) (*view, error) {
	selected, v, instances, err := s.refreshSelection(r, q, 0)
	if err != nil {
		return nil, err
	}
	v.index, v.masks = selected.index, make(map[*instance]uint32, len(instances))
	for i, in := range instances {
		if v.masks[in] = selected.matches[i].mask; in.isHost() {
			v.hosts = append(v.hosts, in)
		} else {
			v.instances = append(v.instances, in)
		}
	}
	v.sort()
	return v, nil
}
