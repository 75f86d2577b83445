package expiry

import "time"

// role says whether this node may decide about leases.
type role struct {
	led     uint64    // Raft term in which this node leads, 0 for none
	term    uint64    // term of the Serve by which this node serves
	serving bool      // this Serve has been applied
	since   LeaseTime // when it was applied
}

// Lead notes a won election. The node does not serve before its Serve is applied.
func (t *Tracker) Lead(term uint64) {
	if term != t.role.led {
		t.role = role{led: term, since: longAgo}
		t.storm = newStorm()
	}
}

// Depose notes that this node has stopped leading.
func (t *Tracker) Depose() {
	t.role = role{since: longAgo}
	t.commits = slowCommits{}
	t.storm = newStorm()
	t.noteCommitStall(t.clock.now, false)
}

// Serving returns the term in which this node serves, or false.
func (t *Tracker) Serving() (term uint64, ok bool) {
	return t.role.term, t.role.serving
}

// mayDecide reports whether this node may decide about leases at mono.
func (t *Tracker) mayDecide(mono time.Duration) bool {
	return t.role.serving && t.pauses.mayExpire() && !t.clock.behind(mono)
}
