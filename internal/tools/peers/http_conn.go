package main

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"

	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// httpConn is one keep-alive connection of HTTP/1.1. Like the connections of
// `rollcall bench`, it costs little beside the servers under test: a request is bytes,
// and driver.ResponseReader reads the answers. It belongs to one goroutine.
type httpConn struct {
	host    string
	conn    net.Conn
	answers driver.ResponseReader
	request []byte // reused
}

func dialHTTP(ctx context.Context, host string) (*httpConn, error) {
	conn, err := dial(ctx, host)
	if err != nil {
		return nil, err
	}
	return &httpConn{host: host, conn: conn, answers: driver.ResponseReader{In: bufio.NewReaderSize(conn, 4<<10)}}, nil
}

// Close closes the connection.
func (c *httpConn) Close() { c.conn.Close() }

// composeRequest returns a request, which is valid until the next one.
func (c *httpConn) composeRequest(method, path string, body []byte) []byte {
	c.request = fmt.Appendf(c.request[:0], "%s %s HTTP/1.1\r\nHost: %s\r\n", method, path, c.host)
	if body != nil {
		c.request = fmt.Appendf(c.request, "Content-Type: application/json\r\nContent-Length: %d\r\n", len(body))
	}
	c.request = append(append(c.request, "\r\n"...), body...)
	return c.request
}

// exchange sends a request and returns the body of its answer, which is valid until
// the next answer. Any status but 200 and 201 is an error.
func (c *httpConn) exchange(request []byte) ([]byte, error) {
	if _, err := c.conn.Write(request); err != nil {
		return nil, err
	}
	status, body, _, err := c.answers.ReadResponse()
	if err != nil {
		return nil, err
	}
	if status != http.StatusOK && status != http.StatusCreated {
		return nil, fmt.Errorf("%w: %d %s", errAnswer, status, body)
	}
	return body, nil
}

// boundConn is a connection that closes when its context ends, so that no goroutine
// waits for a server that has stopped answering.
type boundConn struct {
	net.Conn
	release func() bool
}

func dial(ctx context.Context, host string) (net.Conn, error) {
	var d net.Dialer
	nc, err := d.DialContext(ctx, "tcp", host)
	if err != nil {
		return nil, err
	}
	return bind(ctx, nc), nil
}

func bind(ctx context.Context, nc net.Conn) net.Conn {
	return &boundConn{nc, context.AfterFunc(ctx, func() { nc.Close() })}
}

func (c *boundConn) Close() error {
	c.release()
	return c.Conn.Close()
}
