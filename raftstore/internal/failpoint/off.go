//go:build !failpoint

package failpoint

// At does nothing in this build. In a build with the tag failpoint it can end the
// process, see on.go.
func At(string, string) {}

// Tuned returns the normal value. In a build with the tag failpoint the
// environment can replace it.
func Tuned(_ string, normal uint64) uint64 { return normal }
