//go:build !linux

package raftstore

import (
	bolt "go.etcd.io/bbolt"
)

// unmap does nothing on this system.
func unmap(*bolt.Tx) error { return nil }

// addressLimit does not know the limit on this system.
func addressLimit() uint64 { return 0 }

// prefetch does nothing on this system.
func prefetch([]byte) {}
