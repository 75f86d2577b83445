package raftfix

import (
	"bytes"
	"encoding/binary"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/watchdog"
)

// The keys under which hashicorp/raft stores its term and its last vote.
const (
	KeyCurrentTerm   = "CurrentTerm"
	keyVoteTerm      = "LastVoteTerm"
	keyVoteCandidate = "LastVoteCand"
)

// StableStore is the stable store that a running Raft uses.
type StableStore struct {
	raft.StableStore
	SetAll   func(values map[string][]byte) error // stores values in one transaction
	Disk     *watchdog.Watchdog                   // sees the writes of the store
	Stopping <-chan struct{}                      // closed after Raft was told to stop and its transport was closed

	voteTerm uint64 // of the vote that Raft is storing; only its main loop uses it
}

// Set stores a value. It stores the candidate of a vote together with the term, which Raft passes
// first. After a crash between two writes, the node would take its previous vote for one in the new
// term, and confirm it without comparing logs (hashicorp/raft#661).
func (s *StableStore) Set(key, value []byte) error {
	if string(key) != keyVoteCandidate {
		return s.StableStore.Set(key, value)
	}
	return s.SetAll(map[string][]byte{keyVoteTerm: binary.BigEndian.AppendUint64(nil, s.voteTerm), keyVoteCandidate: bytes.Clone(value)})
}

// SetUint64 stores a number. Raft panics if it cannot store its term, so this method does not
// return such an error.
//
// If the disk is full, it tries again; the watchdog forgives two such errors. After any
// other error the watchdog has asked the node to stop, and the method waits for that.
// Then it returns nil. That is safe, because no other node learns of the term any more,
// and no vote is stored.
func (s *StableStore) SetUint64(key []byte, n uint64) error {
	if string(key) == keyVoteTerm {
		s.voteTerm = n // see Set
		return nil
	}
	for {
		err := s.StableStore.SetUint64(key, n)
		if err == nil || string(key) != KeyCurrentTerm {
			return err
		}
		again := time.After(watchdog.FullDiskRetry)
		if s.Disk.WriteError() != nil {
			again = nil
		}
		select {
		case <-again:
		case <-s.Stopping:
			return nil
		}
	}
}
