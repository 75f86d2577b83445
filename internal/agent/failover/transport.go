// Package failover lets an agent use the other servers of its cluster while its own addresses fail.
// It works beneath the SDK, which keeps addressing the configured endpoints.
package failover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// slowAfter is how long a server may be silent before the others are considered.
const slowAfter = 500 * time.Millisecond

var errSwitched = errors.New("the agent has switched to another server")

// server is a client of one server. The SDK gives it the same verification as an endpoint.
type server struct {
	url       *url.URL
	own       bool // it is one of the configured endpoints
	token     string
	client    *clientsdk.Client
	transport http.RoundTripper // of client
}

// open returns a client with the token of the last request, because a token file may be a pipe.
// An endpoint keeps the connections of the agent's client.
func (s *Servers) open(address string, own bool) (_ *server, err error) {
	config := s.config.Client
	config.Endpoints, config.TokenFile, config.Retry = []string{address}, "", clientsdk.Retry{Tries: 1}
	s.mu.Lock()
	if config.Token = s.token; own {
		config.Transport = s.ownTransport
	}
	s.mu.Unlock()
	to := &server{own: own, token: config.Token}
	config.WrapTransport = func(t http.RoundTripper) http.RoundTripper {
		if to.transport == nil {
			to.transport = t
		}
		if wrap := s.config.Client.WrapTransport; wrap != nil {
			return wrap(t)
		}
		return t
	}
	if to.client, err = clientsdk.New(config); err != nil {
		return nil, fmt.Errorf("%s: %w", address, err)
	}
	to.url, _ = url.Parse(address) // New has parsed it
	return to, nil
}

// Wrap is the WrapTransport of the agent's client.
func (s *Servers) Wrap(next http.RoundTripper) http.RoundTripper {
	if s.ownTransport == nil {
		s.ownTransport = next
	}
	return standInTransport{s, next}
}

// standInTransport sends requests to the stand-in while there is one, and reports their failures.
type standInTransport struct {
	*Servers
	next http.RoundTripper
}

func (t standInTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	token := strings.TrimPrefix(req.Header.Get("Authorization"), "Bearer ")
	t.mu.Lock()
	t.token = token
	t.mu.Unlock()
	t.first.Do(t.begin)
	t.mu.Lock()
	standIn, route := t.standIn, t.route
	t.mu.Unlock()

	ctx, cancel := context.WithCancelCause(req.Context())
	unhook := context.AfterFunc(route, func() { cancel(errSwitched) })
	release := func() { unhook(); cancel(nil) }
	req, next := req.WithContext(ctx), t.next
	diverted := standIn != nil && (standIn.url.Scheme == "https" || standIn.token == token) // a new token may forbid plain text
	if diverted {
		req.URL, req.Host, next = new(*req.URL), "", standIn.transport
		req.URL.Scheme, req.URL.Host = standIn.url.Scheme, standIn.url.Host
	}
	suspect := func() { t.suspect(req.URL.Host) }
	if wait := req.URL.Query().Get("wait_ms"); wait == "" || wait == "0" {
		timeout := slowAfter
		if req.Header.Get(wire.HeaderBackground) != "" { // the server may delay it
			timeout += t.config.TTL / 30
		}
		defer time.AfterFunc(timeout, suspect).Stop()
	}
	res, err := next.RoundTrip(req)
	if err != nil || res.StatusCode == http.StatusServiceUnavailable {
		suspect()
	}
	if err != nil {
		release()
		if diverted { // the SDK names only the endpoint
			err = fmt.Errorf("the agent tried %s in its place: %w", req.URL.Host, err)
		}
		return nil, err
	}
	res.Body = body{res.Body, release}
	return res, nil
}

// suspect asks for a check. It ignores a host that is not the one that worked at the last check:
// the SDK keeps trying its dead endpoints.
func (s *Servers) suspect(host string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.working == "" || s.working == host {
		notify.Wake(s.suspected)
	}
}

// CloseIdleConnections closes those to the endpoints and to the stand-in.
func (t standInTransport) CloseIdleConnections() {
	(&http.Client{Transport: t.next}).CloseIdleConnections()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.standIn != nil {
		(&http.Client{Transport: t.standIn.transport}).CloseIdleConnections()
	}
}

// body ends the context of its request when it is closed.
type body struct {
	io.ReadCloser
	release func()
}

func (b body) Close() error {
	defer b.release()
	return b.ReadCloser.Close()
}
