//go:build !linux || race

package rawio

import "net"

// Wrap returns c. The benefit was measured on Linux only, and the race detector relies on the calls of package net.
func Wrap(c net.Conn) net.Conn { return c }
