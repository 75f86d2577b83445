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

	"github.com/rollcall/rollcall/clientsdk/internal/transport"
)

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
type HTTPProbe struct {
	URL             string
	Method          string      // the default is GET
	Header          http.Header // may have Host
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
	for name, values := range p.Header {
		for _, value := range values {
			req.Header.Add(name, value)
		}
	}
	if host := req.Header.Get("Host"); host != "" {
		req.Host = host
	}
	client := http.Client{Timeout: p.Timeout, Transport: &http.Transport{
		DialContext: p.Dial, TLSClientConfig: p.TLS.Clone(), ForceAttemptHTTP2: true,
		DisableKeepAlives: true, MaxResponseHeaderBytes: transport.MaxHeaderSize,
	}}
	defer client.CloseIdleConnections() // also ends a dial or a handshake, which outlives its request
	if !p.FollowRedirects {
		client.CheckRedirect = transport.NoRedirect
	}
	res, err := client.Do(req)
	if err != nil {
		return ProbeResponse{}, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, maxProbeBody))
	return ProbeResponse{StatusCode: res.StatusCode, Status: res.Status, Body: string(body)}, err
}
