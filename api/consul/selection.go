package consul

import (
	"cmp"
	"hash/maphash"
	"reflect"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/consul/internal/filter"
)

// rowsOf returns the rows that an answer has of an instance before ?filter applies.
type rowsOf[T any] func(*request, *view, *instance) []T

// rowSource is a rowsOf of any type.
type rowSource interface {
	rowType() reflect.Type
	// match returns the numbers of the rows that pass the filter.
	match(*request, *view, *instance, filter.Filter) []int
}

func (rowsOf[T]) rowType() reflect.Type { return reflect.TypeFor[T]() }

func (of rowsOf[T]) match(r *request, v *view, in *instance, f filter.Filter) (passed []int) {
	rows := of(r, v, in)
	for i := range rows {
		if f.Matches(&rows[i]) {
			passed = append(passed, i)
		}
	}
	return passed
}

// list returns the rows of a view.
func (of rowsOf[T]) list(r *request, v *view) []T {
	list := []T{}
	for _, in := range slices.Concat(v.hosts, v.instances) {
		for i, row := range of(r, v, in) {
			if v.matched == nil || v.matched[match{in.stamp, i}] {
				list = append(list, row)
			}
		}
	}
	return list
}

// selection is what the filter of one query has matched, so that it needs to see only instances that
// are newer. It never changes, and keeps no instance from being collected.
type selection struct {
	filter  filter.Filter
	matches []match // in the order of the journal
	stamp   uint64  // the last of the journal that it has seen
	seen    uint64  // the index of the topic at that time
	sum     uint64  // of the hashes of what the answer shows of each match
	digest  uint64  // the same without repetitions
	index   uint64  // of the answer: one at which the topic gave the same answer
}

// match is a row of an instance.
type match struct {
	stamp uint64
	row   int
}

const matchBytes = 16

func (s *selection) size() int { return s.filter.Size + cap(s.matches)*matchBytes }

// isCurrent tells whether the selection is right for a topic that has an index, and for a client
// that has seen the index after. Of an index that it has not given, it cannot know whether
// something matched then that has come and gone since. s may be nil.
func (s *selection) isCurrent(index, after uint64) bool {
	return s != nil && s.seen >= index && (after <= s.index || s.index == s.seen)
}

// carryOver gives next the matches of old that are still there. It returns the instance of each,
// and the instances of the topic that old has not seen. old may be nil.
func (m *mirror) carryOver(t topic, old, next *selection) (kept, fresh []*instance) {
	if old == nil {
		var all view
		m.copyTopic(t, &all)
		return nil, append(all.hosts, all.instances...)
	}
	next.matches, kept = make([]match, 0, len(old.matches)+1), make([]*instance, 0, len(old.matches)+1)
	rest := m.journal.entries
	for _, was := range old.matches {
		if rest = rest.from(was.stamp); len(rest) > 0 && rest[0].stamp == was.stamp && rest[0].in != nil {
			next.matches, kept = append(next.matches, was), append(kept, rest[0].in)
		}
	}
	for _, e := range rest.from(old.stamp + 1) {
		if e.in != nil && (t == topicAll || serviceTopic(e.in.service.Service) == t) {
			fresh = append(fresh, e.in)
		}
	}
	return kept, fresh
}

// refreshSelection brings the selection of a query up to date, and also returns a view without
// instances, and the instance of each match. The caller has the turn for filters.
func (f *frontend) refreshSelection(r *request, q queryRoute, after uint64) (next *selection, v *view, kept []*instance, err error) {
	var (
		m     = f.mirror
		key   = r.cacheKey(0)
		old   *selection
		fresh []*instance
	)
	m.read(func() {
		key.era = m.era
		old, v = f.answers.selections.get(key), m.newView(q.topic)
		next = &selection{stamp: m.journal.last, seen: v.index, index: v.index}
		if q.byListing {
			next.index = m.indexOf(topicNames)
		}
		kept, fresh = m.carryOver(q.topic, old, next)
	})
	if old != nil {
		next.filter = old.filter
	} else if next.filter, err = r.parseFilter(q.rows.rowType()); err != nil {
		return nil, nil, nil, err
	}
	slices.SortFunc(fresh, func(a, b *instance) int { return cmp.Compare(a.stamp, b.stamp) })
	began := time.Now()
	for _, in := range fresh {
		for _, row := range q.rows.match(r, v, in, next.filter) {
			next.matches, kept = append(next.matches, match{in.stamp, row}), append(kept, in)
		}
		if time.Since(began) > filterWithin {
			return nil, nil, nil, errSlowFilter
		}
	}
	next.summarize(m.seed, kept, q.byListing, old)
	if old != nil && !q.byListing && next.digest == old.digest && after <= old.index {
		next.index = old.index
	}
	f.answers.selections.put(key, next, next.size())
	return next, v, kept, nil
}

// summarize sets sum and digest. old, which may be nil, can save work.
func (s *selection) summarize(seed maphash.Seed, instances []*instance, byListing bool, old *selection) {
	for _, in := range instances {
		if byListing {
			s.sum += in.listing
		} else {
			s.sum += maphash.Comparable(seed, in.stamp)
		}
	}
	switch {
	case !byListing:
		s.digest = s.sum
	case old != nil && old.sum == s.sum:
		s.digest = old.digest
	default:
		listings := make(map[uint64]bool, len(instances))
		for _, in := range instances {
			if !listings[in.listing] {
				listings[in.listing] = true
				s.digest += in.listing
			}
		}
	}
}

// renderSelection renders what the filter of a query matches. The index of a listing often moves
// while its body stays the same, so it reuses the body of old, which may be nil.
func (f *frontend) renderSelection(r *request, q queryRoute, old *answer) (*answer, error) {
	selected, v, instances, err := f.refreshSelection(r, q, 0)
	if err != nil {
		return nil, err
	}
	if q.byListing && old != nil && old.digest == selected.digest {
		same := *old
		same.index = selected.index
		return &same, nil
	}
	v.index, v.matched = selected.index, make(map[match]bool, len(instances))
	for _, row := range selected.matches {
		v.matched[row] = true
	}
	for _, in := range slices.Compact(instances) {
		if in.isHost() {
			v.hosts = append(v.hosts, in)
		} else {
			v.instances = append(v.instances, in)
		}
	}
	v.sort()
	a, err := f.renderView(r, q, v)
	if err == nil {
		a.digest = selected.digest
	}
	return a, err
}
