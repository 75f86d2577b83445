//go:build linux || darwin

package fdlimit

import (
	"errors"
	"net"
	"os"
	"syscall"
	"testing"
)

func TestConnectionsLeaveDescriptorsForFiles(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var before syscall.Rlimit
	must(syscall.Getrlimit(syscall.RLIMIT_NOFILE, &before))
	must(syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 64, Max: before.Max}))
	defer func() { must(syscall.Setrlimit(syscall.RLIMIT_NOFILE, &before)) }()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	defer l.Close()

	var last net.Conn
	for {
		client, err := net.Dial("tcp", l.Addr().String())
		must(err)
		must(client.Close())
		conn, err := Accept(l)
		if errors.Is(err, syscall.EMFILE) {
			break
		}
		must(err)
		defer conn.Close()
		last = conn
	}
	for range 12 {
		f, err := os.Open(os.DevNull)
		must(err)
		defer f.Close()
	}
	must(last.Close())
	waiting, err := Accept(l)
	must(err)
	must(waiting.Close())
}
