package expiry

import "time"

// role says whether this node may judge.
type role struct {
	led     uint64    // Raft term in which this node leads, 0 for none
	term    uint64    // term of the Serve by which this node judges
	serving bool      // this Serve has been applied
	since   LeaseTime // when it was applied
}

// Lead notes a won election. The node does not judge before its Serve is applied.
func (d *Tracker) Lead(term uint64) {
	if term != d.role.led {
		d.role = role{led: term, since: longAgo}
		d.storm = newStorm()
	}
}

func (d *Tracker) Depose() {
	d.role = role{since: longAgo}
	d.commits = slowCommits{}
	d.storm = newStorm()
	d.noteCommitStall(d.clock.now, false)
}

// Serving returns the term in which this node serves, or false.
func (d *Tracker) Serving() (term uint64, ok bool) {
	return d.role.term, d.role.serving
}

// mayDecide tells whether this node may decide about leases at mono.
func (d *Tracker) mayDecide(mono time.Duration) bool {
	return d.role.serving && d.pauses.mayExpire() && !d.clock.behind(mono)
}
