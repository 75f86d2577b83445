package loadgen

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/loadgen/driver"
)

// lastMoments is how long requests in flight may still take after the run was stopped.
const lastMoments = 500 * time.Millisecond

// conn is one keep-alive connection. It connects when it is first used, and after each
// failure it connects to the next endpoint. It belongs to one goroutine.
type conn struct {
	ctx         context.Context // of the run; when it ends, requests in flight have gracePeriod left
	hosts       []string        // host:port
	secured     []*tls.Config   // for each host; nil for plain text
	hostIndex   int             // index in hosts
	fields      []byte          // header fields that follow Host in every request
	timeout     time.Duration
	buffer      int           // size of the read buffer in bytes
	gracePeriod time.Duration // how long requests in flight may take after ctx has ended

	nc          net.Conn // nil while not connected
	release     func() bool
	in          driver.AnswerReader
	deadlineSet time.Time // when the deadline was last set
	out         []byte    // the request, reused
}

func newConn(ctx context.Context, t *Target, number int) *conn {
	c := &conn{ctx: ctx, hostIndex: number % len(t.Endpoints), timeout: t.Timeout, buffer: 4 << 10, gracePeriod: lastMoments}
	for _, e := range t.Endpoints {
		host, config := t.addressOf(e)
		c.hosts, c.secured = append(c.hosts, host), append(c.secured, config)
	}
	if t.Token != "" {
		c.fields = append(c.fields, "Authorization: Bearer "+t.Token+"\r\n"...)
	}
	return c
}

// addressOf returns the host:port of an endpoint, and its TLS configuration if it is https.
func (t *Target) addressOf(endpoint string) (string, *tls.Config) {
	u, err := url.Parse(endpoint)
	if err != nil { // cannot happen, because the endpoints were validated
		return endpoint, nil
	}
	if u.Scheme != "https" {
		return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "80")), nil
	}
	address := net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443"))
	if t.TLS == nil {
		return address, &tls.Config{}
	}
	return address, t.TLS(u.Hostname())
}

// exchange sends one request and returns the status and the body of the answer. The
// body is valid until the next exchange. After an error, the next exchange connects to
// another endpoint.
func (c *conn) exchange(method string, path []byte, mediaType string, body []byte) (int, []byte, error) {
	if err := c.ensureConnected(); err != nil {
		return 0, nil, err
	}
	c.composeRequest(method, path, mediaType, body)
	if _, err := c.nc.Write(c.out); err != nil {
		c.switchHost()
		return 0, nil, fmt.Errorf("send to %s: %w", c.hosts[c.hostIndex], err)
	}
	status, answer, reusable, err := c.in.ReadAnswer()
	if err != nil {
		c.switchHost()
		return 0, nil, fmt.Errorf("answer of %s: %w", c.hosts[c.hostIndex], err)
	}
	if !reusable {
		c.close()
	}
	return status, answer, nil
}

// composeRequest writes the request into c.out.
func (c *conn) composeRequest(method string, path []byte, mediaType string, body []byte) {
	out := append(c.out[:0], method...)
	out = append(out, ' ')
	out = append(out, path...)
	out = append(out, " HTTP/1.1\r\nHost: "...)
	out = append(out, c.hosts[c.hostIndex]...)
	out = append(out, "\r\n"...)
	out = append(out, c.fields...)
	if body != nil {
		out = append(out, "Content-Type: "...)
		out = append(out, mediaType...)
		out = append(out, "\r\nContent-Length: "...)
		out = strconv.AppendInt(out, int64(len(body)), 10)
		out = append(out, "\r\n"...)
	}
	out = append(out, "\r\n"...)
	c.out = append(out, body...)
}

// ensureConnected connects if necessary and moves the deadline at most once a second,
// so that it is always at least the time-out ahead. Moving it for every request would
// cost a tenth of the request's time.
func (c *conn) ensureConnected() error {
	if c.nc == nil {
		if err := c.dial(); err != nil {
			return err
		}
	}
	if now := time.Now(); now.Sub(c.deadlineSet) > time.Second {
		c.deadlineSet = now
		if err := c.nc.SetDeadline(now.Add(c.timeout + time.Second)); err != nil {
			c.switchHost()
			return fmt.Errorf("set deadline: %w", err)
		}
	}
	// This check comes after the deadline is set. If the run is stopped between the
	// two, the end of ctx shortens the deadline.
	return c.ctx.Err()
}

// resetReadDeadline sets the read deadline again after a wait has changed it.
func (c *conn) resetReadDeadline() {
	_ = c.nc.SetReadDeadline(time.Now().Add(c.timeout + time.Second)) // on a closed connection this fails, and so does the next read
	if c.ctx.Err() != nil {
		_ = c.nc.SetReadDeadline(time.Now().Add(c.gracePeriod))
	}
}

