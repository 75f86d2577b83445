//go:build !linux

package boltfile

import (
	bolt "go.etcd.io/bbolt"
)

// Unmap does nothing on this system.
func Unmap(*bolt.Tx) error { return nil }

// addressLimit does not know the limit on this system.
func addressLimit() uint64 { return 0 }

// prefetch does nothing on this system.
func prefetch([]byte) {}
