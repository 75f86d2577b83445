// Package balancer spreads HTTP requests over the instances of a [clientsdk.View].
//
// A [Transport] sends the requests for one host name, by default the view's service, to the
// instances in turn. It leaves out draining instances, retries on another instance where that
// is safe, and keeps a circuit breaker for each. Requests for other hosts, as after a redirect,
// go to those hosts.
package balancer

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
)

// ErrNoInstance is wrapped by the error of a request for which the view has no instance. The
// request was not sent.
var ErrNoInstance = errors.New("no instance")

// Config configures a [Transport]. The zero value has the defaults.
type Config struct {
	// Host is the host name in the URLs of the requests to balance. The default is the service
	// of the view. The port in such a URL is ignored: each instance has its own.
	Host string

	// Tries is how many instances one request may be sent to; 1 turns retries off. The default
	// is 3. More tries multiply the load on a service that is failing.
	Tries int

	// ConnectTimeout bounds the connection to an instance, and again its TLS handshake. The
	// default is 2 s.
	ConnectTimeout time.Duration

	// ResponseTimeout is how long an instance may take from the end of the request to the
	// header of its response. The default is 30 s. A negative value means no limit, so that a
	// hanging instance that has a lease keeps each request until its context ends.
	ResponseTimeout time.Duration

	// BreakAfter is the number of failures in a row that opens the circuit breaker of an
	// instance. The default is 5.
	BreakAfter int

	// BreakFor is how long a breaker stays open before one request tests the instance. The
	// default is 5 s.
	BreakFor time.Duration

	// Transport has the TLS settings, the dialer and the limits of idle connections. New works
	// with copies of it. Requests to instances use the timeouts above, and no proxy. The
	// default keeps 32 idle connections per instance and 1,024 in all.
	Transport *http.Transport

	// Logger gets the changes of the breakers. The default is slog.Default.
	Logger *slog.Logger
}

func (c Config) withDefaults(service string) Config {
	c.Host = cmp.Or(c.Host, service)
	c.Tries = cmp.Or(c.Tries, 3)
	c.ConnectTimeout = cmp.Or(c.ConnectTimeout, 2*time.Second)
	c.ResponseTimeout = cmp.Or(c.ResponseTimeout, 30*time.Second)
	c.BreakAfter = cmp.Or(c.BreakAfter, 5)
	c.BreakFor = cmp.Or(c.BreakFor, 5*time.Second)
	if c.Transport == nil {
		c.Transport = &http.Transport{
			Proxy: http.ProxyFromEnvironment, MaxIdleConns: 1024, MaxIdleConnsPerHost: 32,
			IdleConnTimeout: idleTimeout, TLSHandshakeTimeout: 10 * time.Second, ExpectContinueTimeout: time.Second,
		}
	}
	return c
}

func (c Config) check() error {
	switch u, err := url.Parse("http://" + c.Host); {
	case c.Host == "":
		return errors.New("the view names no service: set Config.Host to the host name in your URLs")
	case err != nil || u.Hostname() != c.Host:
		return fmt.Errorf("%q is not a host name: set Config.Host to one without a scheme or a port", c.Host)
	case c.Tries < 0 || c.ConnectTimeout < 0 || c.BreakAfter < 0 || c.BreakFor < 0:
		return errors.New("Config.Tries, ConnectTimeout, BreakAfter and BreakFor must not be negative")
	}
	return nil
}

// idleTimeout closes the connections to instances that have gone.
const idleTimeout = 90 * time.Second

// Transport is an [http.RoundTripper] that balances requests. It is safe for concurrent use.
//
// An instance gets the Host header of the request. Over https its certificate must be valid for
// Config.Host, or for the ServerName in the TLS settings of Config.Transport.
type Transport struct {
	config      Config
	pool        *pool
	toInstances *http.Transport
	toOthers    *http.Transport
}

// New returns a Transport for the instances of a view. It starts nothing, and works until the
// view is closed.
func New(view *clientsdk.View, config Config) (*Transport, error) {
	if view == nil {
		return nil, errors.New("rollcall balancer: the view is nil")
	}
	config = config.withDefaults(view.Service())
	if err := config.check(); err != nil {
		return nil, fmt.Errorf("rollcall balancer: %w", err)
	}
	return &Transport{
		config: config, pool: newPool(view, config),
		toInstances: instanceTransport(config), toOthers: cloneTransport(config.Transport),
	}, nil
}

// cloneTransport also keeps HTTP/2 on. A plain clone would offer it in the TLS handshake, and
// then not speak it.
func cloneTransport(base *http.Transport) *http.Transport {
	t := base.Clone()
	if t.TLSClientConfig != nil && slices.Contains(t.TLSClientConfig.NextProtos, "h2") {
		t.ForceAttemptHTTP2 = true
	}
	return t
}

func instanceTransport(c Config) *http.Transport {
	t := cloneTransport(c.Transport)
	t.Proxy = nil // a proxy would look up the Host header instead of dialing the instance
	t.TLSHandshakeTimeout = c.ConnectTimeout
	t.ResponseHeaderTimeout = max(c.ResponseTimeout, 0)
	t.IdleConnTimeout = cmp.Or(t.IdleConnTimeout, idleTimeout)
	t.TLSClientConfig = cmp.Or(t.TLSClientConfig, &tls.Config{})
	t.TLSClientConfig.ServerName = cmp.Or(t.TLSClientConfig.ServerName, c.Host)
	if t.DialContext == nil {
		t.DialContext = new(net.Dialer).DialContext
	}
	t.DialContext = withTimeout(t.DialContext, c.ConnectTimeout)
	if t.DialTLSContext != nil {
		t.DialTLSContext = withTimeout(t.DialTLSContext, 2*c.ConnectTimeout)
	}
	return t
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

func withTimeout(dial dialFunc, timeout time.Duration) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return dial(ctx, network, address)
	}
}

// RoundTrip sends a request to an instance, and returns the result of its last try.
//
// It tries another instance if it got no connection. A repeatable request also moves after any
// other network error, and after the statuses 502, 503 and 504. While it has no response, it
// moves as soon as its instance's lease has left the view and another instance is ready.
//
// As in net/http, a request is repeatable if it is a GET, HEAD, OPTIONS or TRACE, or has the
// header Idempotency-Key or X-Idempotency-Key. If it has a body, it also needs GetBody.
func (t *Transport) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.URL == nil || !strings.EqualFold(req.URL.Hostname(), t.config.Host) {
		return t.toOthers.RoundTrip(req)
	}
	res, err := t.balance(req)
	if err != nil {
		return nil, &requestError{t.config.Host, err}
	}
	res.Request = req // so that a relative Location refers to the service
	return res, nil
}

// CloseIdleConnections closes the connections that no request uses.
func (t *Transport) CloseIdleConnections() {
	t.toInstances.CloseIdleConnections()
	t.toOthers.CloseIdleConnections()
}

// requestError names the service in the error of a request.
type requestError struct {
	host string
	err  error
}

func (e *requestError) Error() string { return "rollcall balancer: " + e.host + ": " + e.err.Error() }
func (e *requestError) Unwrap() error { return e.err }

// Timeout is needed because url.Error does not unwrap its cause to look for the method.
func (e *requestError) Timeout() bool {
	cause, ok := errors.AsType[net.Error](e.err)
	return ok && cause.Timeout()
}
