package raftstore

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/watchdog"
)

// The keys under which hashicorp/raft stores its term and its last vote.
const (
	keyCurrentTerm   = "CurrentTerm"
	keyVoteTerm      = "LastVoteTerm"
	keyVoteCandidate = "LastVoteCand"
)

// Set stores one of Raft's own values, see format.LogHead.Stable.
func (s *logStore) Set(key, value []byte) error {
	return s.setAll(map[string][]byte{string(key): bytes.Clone(value)})
}

// setAll stores values in one transaction.
func (s *logStore) setAll(values map[string][]byte) error {
	s.writeLock.Lock()
	defer s.writeLock.Unlock()
	head := s.currentHead()
	head.Stable = maps.Clone(head.Stable)
	maps.Copy(head.Stable, values)
	err := s.commit("stable store", &head, func(*bolt.Tx) error { return nil })
	if err != nil {
		return fmt.Errorf("store %s: %w", strings.Join(slices.Sorted(maps.Keys(values)), " and "), err)
	}
	return nil
}

// Get returns one of Raft's own values, empty if it was never set.
func (s *logStore) Get(key []byte) ([]byte, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return append([]byte(nil), s.head.Stable[string(key)]...), nil
}

// SetUint64 stores a number. It writes nothing if the number is stored already, because
// Raft stores its term again at every start.
func (s *logStore) SetUint64(key []byte, v uint64) error {
	if old, err := s.GetUint64(key); err == nil && old == v {
		return nil
	}
	return s.Set(key, binary.BigEndian.AppendUint64(nil, v))
}

// GetUint64 returns a number, 0 if it was never set.
func (s *logStore) GetUint64(key []byte) (uint64, error) {
	b, _ := s.Get(key)
	switch len(b) {
	case 0:
		return 0, nil
	case 8:
		return binary.BigEndian.Uint64(b), nil
	}
	return 0, fmt.Errorf("%s is not a number: %w", key, format.ErrCorrupt)
}

// raftValues is the stable store that a running Raft uses.
type raftValues struct {
	*logStore
	raftStopping <-chan struct{} // see Store.raftStopping
	voteTerm     uint64          // of the vote that Raft is storing; only its main loop uses it
}

// Set stores a value. It stores the candidate of a vote together with the term, which Raft passes
// first. After a crash between two writes, the node would take its previous vote for one in the new
// term, and confirm it without comparing logs (hashicorp/raft#661).
func (v *raftValues) Set(key, value []byte) error {
	if string(key) != keyVoteCandidate {
		return v.logStore.Set(key, value)
	}
	return v.setAll(map[string][]byte{keyVoteTerm: binary.BigEndian.AppendUint64(nil, v.voteTerm), keyVoteCandidate: bytes.Clone(value)})
}

// SetUint64 stores a number, see logStore.SetUint64. Raft panics if it cannot store its
// term, so this method does not return such an error.
//
// If the disk is full, it tries again; the watchdog forgives two such errors. After any
// other error the watchdog has asked the node to stop, and the method waits for that.
// Then it returns nil. That is safe, because no other node learns of the term any more,
// and no vote is stored.
func (v *raftValues) SetUint64(key []byte, n uint64) error {
	if string(key) == keyVoteTerm {
		v.voteTerm = n // see Set
		return nil
	}
	for {
		err := v.logStore.SetUint64(key, n)
		if err == nil || string(key) != keyCurrentTerm {
			return err
		}
		again := time.After(watchdog.FullDiskRetry)
		if v.disk.WriteError() != nil {
			again = nil
		}
		select {
		case <-again:
		case <-v.raftStopping:
			return nil
		}
	}
}

// foundingInterrupted says whether Raft has stored the term of a founding, and nothing
// else.
func (s *logStore) foundingInterrupted() bool {
	head := s.currentHead()
	term, err := s.GetUint64([]byte(keyCurrentTerm))
	return head.Last == 0 && len(head.Stable) == 1 && term == 1 && err == nil
}