func (c *conn) dial() error {
	dialer := net.Dialer{Timeout: min(c.timeout, 5*time.Second)}
	dial := dialer.DialContext
	if config := c.secured[c.hostIndex]; config != nil {
		dial = (&tls.Dialer{NetDialer: &dialer, Config: config}).DialContext
	}
	nc, err := dial(c.ctx, "tcp", c.hosts[c.hostIndex])
	if err != nil {
		c.hostIndex = (c.hostIndex + 1) % len(c.hosts)
		return fmt.Errorf("connect: %w", err)
	}
	c.nc, c.deadlineSet = nc, time.Time{}
	c.release = context.AfterFunc(c.ctx, func() { _ = nc.SetDeadline(time.Now().Add(c.gracePeriod)) })
	if c.in.In == nil {
		c.in.In = bufio.NewReaderSize(nc, c.buffer)
	} else {
		c.in.In.Reset(nc)
	}
	return nil
}

// switchHost closes the connection. The next one goes to the next endpoint.
func (c *conn) switchHost() {
	c.close()
	c.hostIndex = (c.hostIndex + 1) % len(c.hosts)
}

func (c *conn) close() {
	if c.nc == nil {
		return
	}
	c.release()
	if secured, ok := c.nc.(*tls.Conn); ok {
		c.nc = secured.NetConn() // the closing alert would wait for a node that hangs
	}
	_ = c.nc.Close()
	c.nc = nil
}

// upgradeToSession turns a fresh connection into a session (RFC 6455, section 4.1). If
// the answer is not 101, the error is the problem in its body.
func (c *conn) upgradeToSession(protocol string) error {
	c.out = append(c.out[:0], "GET "+wire.PathSession+" HTTP/1.1\r\nHost: "+c.hosts[c.hostIndex]+"\r\n"...)
	c.out = append(c.out, c.fields...)
	c.out = append(c.out, "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Protocol: "+protocol...)
	c.out = append(c.out, "\r\nSec-WebSocket-Key: "+randomKey()+"\r\n\r\n"...)
	if _, err := c.nc.Write(c.out); err != nil {
		return fmt.Errorf("send to %s: %w", c.hosts[c.hostIndex], err)
	}
	h, err := c.in.ReadHead()
	if err != nil {
		return fmt.Errorf("answer of %s: %w", c.hosts[c.hostIndex], err)
	}
	if h.Status == http.StatusSwitchingProtocols {
		return nil
	}
	if err := c.in.ReadBody(h); err != nil {
		return fmt.Errorf("answer of %s: %w", c.hosts[c.hostIndex], err)
	}
	return parseProblem(h.Status, c.in.Body)
}

// randomKey returns the random key that the WebSocket protocol requires. The driver
// does not check the node's answer to it.
func randomKey() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	return base64.StdEncoding.EncodeToString(b[:])
}

// Error codes for failures without an answer from a node. The API has no codes for
// these.
const (
	codeTimeout    = "timeout"
	codeConnection = "connection"
	codeStopped    = "stopped" // the run was stopped while the request was in flight
	codeMalformed  = "malformed_answer"
)

// parseProblem reads an error answer. If the body is no problem of the API, the code is
// made of the status.
func parseProblem(status int, body []byte) *wire.Problem {
	p := new(wire.Problem)
	if json.Unmarshal(body, p) != nil || p.Code == "" {
		p = &wire.Problem{Code: wire.Code("http_" + strconv.Itoa(status)), Detail: string(body[:min(len(body), 200)])}
		p.Retryable = status == 429 || status >= 500
	}
	p.Status = status
	return p
}

func connectionErrorCode(ctx context.Context, err error) string {
	var timeout net.Error
	switch {
	case ctx.Err() != nil:
		return codeStopped
	case errors.Is(err, os.ErrDeadlineExceeded), errors.As(err, &timeout) && timeout.Timeout():
		return codeTimeout
	default:
		return codeConnection
	}
}

// isLeaseEnded says that a renewal was refused with this code because the lease has
// ended.
func isLeaseEnded(code wire.Code) bool {
	switch code {
	case wire.CodeLeaseEnded, wire.CodeLeaseNotFound, wire.CodeNotFound, wire.CodeSuperseded:
		return true
	}
	return false
}

// errorCode returns the code of a refusal, or of a failure without an answer.
func errorCode(ctx context.Context, err error) string {
	var p *wire.Problem
	if errors.As(err, &p) {
		return string(p.Code)
	}
	return connectionErrorCode(ctx, err)
}

// callJSON sends a request with a JSON body and decodes the answer. A refusal is
// returned as a *wire.Problem.
func (c *conn) callJSON(method, path string, body []byte, answer any) error {
	status, got, err := c.exchange(method, []byte(path), wire.TypeJSON, body)
	switch {
	case err != nil:
		return err
	case status/100 != 2:
		return parseProblem(status, got)
	}
	if err := json.Unmarshal(got, answer); err != nil {
		return fmt.Errorf("read answer: %w", err)
	}
	return nil
}
