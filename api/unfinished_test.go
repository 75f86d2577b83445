package api_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
)

// stallConn sends text and nothing more. The result turns true when the server closes.
func stallConn(t *testing.T, conn net.Conn, text string) *atomic.Bool {
	t.Helper()
	closed := new(atomic.Bool)
	go func() {
		_, _ = io.Copy(io.Discard, conn)
		closed.Store(true)
	}()
	sendText(t, conn, text)
	return closed
}

// checkOldestClosed checks that the first n connections are closed, and no others.
func checkOldestClosed(t *testing.T, conns []*atomic.Bool, n int) {
	t.Helper()
	synctest.Wait()
	for i, closed := range conns {
		if closed.Load() != (i < n) {
			t.Fatalf("connection %d of %d: closed is %v, want the first %d closed", i, len(conns), closed.Load(), n)
		}
	}
}

func TestStalledConnectionsAreClosedOldestFirst(t *testing.T) {
	for _, c := range []struct{ limit, conns, closed int }{{0, 2000, 2000 - api.DefaultUnfinished}, {10, 50, 40}, {-1, 300, 0}} {
		synctest.Test(t, func(t *testing.T) {
			p := serveHTTPS(t, listenOnPipes(), api.Config{Rates: api.Rates{Unfinished: c.limit}}, true)
			byLoop, byHTTP1, byHTTP2 := p.clientOn(p.dialTLS()), p.clientOn(p.dialTLS()), p.http2Client()
			g := byLoop.register("a", "{}")
			byHTTP1.do("GET", "/v1/alive", "").is(200)
			f := byHTTP2.watch("?after=0&service=none")

			const prefaceAndSettings = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00"
			flood := []*atomic.Bool{stallConn(t, p.dialTLS("h2"), prefaceAndSettings), stallConn(t, p.dialTLS(), "GET /")}
			beginnings := []string{"", "\x16\x03\x01", "GET / HTTP/1.1\r\nHo", "POST /v1/leases/a/heartbeat HTTP/1.1\r\n"}
			for len(flood) < c.conns {
				flood = append(flood, stallConn(t, p.dialPlain(), beginnings[len(flood)%len(beginnings)]))
			}
			p.clientOn(p.dialTLS()).beat("a", g.Epoch, 1).is(200)
			time.Sleep(2 * time.Second)
			checkOldestClosed(t, flood, 0)
			time.Sleep(2 * time.Second)
			checkOldestClosed(t, flood, c.closed)
			if got := p.countLogged("max-unfinished"); got != min(c.closed, 1) {
				t.Errorf("%+v: logged %d times", c, got)
			}
			for i, honest := range []*client{byLoop, byHTTP1, byHTTP2, p.clientOn(p.dialTLS())} {
				honest.beat("a", g.Epoch, uint64(2+i)).is(200)
			}
			f.bookmark()
			time.Sleep(3 * time.Minute)
			checkOldestClosed(t, flood, c.conns)
		})
	}
}

// TestSlowBurstIsServed: a proxy opens all its connections at once, and takes longer to send a
// request on each than a single connection may stay silent.
func TestSlowBurstIsServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serveHTTPS(t, listenOnPipes(), api.Config{}, true)
		conns := make([]net.Conn, 2000)
		for i := range conns {
			if i%200 == 0 {
				conns[i] = p.dialTLS() // waits in a loop, while the others wait in the listener
			} else {
				conns[i] = p.dialPlain()
			}
		}
		for i, conn := range conns {
			time.Sleep(10 * time.Millisecond)
			sendText(t, conn, "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
			if resp, err := http.ReadResponse(bufio.NewReader(conn), nil); err != nil || resp.StatusCode != 200 {
				t.Fatalf("connection %d: %v, %v", i, resp, err)
			}
		}
	})
}

// scarcePipes fails one Accept as a process does that has run out of files.
type scarcePipes struct {
	*pipes
	failsAfter int
}

func (s *scarcePipes) Accept() (net.Conn, error) {
	if s.failsAfter--; s.failsAfter == -1 {
		time.Sleep(time.Millisecond) // until the last client has written
		return nil, &net.OpError{Op: "accept", Err: os.NewSyscallError("accept", syscall.EMFILE)}
	}
	return s.pipes.Accept()
}

func TestLackOfFilesClosesUnfinishedConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := serveHTTPS(t, &scarcePipes{listenOnPipes().(*pipes), 20}, api.Config{Rates: api.Rates{Unfinished: 5}}, false)
		var flood []*atomic.Bool
		for range 20 {
			flood = append(flood, stallConn(t, p.dialPlain(), "\x16"))
		}
		p.clientOn(p.dialTLS()).register("a", "{}")
		checkOldestClosed(t, flood, 15)
	})
}
