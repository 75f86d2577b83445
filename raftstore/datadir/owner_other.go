//go:build !unix

package datadir

// restoreOwner does nothing: on this system, new files inherit their permissions.
func restoreOwner(string) error { return nil }
