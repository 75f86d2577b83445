package clientsdk

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/rollcall/rollcall/internal/sdk/callback"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// ErrHealthTimeout is the cause of an UnwellError if Health did not return in time.
var ErrHealthTimeout = errors.New("the health check took too long")

// UnwellError says that a lease is not renewed because Registration.Health returned an
// error.
type UnwellError struct{ Err error }

func (e *UnwellError) Error() string {
	return "the lease is not renewed, because the health check failed: " + e.Err.Error()
}

// Unwrap returns the error of Health.
func (e *UnwellError) Unwrap() error { return e.Err }

// callHealth returns nil if the application is healthy. A call that does not return in time counts as a
// failure, and the next check waits for it before it calls Health again.
func (k *keeper) callHealth(ctx context.Context) error {
	if k.health == nil {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, k.pace.healthTimeout(k.lease.currentRegistration().HealthTimeout), ErrHealthTimeout)
	defer cancel()

	for {
		isOwn := k.healthResult == nil
		if isOwn {
			result := make(chan error, 1)
			k.healthResult = result
			if !k.client.spawn(func() { result <- callback.Run(k.client.log, "Health", func() error { return k.health(ctx) }) }) {
				return ErrClosed
			}
		}

		select {
		case err := <-k.healthResult:
			if k.healthResult = nil; isOwn {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Probe checks whether something works, and returns an error if it does not. It returns
// when its context ends. A Probe can be used as Registration.Health.
type Probe = func(context.Context) error

// ErrNoProbe is returned by a probe that Any or All made from no probes.
var ErrNoProbe = errors.New("no probes were given")

// ProbeAny returns a probe that makes two checks at the same time: whether tcpAddr
// (host:port) accepts a connection, and whether a GET of httpURL is answered with a 2xx
// status. Each may take as long as limit. One success is enough. If both fail, the error
// joins both errors.
func ProbeAny(tcpAddr, httpURL string, limit time.Duration) Probe {
	return Any(ProbeTCP(tcpAddr, limit), ProbeHTTP(httpURL, limit))
}

// ProbeTCP returns a probe that succeeds if addr accepts a connection within limit.
func ProbeTCP(addr string, limit time.Duration) Probe {
	return TCPProbe{Addr: addr, Timeout: limit}.Check
}

// ProbeHTTP returns a probe that succeeds if a GET of url is answered with a 2xx status
// within limit, including the body. The probe follows no redirects and opens a new
// connection each time.
func ProbeHTTP(url string, limit time.Duration) Probe {
	return HTTPProbe{URL: url, Timeout: limit}.Check
}

// Any returns a probe that succeeds if at least one of the given probes does. It runs them
// all at the same time. The first success cancels the others, and Any waits until they have
// returned.
func Any(probes ...Probe) Probe { return combine(probes, true) }

// All returns a probe that succeeds if all given probes do. It runs them all at the same
// time.
func All(probes ...Probe) Probe { return combine(probes, false) }

// combine returns a probe that runs each probe on its own goroutine, and waits for all of them. A probe that
// panics or calls runtime.Goexit has failed.
func combine(probes []Probe, oneIsEnough bool) Probe {
	return func(ctx context.Context) error {
		if len(probes) == 0 {
			return ErrNoProbe
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		answers := make(chan error)
		for _, probe := range probes {
			go func() { answers <- runProbe(ctx, probe) }()
		}

		var failures []error
		for range probes {
			if err := <-answers; err != nil {
				failures = append(failures, err)
			} else if oneIsEnough {
				cancel()
			}
		}
		if oneIsEnough && len(failures) < len(probes) {
			return nil
		}
		return errors.Join(failures...)
	}
}

func runProbe(ctx context.Context, probe Probe) error {
	err := callback.Isolate(func() error { return probe(ctx) })
	if _, panicked := err.(*callback.PanicError); panicked || err == callback.ErrGoexit {
		return fmt.Errorf("a probe did not return: %w", err)
	}
	return err
}

// maxProbeBody is how many bytes of a response's body an HTTPProbe reads.
const maxProbeBody = 64 << 10

// TCPProbe is ProbeTCP with options. Its method Check is a Probe.
type TCPProbe struct {
	Addr    string        // host:port
	Timeout time.Duration // 0 is no limit but that of the context
	// TLS, if set, makes the probe complete a handshake. ServerName defaults to the host of Addr.
	TLS *tls.Config
	// Dial opens the connection. The default is a net.Dialer.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

// Check succeeds if Addr accepts a connection.
func (p TCPProbe) Check(ctx context.Context) error {
	if p.Timeout != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, p.Timeout)
		defer cancel()
	}
	if p.Dial == nil {
		p.Dial = (&net.Dialer{KeepAlive: -1}).DialContext
	}
	conn, err := p.Dial(ctx, "tcp", p.Addr)
	if err != nil {
		return fmt.Errorf("probe tcp %s: %w", p.Addr, err)
	}
	if p.TLS == nil {
		return conn.Close()
	}
	config := p.TLS.Clone()
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(p.Addr)
	}
	secure := tls.Client(conn, config)
	defer net.Conn(secure).Close()
	if err := secure.HandshakeContext(ctx); err != nil {
		return fmt.Errorf("probe tcp %s: %w", p.Addr, err)
	}
	return nil
}

// HTTPProbe is ProbeHTTP with options. Its method Check is a Probe. It opens a new connection
// each time, and uses no proxy.
//
// Header and Body do not follow a redirect to another host, port or scheme, except for a step from
// http to https on their default ports.
type HTTPProbe struct {
	URL             string
	Method          string      // the default is GET
	Header          http.Header // may have Host
	PublicHeader    http.Header // defaults for Header, such as User-Agent, that follow every redirect
	Body            string
	FollowRedirects bool          // at most 10 requests in all
	Timeout         time.Duration // includes redirects and the body; 0 is no limit but that of the context
	TLS             *tls.Config   // for https; the default trusts the system's roots
	// Dial opens the connections, also those of redirects. The default is a net.Dialer.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

// ProbeResponse is the response to an HTTPProbe.
type ProbeResponse struct {
	StatusCode int    // 0 if there was no response
	Status     string // such as "200 OK"
	Body       string // the first 64 KiB
	OtherHost  bool   // a redirect has left the host, so the last request had no Header and no Body
}

// Check succeeds if the response has a 2xx status. Its error leaves out the user, the password and
// the query of the URL, since it can become the reason in an end record, which every reader sees.
func (p HTTPProbe) Check(ctx context.Context) error {
	res, err := p.Fetch(ctx)
	if err == nil && res.StatusCode/100 != 2 {
		err = fmt.Errorf("responded with %s", res.Status)
	}
	if err == nil {
		return nil
	}

	if failed, ok := errors.AsType[*url.Error](err); ok {
		failed.URL = publicURL(failed.URL)
	}
	return fmt.Errorf("probe %s: %w", publicURL(p.URL), err)
}

func publicURL(raw string) string {
	u, err := url.Parse(raw)
	if err != nil {
		return "(invalid URL)"
	}
	u.User, u.RawQuery, u.Fragment = nil, "", ""
	return u.String()
}

// Fetch sends the request and returns the response, whatever its status. If the body breaks off,
// it returns both the error and what it has read.
func (p HTTPProbe) Fetch(ctx context.Context) (ProbeResponse, error) {
	req, err := http.NewRequestWithContext(ctx, p.Method, p.URL, strings.NewReader(p.Body))
	if err != nil {
		return ProbeResponse{}, err
	}
	req.Header = mergeHeaders(p.Header, p.PublicHeader)
	if host := req.Header.Get("Host"); host != "" {
		req.Host = host
	}
	client := http.Client{Timeout: p.Timeout, Transport: &http.Transport{
		DialContext: p.Dial, TLSClientConfig: p.TLS.Clone(), ForceAttemptHTTP2: true,
		DisableKeepAlives: true, MaxResponseHeaderBytes: transport.MaxHeaderSize,
	}}
	defer client.CloseIdleConnections() // also ends a dial or a handshake, which outlives its request
	redirects := redirectGuard{public: p.PublicHeader}
	client.CheckRedirect = redirects.checkRedirect
	if !p.FollowRedirects {
		client.CheckRedirect = transport.NoRedirect
	}
	res, err := client.Do(req)
	if err != nil {
		return ProbeResponse{}, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, maxProbeBody))
	return ProbeResponse{StatusCode: res.StatusCode, Status: res.Status, Body: string(body), OtherHost: redirects.left}, err
}
