//go:build !unix

package raftstore

// restoreOwner does nothing: on this system, new files inherit their permissions.
func restoreOwner(string) error { return nil }
