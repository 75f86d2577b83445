package lease

import (
	"context"
	"errors"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

const (
	probeTimeout = time.Second
	probeLinger  = 250 * time.Millisecond // for a proxy to hang up

	errRefusedOnWindows = syscall.Errno(10061) // WSAECONNREFUSED
)

// A portState is what a TCP connection says about an instance.
type portState int

const (
	portUnknown portState = iota // it drains, has no port, or cannot be reached from here
	portClosed
	portOpen
)

// probePort connects to an instance, and sends nothing.
func probePort(ctx context.Context, l *wire.Lease) portState {
	address := clientsdk.ReadyAddress(l)
	if address == "" {
		return portUnknown
	}

	// The end of the wait must not make a closed port look unreachable.
	dialer := net.Dialer{Timeout: probeTimeout}
	conn, err := dialer.DialContext(context.WithoutCancel(ctx), "tcp", address)
	if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, errRefusedOnWindows) || errors.Is(err, syscall.ECONNRESET) {
		return portClosed
	} else if err != nil {
		return portUnknown
	}
	defer conn.Close()

	// Docker's proxy accepts each connection to a published port, and closes it if the container refuses.
	_ = conn.SetReadDeadline(time.Now().Add(probeLinger)) // fails only after Close
	if _, err := conn.Read(make([]byte, 1)); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		return portClosed
	}
	return portOpen
}
