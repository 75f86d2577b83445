package catalog

import (
	"strings"

	"github.com/rollcall/rollcall/registry/lease"
)

// A watched service runs elsewhere, and agents only probe it. Each agent's lease for it is a watcher. Watchers have
// no address, and are in a service of their own, so no reader can take one for an instance.

// watchedSuffix follows the name of a watched service in the service of its watchers. No registration can have a colon there.
const watchedSuffix = ":watched"

// WatchersOf returns the service of the leases that watch a service.
func WatchersOf(service string) string { return service + watchedSuffix }

// CutWatched undoes WatchersOf. It returns any other service as it is, and false.
func CutWatched(leaseService string) (name string, isWatched bool) {
	return strings.CutSuffix(leaseService, watchedSuffix)
}

// ServiceName returns the name by which people, silences and tokens know the service of a lease.
func ServiceName(leaseService string) string {
	name, _ := CutWatched(leaseService)
	return name
}

// IsWatched reports whether a record, which may be nil, is that of a watched service.
func (r *Record) IsWatched() bool { return r != nil && r.Service != nil && r.Service.Watched }

// HasWatchedRecord is IsWatched for the record in a lease. It decodes nothing.
func HasWatchedRecord(l *lease.Lease) bool {
	return strings.Contains(l.Spec.Address, `"Watched":true`)
}
