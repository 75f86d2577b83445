//go:build !linux && !darwin

package fdlimit

import "net"

// checkReserve reserves nothing on this system.
func checkReserve(net.Listener) error { return nil }
