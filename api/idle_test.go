package api_test

import (
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
)

// limitedPipes has descriptors for 20 connections. The first comes from an address of its own.
type limitedPipes struct {
	*pipes
	accepted byte
	open     atomic.Int32
	closed   [256]atomic.Bool // in the order of arrival
}

type limitedConn struct {
	net.Conn
	from    net.Addr
	release func()
}

func (c *limitedConn) RemoteAddr() net.Addr { return c.from }

func (c *limitedConn) Close() error {
	c.release()
	return c.Conn.Close()
}

func (l *limitedPipes) Accept() (net.Conn, error) {
	if l.open.Load() >= 20 {
		return nil, syscall.EMFILE
	}
	c, err := l.pipes.Accept()
	if err != nil {
		return nil, err
	}
	i := l.accepted
	l.accepted++
	l.open.Add(1)
	return &limitedConn{c, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1+min(i, 1))}, sync.OnceFunc(func() {
		l.closed[i].Store(true)
		l.open.Add(-1)
	})}, nil
}

func TestIdleConnectionsLockNobodyOut(t *testing.T) {
	for name, request := range map[string]func(*httpsPort){
		"loop":     func(p *httpsPort) { p.clientOn(p.dialTLS()).do("PUT", "/v1/leases/a", "{}") },
		"HTTP/1.1": func(p *httpsPort) { p.clientOn(p.dialTLS()).do("GET", "/healthz", "").is(200) },
		"HTTP/2":   func(p *httpsPort) { p.http2Client().do("GET", "/healthz", "").is(200) },
	} {
		t.Run(name, func(t *testing.T) {
			var server *api.Server
			synctest.Test(t, func(t *testing.T) {
				l := &limitedPipes{pipes: listenOnPipes().(*pipes)}
				p := serveHTTPS(t, l, api.Config{}, false)
				server = p.api
				request(p)
				streaming := p.clientOn(p.dialTLS())
				streaming.register("b", "{}") // so the connection was idle before its watch
				streaming.watch("").snapshot()
				for range 22 {
					request(p)
					time.Sleep(time.Millisecond)
				}
				for i := range 24 {
					if got, want := l.closed[i].Load(), 2 <= i && i < 7; got != want {
						t.Errorf("connection %d: closed is %v", i, got)
					}
				}
			})
			if n := server.ListedConns(); n != 0 {
				t.Errorf("%d closed connections are still listed", n)
			}
		})
	}
}
