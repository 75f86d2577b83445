package query

import "github.com/rollcall/rollcall/registry/lease"

const (
	CandidatesMax = candidatesMax
	ChangedMax    = changedMax
)

func (q *Query) SmallestSet(leases *lease.Reader) (lease.Set, bool) { return q.smallestSet(leases) }
