package clustertest

import (
	"net"
	"testing"

	"github.com/rollcall/rollcall/internal/localcluster"
)

// NewAdvertising prepares one node that listens on loopback, but advertises another address of this
// machine, which it returns. It skips the test on a machine without one.
func NewAdvertising(t testing.TB, binary string, args ...string) (c *Cluster, host string) {
	t.Helper()
	addrs, err := net.InterfaceAddrs()
	check(t, err)

	for _, addr := range addrs {
		if own, ok := addr.(*net.IPNet); ok && own.IP.IsGlobalUnicast() {
			host = own.IP.String()
			args = append([]string{"--advertise", host}, args...)
			return New(t, localcluster.Config{Binary: binary, Size: 1, Args: args}), host
		}
	}

	t.Skip("this machine has only loopback addresses")
	return nil, ""
}
