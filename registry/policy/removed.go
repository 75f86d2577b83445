package policy

import (
	"slices"

	"github.com/rollcall/rollcall/registry/core"
)

// MaxRemovedServers is how many removed servers are kept. It is part of the rules.
const MaxRemovedServers = 256

// RecordRemoval records that a server was removed.
func (s *Store) RecordRemoval(server string) core.Code {
	removed := s.removedServers
	if slices.Contains(removed, server) {
		return core.Duplicate
	}

	excess := max(0, len(removed)+1-MaxRemovedServers)
	s.removedServers = append(slices.Clone(removed[excess:]), server)
	return core.OK
}

// RemovedServers returns the recorded servers, oldest first. The slice is shared and never changes.
func (r *Reader) RemovedServers() []string { return r.removedServers }
