package probing

import (
	"cmp"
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

	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// maxProbeBody is how many bytes of a response's body an HTTP probe reads by default.
const maxProbeBody = 64 << 10

// SkipBody is the value of HTTP.MaxBody that reads no body.
const SkipBody = -1

// HTTP probes a URL. Its method Check is a Probe. It opens a new connection
// each time, and uses no proxy.
//
// Header and Body do not follow a redirect to another host, port or scheme, except for a step from
// http to https on their default ports.
type HTTP struct {
	URL             string
	Method          string      // the default is GET
	Header          http.Header // may have Host
	PublicHeader    http.Header // defaults for Header, such as User-Agent, that follow every redirect
	Body            string
	MaxBody         int64         // bytes of the response's body to read, or SkipBody; the default is 64 KiB
	FollowRedirects bool          // at most 10 requests in all
	Timeout         time.Duration // includes redirects and the body; 0 is no limit but that of the context
	TLS             *tls.Config   // for https; the default trusts the system's roots
	// Dial opens the connections, also those of redirects. The default is a net.Dialer.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

// Response is the response to an HTTP probe.
type Response struct {
	StatusCode int    // 0 if there was no response
	Status     string // such as "200 OK"
	Body       string // up to MaxBody
	Encoded    bool   // Body still has a Content-Encoding, such as br
	OtherHost  bool   // a redirect has left the host, so the last request had no Header and no Body
}

// Check succeeds if the response has a 2xx status. Its error leaves out the user, the password and
// the query of the URL, since it can become the reason in an end record, which every reader sees.
func (p HTTP) Check(ctx context.Context) error {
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

	u.User = nil
	u.RawQuery = ""
	u.Fragment = ""
	return u.String()
}

// Fetch sends the request and returns the response, whatever its status. If the body breaks off,
// it returns both the error and what it has read.
func (p HTTP) Fetch(ctx context.Context) (Response, error) {
	req, err := http.NewRequestWithContext(ctx, p.Method, p.URL, strings.NewReader(p.Body))
	if err != nil {
		return Response{}, err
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
		return Response{}, err
	}
	defer res.Body.Close()

	body, err := io.ReadAll(io.LimitReader(res.Body, cmp.Or(p.MaxBody, maxProbeBody)))
	encoding := res.Header.Get("Content-Encoding") // net/http removes it if it decodes the body
	return Response{
		StatusCode: res.StatusCode,
		Status:     res.Status,
		Body:       string(body),
		Encoded:    encoding != "" && !strings.EqualFold(encoding, "identity"),
		OtherHost:  redirects.left,
	}, err
}
