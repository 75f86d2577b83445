// Package core declares the state and the types that all topics share: the position in the log, the clocks, the
// rules levels, the digest and the result codes.
package core

import "math"

// State is the shared part of the replicated state. Topics take revisions and update Sum. Only
// package registry changes the other fields.
type State struct {
	Index     uint64 // Raft index of the last entry applied
	Term      uint64 // its Raft term
	Revision  uint64 // of the last change
	First     uint64 // the revision at which the cluster began
	ClusterMS uint64 // cluster time, in milliseconds
	Wall      int64  // wall time of the last entry, in Unix milliseconds
	Rules     uint32 // rules level
	// Sum is the sum of the hashes of all records, from which the digest is made. Code that changes
	// a record subtracts its old hash and adds the new one.
	Sum uint64
}

// NextRevision counts one change and returns its revision.
func (s *State) NextRevision() uint64 {
	s.Revision++
	return s.Revision
}

// AddMS adds milliseconds to a cluster time, without overflow.
func AddMS(at, ms uint64) uint64 { return at + min(ms, math.MaxUint64-at) }
