package clientsdk

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"time"

	"github.com/rollcall/rollcall/internal/sdk/probing"
)

// Probe is a check for Registration.Health. It must return when its context ends.
type Probe = func(context.Context) error

// ProbeTCP succeeds if addr (host:port) accepts a connection within limit.
func ProbeTCP(addr string, limit time.Duration) Probe {
	return probing.TCP{Addr: addr, Timeout: limit}.Check
}

// ProbeAny succeeds if, within limit, tcpAddr accepts a connection or a GET of httpURL gets a 2xx status.
func ProbeAny(tcpAddr, httpURL string, limit time.Duration) Probe {
	return probing.Any(ProbeTCP(tcpAddr, limit), HTTPProbe{URL: httpURL, Timeout: limit}.Check)
}

// HTTPProbe checks a URL, without a proxy. Its method Check is a [Probe].
type HTTPProbe struct {
	URL             string
	Method          string // default GET
	Header          http.Header
	Body            string
	FollowRedirects bool          // another origin gets neither Header nor Body
	Timeout         time.Duration // 0 leaves it to the context
	TLS             *tls.Config
	Dial            func(ctx context.Context, network, addr string) (net.Conn, error)
}

// Check succeeds on a 2xx status. Its error omits the URL's credentials and query.
func (p HTTPProbe) Check(ctx context.Context) error {
	return probing.HTTP{
		URL:             p.URL,
		Method:          p.Method,
		Header:          p.Header,
		Body:            p.Body,
		FollowRedirects: p.FollowRedirects,
		Timeout:         p.Timeout,
		TLS:             p.TLS,
		Dial:            p.Dial,
	}.Check(ctx)
}
