package loadgen

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// lastMoments is how long requests in flight may still take after the run was stopped.
const lastMoments = 500 * time.Millisecond

// retryDelays are the delays after failures in a row.
var retryDelays = backoff.Exponential{First: 10 * time.Millisecond, Max: time.Second}

// conn is one keep-alive connection. It connects when it is first used, and after each
// failure it connects to the next endpoint. It belongs to one goroutine.
type conn struct {
	ctx         context.Context // of the run
	target      *Target
	endpoint    int           // index of the current endpoint
	buffer      int           // size of the read buffer in bytes
	gracePeriod time.Duration // how long requests in flight may take after ctx has ended
	header      []byte        // additional header lines of the following requests
	delay       time.Duration // of the last back-off; 0 after a success

	nc          net.Conn // nil while not connected
	host        string   // host:port of nc
	unwatchCtx  func() bool
	in          driver.ResponseReader
	deadlineSet time.Time // when extendDeadline last moved the deadline

	out, path, body []byte // the request and its parts; reused
}

func newConn(ctx context.Context, t *Target, number int) *conn {
	return &conn{ctx: ctx, target: t, endpoint: number % len(t.Endpoints), buffer: 4 << 10, gracePeriod: lastMoments}
}

// pathOf joins the parts of a path and its query, and adds the namespace unless it is the
// default one. The result is valid until the next call.
func (c *conn) pathOf(parts ...string) []byte {
	c.path = c.path[:0]
	for _, part := range parts {
		c.path = append(c.path, part...)
	}
	switch {
	case c.target.NS == wire.DefaultNS:
		return c.path
	case bytes.IndexByte(c.path, '?') < 0:
		c.path = append(c.path, "?ns="...)
	default:
		c.path = append(c.path, "&ns="...)
	}
	c.path = append(c.path, c.target.NS...)
	return c.path
}

// call sends one request and returns the body of the response, which is valid until the
// next call. A refusal is returned as a *wire.Problem. After any other error, the next
// call connects to another endpoint.
func (c *conn) call(method string, path []byte, mediaType string, body []byte) ([]byte, error) {
	if err := c.send(method, path, mediaType, body); err != nil {
		return nil, err
	}
	status, response, reusable, err := c.in.ReadResponse()
	if err != nil {
		c.switchHost()
		return nil, fmt.Errorf("response of %s: %w", c.host, err)
	}
	if !reusable {
		c.close()
	}
	switch {
	case status/100 == 2:
		return response, nil
	case status == http.StatusNotModified && len(c.header) > 0:
		return nil, errNotModified
	}
	return nil, parseProblem(status, response)
}

// expectHead reads the head of a response that starts a stream. Any other status is
// returned as a *wire.Problem.
func (c *conn) expectHead(status int) (driver.Head, error) {
	h, err := c.in.ReadHead()
	if err == nil && h.Status != status {
		if err = c.in.ReadBody(h); err == nil {
			return h, parseProblem(h.Status, c.in.Body)
		}
	}
	if err != nil {
		return h, fmt.Errorf("response of %s: %w", c.host, err)
	}
	return h, nil
}

// errNotModified is the outcome of a conditional request whose resource has not changed.
var errNotModified = errors.New("not modified")

// callJSON is call with a JSON body, or none, and a response that it decodes into v.
func (c *conn) callJSON(method string, path, body []byte, v any) error {
	response, err := c.call(method, path, wire.TypeJSON, body)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(response, v); err != nil {
		return fmt.Errorf("read response: %w", err)
	}
	return nil
}

// getWithRetry repeats a GET until it succeeds, is refused for good, or has failed eight
// times.
func (c *conn) getWithRetry(path []byte, v any) error { return c.callWithRetry("GET", path, nil, v) }

// callWithRetry is getWithRetry for any idempotent request.
func (c *conn) callWithRetry(method string, path, body []byte, v any) (err error) {
	c.delay = retryDelays.First
	for range 8 {
		if err = c.callJSON(method, path, body, v); err == nil || isFinal(err) || c.ctx.Err() != nil {
			break
		}
		c.backOff()
	}
	return err
}

// send connects if necessary and writes one request.
func (c *conn) send(method string, path []byte, mediaType string, body []byte) error {
	if err := c.connect(); err != nil {
		return err
	}
	out := append(append(append(c.out[:0], method...), ' '), path...)
	out = appendField(append(out, " HTTP/1.1\r\n"...), "Host: ", c.host)
	if c.target.Token != "" {
		out = appendField(out, "Authorization: Bearer ", c.target.Token)
	}
	if body != nil {
		out = append(appendField(out, "Content-Type: ", mediaType), "Content-Length: "...)
		out = append(strconv.AppendInt(out, int64(len(body)), 10), "\r\n"...)
	}
	c.out = append(append(append(out, c.header...), "\r\n"...), body...)
	if _, err := c.nc.Write(c.out); err != nil {
		c.switchHost()
		return fmt.Errorf("send to %s: %w", c.host, err)
	}
	return nil
}

func appendField(b []byte, name, value string) []byte {
	return append(append(append(b, name...), value...), "\r\n"...)
}

// errNotSent is the outcome of a request that the end of the run has forestalled. It says
// nothing about the cluster.
var errNotSent = errors.New("not sent")

