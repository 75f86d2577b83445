package incident

const (
	// recentMS is for how long a recent remembers a value at least.
	recentMS = takeoverWindowMS
	// maxRecent limits the ids of one generation.
	maxRecent = 100_000
)

// recent remembers a value per id for a while, in two generations.
type recent[T any] struct {
	young, old map[key]T
	since      int64 // when young began
}

func (r *recent[T]) get(ns, id string) T {
	if v, ok := r.young[key{ns: ns, name: id}]; ok {
		return v
	}
	return r.old[key{ns: ns, name: id}]
}

func (r *recent[T]) put(ns, id string, v T, now int64) {
	if r.young == nil || now-r.since > recentMS || len(r.young) >= maxRecent {
		r.old = r.young
		r.young = map[key]T{}
		r.since = now
	}
	r.young[key{ns: ns, name: id}.clone()] = v
}
