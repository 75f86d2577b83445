// Package failpoint ends the process at a named step of a write, and replaces some numbers, so that
// tests can crash the store there. Without the build tag failpoint it does neither.
package failpoint

// SyncsWrites is always true in normal builds.
func SyncsWrites() bool { return Tuned("sync", 1) != 0 }
