//go:build !linux && !darwin

package fdlimit

import "net"

// checkReserve reserves nothing on this system.
func checkReserve(net.Listener) error { return nil }

// IsBelow reports whether the process may open fewer than n files, which is unknown here.
func IsBelow(int) bool { return false }
