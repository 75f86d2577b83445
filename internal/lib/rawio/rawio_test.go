package rawio_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/lib/rawio"
)

// connect returns the two ends of a TCP connection.
func connect(t *testing.T) (near, far *net.TCPConn) {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	near, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { near.Close() })

	far, err = l.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { far.Close() })
	return near, far
}

func TestConcurrentWritesLargerThanTheBuffersArriveWhole(t *testing.T) {
	near, far := connect(t)
	from, to := rawio.Wrap(near), rawio.Wrap(far)
	message := make([]byte, 8<<20)
	rand.Read(message)

	var writers sync.WaitGroup
	for range 2 {
		writers.Go(func() {
			if n, err := from.Write(message); n != len(message) || err != nil {
				t.Errorf("got %d, %v from Write, want %d, nil", n, err, len(message))
			}
		})
	}
	go func() {
		writers.Wait()
		from.Close()
	}()

	got, err := io.ReadAll(to)
	if want := bytes.Repeat(message, 2); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %d bytes and %v, want the message twice, which is %d bytes", len(got), err, len(want))
	}
}

func TestResultsAreThoseOfPackageNet(t *testing.T) {
	read := func(c net.Conn) (int, error) { return c.Read(make([]byte, 8)) }
	write := func(c net.Conn) (int, error) { return c.Write([]byte("x")) }
	reset := func(_, far *net.TCPConn) {
		_ = far.SetLinger(0)
		far.Close()
	}

	faults := map[string]func(near, far *net.TCPConn){
		"closed":    func(near, _ *net.TCPConn) { near.Close() },
		"timed out": func(near, _ *net.TCPConn) { _ = near.SetDeadline(time.Unix(1, 0)) },
		"ended":     func(_, far *net.TCPConn) { _ = far.CloseWrite() },
		"reset":     reset,
	}
	for name, fault := range faults {
		var results [2][]string
		for i, wrap := range []func(net.Conn) net.Conn{rawio.Wrap, func(c net.Conn) net.Conn { return c }} {
			near, far := connect(t)
			c := wrap(near)
			fault(near, far)

			addresses := strings.NewReplacer(near.LocalAddr().String()+"->"+near.RemoteAddr().String(), "ends")
			for _, call := range []func(net.Conn) (int, error){read, write, readNothing, writeNothing} {
				results[i] = append(results[i], addresses.Replace(describe(call(c))))
			}
		}

		if got, want := strings.Join(results[0], "\n"), strings.Join(results[1], "\n"); got != want {
			t.Errorf("%s: got\n%s\nwant\n%s", name, got, want)
		}
	}
}

func readNothing(c net.Conn) (int, error) { return c.Read(nil) }

func writeNothing(c net.Conn) (int, error) { return c.Write(nil) }

// describe returns all that callers ask of a result.
func describe(n int, err error) string {
	netErr, ok := errors.AsType[net.Error](err)
	return fmt.Sprintf("%d, %T %[2]v, timeout %v, closed %v", n, err, ok && netErr.Timeout(), errors.Is(err, net.ErrClosed))
}

func TestDeadlineEndsABlockedWriteAfterAPart(t *testing.T) {
	near, far := connect(t)
	c := rawio.Wrap(near)
	go func() {
		_, _ = far.Read(make([]byte, 1))
		_ = c.SetDeadline(time.Unix(1, 0))
	}()

	message := make([]byte, 64<<20)
	n, err := c.Write(message)
	if n == 0 || n == len(message) || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("got %d of %d bytes and %v, want a part and a timeout", n, len(message), err)
	}
}

func TestTransfersAllocateNothing(t *testing.T) {
	near, far := connect(t)
	from, to := rawio.Wrap(near), rawio.Wrap(far)
	b := make([]byte, 1)

	got := testing.AllocsPerRun(100, func() {
		_, _ = from.Write(b)
		_, _ = to.Read(b)
	})
	if got != 0 {
		t.Errorf("got %v allocations, want 0", got)
	}
}
