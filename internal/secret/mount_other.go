//go:build !linux

package secret

// isMountedReadOnly is false outside Linux, where no container runtime mounts secrets.
func isMountedReadOnly(string) bool { return false }
