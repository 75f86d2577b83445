package health

import "sort"

// spares has the times of the registrations that added an instance to a service, in order. Each
// can stand in for one instance that ends soon after it.
type spares []spare

type spare struct {
	at   int64
	skip int // if it was taken: the distance to a later spare, before which all are taken
}

func (s *spares) add(at int64) { *s = append(*s, spare{at: at}) }

// take uses up the first spare that came at or after a time, and reports whether there was one.
func (s spares) take(earliest int64) bool {
	first := sort.Search(len(s), func(i int) bool { return s[i].at >= earliest })
	free := first
	for free < len(s) && s[free].skip > 0 {
		free += s[free].skip
	}
	for i := first; i < free; { // shorten the way, so that a mass death takes linear time
		next := i + s[i].skip
		s[i].skip, i = free-i, next
	}
	if free == len(s) {
		return false
	}
	s[free].skip = 1
	return true
}
