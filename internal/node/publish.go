package node

import "github.com/rollcall/rollcall/registry"

// publishOutcome publishes the events of an applied entry and updates the metrics. It
// runs under the replica's lock.
func (n *Node) publishOutcome(o registry.Outcome) {
	n.hub.Publish(&o)
	if len(o.Events) > 0 { // a short TTL may have begun, or the end of many children
		n.activity.Note()
	}
	n.metrics.countOutcome(&o)
	n.metrics.progress.NoteApplied()
	n.metrics.locks.Observe(o.Acquired, n.metrics.progress.CaughtUp())
}

// publishRestore is publishOutcome for a snapshot or a backup that has replaced the replica.
func (n *Node) publishRestore(revision uint64) {
	n.hub.Reset(revision)
	n.metrics.progress.NoteApplied()
	n.metrics.locks.Reload()
}