// connect connects if necessary and keeps the deadline ahead. It returns errNotSent if
// the run has ended.
func (c *conn) connect() error {
	var err error
	if c.nc == nil {
		err = c.dial()
	}
	if end, ok := c.ctx.Deadline(); ok && err != nil && !time.Now().Before(end) {
		<-c.ctx.Done() // a dial can notice the deadline before the context does
	}
	if c.ctx.Err() != nil {
		return fmt.Errorf("%w: %w", errNotSent, c.ctx.Err())
	}
	if err != nil {
		c.endpoint = (c.endpoint + 1) % len(c.target.Endpoints)
		return fmt.Errorf("connect: %w", err)
	}
	c.extendDeadline()
	return nil
}

// extendDeadline moves the deadline at most once per second, so that it is always at least
// the timeout ahead. Moving it for every request would cost a tenth of the request's time.
func (c *conn) extendDeadline() {
	if now := time.Now(); now.Sub(c.deadlineSet) > time.Second {
		c.deadlineSet = now
		c.allowSilence(c.target.Timeout + time.Second)
	}
}

// allowSilence sets the deadline to d from now, or to the grace period if the run was
// stopped.
func (c *conn) allowSilence(d time.Duration) {
	c.nc.SetDeadline(time.Now().Add(d))
	if c.ctx.Err() != nil { // checked afterwards, because the line above may overwrite the deadline that the end of ctx has set
		c.nc.SetDeadline(time.Now().Add(min(d, c.gracePeriod)))
	}
}

// dialTCP opens every connection. Tests replace it with an in-memory network.
var dialTCP = new(net.Dialer).DialContext

func (c *conn) dial() error {
	u, err := url.Parse(c.target.Endpoints[c.endpoint])
	if err != nil {
		return err
	}
	secure, port := u.Scheme == "https", "80"
	if secure {
		port = "443"
	}
	c.host = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port))

	ctx, cancel := context.WithTimeout(c.ctx, min(c.target.Timeout, 5*time.Second))
	defer cancel()
	nc, err := dialTCP(ctx, "tcp", c.host)
	if err == nil && secure {
		nc, err = c.startTLS(ctx, nc, u.Hostname())
	}
	if err != nil {
		return err
	}

	c.nc = nc
	c.deadlineSet = time.Time{}
	c.in.In = bufio.NewReaderSize(nc, c.buffer)
	c.unwatchCtx = context.AfterFunc(c.ctx, func() { nc.SetDeadline(time.Now().Add(c.gracePeriod)) })
	return nil
}

// startTLS performs the handshake. It closes nc if that fails.
func (c *conn) startTLS(ctx context.Context, nc net.Conn, host string) (net.Conn, error) {
	var config *tls.Config
	if c.target.TLS != nil {
		config = c.target.TLS(host).Clone()
	}
	config = cmp.Or(config, new(tls.Config))
	config.ServerName = cmp.Or(config.ServerName, host)

	secured := tls.Client(nc, config)
	if err := secured.HandshakeContext(ctx); err != nil {
		_ = nc.Close()
		return nil, err
	}
	return secured, nil
}

// switchHost closes the connection, so that the next one goes to the next endpoint. It
// does nothing if a failure has closed it already.
func (c *conn) switchHost() {
	if c.nc != nil {
		c.close()
		c.endpoint = (c.endpoint + 1) % len(c.target.Endpoints)
	}
}

func (c *conn) close() {
	if c.nc == nil {
		return
	}
	c.unwatchCtx()
	if secured, ok := c.nc.(*tls.Conn); ok {
		c.nc = secured.NetConn() // the closing alert would wait for a node that hangs
	}
	_ = c.nc.Close()
	c.nc = nil
}

// backOff waits longer after each failure in a row. It returns early if the run ends.
func (c *conn) backOff() {
	c.delay = retryDelays.Next(c.delay)
	backoff.Sleep(c.ctx, c.delay)
}

// client is a connection that counts the outcomes of its requests.
type client struct {
	*conn
	tally *tally
}

// succeed counts a request with n acknowledged operations. Its latency counts from the
// given time.
func (c *client) succeed(n int64, from time.Time) {
	c.delay = 0
	c.tally.CountAcknowledged(n, time.Since(from))
}

// countFailure counts a request with n operations that was refused or got no response.
func (c *client) countFailure(err error, n int) {
	if !errors.Is(err, errNotSent) {
		c.tally.CountFailedRequest(errorCode(c.ctx, err), int64(n))
	}
}

// fail counts a failure and backs off.
func (c *client) fail(err error, n int) {
	c.countFailure(err, n)
	c.backOff()
}

// Error codes for failures without a response from a node. The API has no codes for
// these.
const (
	codeTimeout    = "timeout"
	codeConnection = "connection"
	codeStopped    = "stopped" // the run was stopped while the request was in flight
	codeMalformed  = "malformed_answer"
)

// parseProblem reads an error response. If the body is no problem of the API, the code is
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

// errorCode returns the code of a refusal, or of a failure without a response.
func errorCode(ctx context.Context, err error) string {
	if p, ok := errors.AsType[*wire.Problem](err); ok {
		return string(p.Code)
	}
	if ctx.Err() != nil {
		return codeStopped
	}
	if e, ok := errors.AsType[net.Error](err); ok && e.Timeout() {
		return codeTimeout
	}
	return codeConnection
}

// problemOf returns the refusal in err, or an empty problem if there is none.
func problemOf(err error) *wire.Problem {
	p, _ := errors.AsType[*wire.Problem](err)
	return cmp.Or(p, &wire.Problem{})
}

// isFinal says that a retry would be refused, too.
func isFinal(err error) bool {
	p := problemOf(err)
	return p.Code != "" && !p.Retryable && p.Code != wire.CodeCompacted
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
