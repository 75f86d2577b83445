package catalog

import (
	"maps"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/lease"
)

// MetaExit is the key under which a lease has its Exit. The agent or rollcall run sets it just before the lease
// leaves, so it reaches the end record through nodes of any version.
const MetaExit = "rollcall_exit"

// Exit says why a lease leaves cleanly. Without one, the instance was stopped.
type Exit string

// The values of Exit. They are stored in end records, so their texts must not change.
const (
	// ExitFinished is an exit with 0 of the command of rollcall run, or of a container that Docker does not restart.
	ExitFinished Exit = "finished"
	// ExitRemoved is the same for docker run --rm, whose runs usually have different names.
	ExitRemoved Exit = "finished and removed"
	// ExitRecycled is neither a success nor a stop, because Docker starts the container again.
	ExitRecycled Exit = "recycled"
	// ExitRetired says that the instance was removed from its agent's file, and will not return.
	ExitRetired Exit = "retired"
)

// IsSuccess reports whether the instance has done its work.
func (x Exit) IsSuccess() bool { return x == ExitFinished || x == ExitRemoved }

// IsEndOfWork reports whether the instance has ended by itself.
func (x Exit) IsEndOfWork() bool { return x.IsSuccess() || x == ExitRecycled }

// WithExit returns a copy of the service that has an exit in its meta. The other pairs are dropped if a lease
// could not hold them all.
func (s *Service) WithExit(x Exit) *Service {
	const reserved = 3 // the exit, marker and drainMark

	marked := *s
	marked.Meta = map[string]string{}
	if len(s.Meta)+reserved <= wire.MaxMetaPairs {
		maps.Copy(marked.Meta, s.Meta)
	}
	marked.Meta[MetaExit] = string(x)
	return &marked
}

// RetiredRecord returns the last record of a retired instance on an agent's node. Its lease drains.
func RetiredRecord(node string, s *Service) *Record {
	drain := Check{
		ID: MaintenancePrefix + s.ID, Name: "Service file", Type: "maintenance", Status: Critical,
		Notes: "The instance was removed from its agent's file",
	}
	return &Record{OnNode: node, ByAgent: true, Service: s.WithExit(ExitRetired), Checks: []Check{drain}}
}

// IsRetired reports whether a lease, which may be nil, has ExitRetired.
func IsRetired(l *lease.Lease) bool {
	return l != nil && Exit(l.Spec.MetaValue(MetaExit)) == ExitRetired
}
