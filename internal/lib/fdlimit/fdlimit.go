// Package fdlimit keeps clients from taking the last file descriptors of the process, which
// a node needs for its snapshots and its peers.
package fdlimit

import "net"

// maxReserved is how many descriptors are reserved, unless that is over a quarter of the limit.
const maxReserved = 128

// Accept is l.Accept, except that it fails with EMFILE while only reserved descriptors are
// free. New connections wait in the kernel's backlog meanwhile.
func Accept(l net.Listener) (net.Conn, error) {
	if err := checkReserve(l); err != nil {
		return nil, &net.OpError{Op: "accept", Net: l.Addr().Network(), Addr: l.Addr(), Err: err}
	}
	return l.Accept()
}
