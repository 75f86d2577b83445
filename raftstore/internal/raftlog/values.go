package raftlog

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"

	bolt "go.etcd.io/bbolt"

	"github.com/rollcall/rollcall/raftstore/internal/format"
	"github.com/rollcall/rollcall/raftstore/internal/raftfix"
)

// Set stores one of Raft's own values, see format.LogHead.Stable.
func (s *Store) Set(key, value []byte) error {
	return s.SetAll(map[string][]byte{string(key): bytes.Clone(value)})
}

// SetAll stores values in one transaction.
func (s *Store) SetAll(values map[string][]byte) error {
	s.writeLock.Lock()
	defer s.writeLock.Unlock()
	head := s.Head()
	head.Stable = maps.Clone(head.Stable)
	maps.Copy(head.Stable, values)
	err := s.commit("stable store", &head, func(*bolt.Tx) error { return nil })
	if err != nil {
		return fmt.Errorf("store %s: %w", strings.Join(slices.Sorted(maps.Keys(values)), " and "), err)
	}
	return nil
}

// Get returns one of Raft's own values, empty if it was never set.
func (s *Store) Get(key []byte) ([]byte, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return append([]byte(nil), s.head.Stable[string(key)]...), nil
}

// SetUint64 stores a number. It writes nothing if the number is stored already, because
// Raft stores its term again at every start.
func (s *Store) SetUint64(key []byte, v uint64) error {
	if old, err := s.GetUint64(key); err == nil && old == v {
		return nil
	}
	return s.Set(key, binary.BigEndian.AppendUint64(nil, v))
}

// GetUint64 returns a number, 0 if it was never set.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	b, _ := s.Get(key)
	switch len(b) {
	case 0:
		return 0, nil
	case 8:
		return binary.BigEndian.Uint64(b), nil
	}
	return 0, fmt.Errorf("%s is not a number: %w", key, format.ErrCorrupt)
}

// BootstrapInterrupted reports whether Raft has stored the term of a bootstrap, and nothing else.
func (s *Store) BootstrapInterrupted() bool {
	head := s.Head()
	term, err := s.GetUint64([]byte(raftfix.KeyCurrentTerm))
	return head.Last == 0 && len(head.Stable) == 1 && term == 1 && err == nil
}
