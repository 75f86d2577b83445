package localcluster

import (
	"fmt"
	"math/rand/v2"
	"net"
)

// Reserved ports lie below the range from which systems choose the ports of outgoing
// connections. Otherwise such a connection could take the port of a node that is down.
const (
	firstPort = 20_000
	portPairs = 5_000
)

// Ports reserves ports on loopback against every other Ports on this machine, also in
// other processes. The lock on a port is a socket bound to the port below it, so a
// reservation lasts while a node restarts and ends when this program dies. The zero value
// is ready for use by one goroutine.
type Ports struct{ locks []net.PacketConn }

// Reserve returns a port that is free for TCP and UDP.
func (p *Ports) Reserve() (port int, err error) {
	for range 1_000 {
		port = firstPort + 2*rand.N(portPairs) + 1
		var lock net.PacketConn
		if lock, err = net.ListenPacket("udp", Loopback(port-1)); err != nil {
			continue
		}
		if err = CheckFree(Loopback(port)); err == nil {
			p.locks = append(p.locks, lock)
			return port, nil
		}
		lock.Close()
	}
	return 0, fmt.Errorf("no free port on loopback: %w", err)
}

// Release ends all reservations.
func (p *Ports) Release() {
	for _, lock := range p.locks {
		lock.Close()
	}
	p.locks = nil
}

// Loopback returns the address of a port on 127.0.0.1.
func Loopback(port int) string { return fmt.Sprint("127.0.0.1:", port) }

// CheckFree fails if the address is in use for TCP or UDP.
func CheckFree(addr string) error {
	tcp, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	defer tcp.Close()
	udp, err := net.ListenPacket("udp", addr)
	if err != nil {
		return err
	}
	return udp.Close()
}
