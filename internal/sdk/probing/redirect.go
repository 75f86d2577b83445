package probing

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

// maxProbeRequests limits the requests of one probe, as net/http does by default.
const maxProbeRequests = 10

// redirectGuard keeps the headers and the body of one probe on the host of its URL. net/http removes
// only a few well-known headers, not for another port or a subdomain, and adds a Referer with the query.
type redirectGuard struct {
	public http.Header // goes to every host
	// left stays true after a redirect back, because the other host has chosen that URL.
	left bool
}

// checkRedirect implements http.Client.CheckRedirect.
func (g *redirectGuard) checkRedirect(next *http.Request, via []*http.Request) error {
	if len(via) >= maxProbeRequests {
		return fmt.Errorf("stopped after %d redirects", maxProbeRequests)
	}

	previous := via[len(via)-1]
	if staysOnHost(previous.URL, next.URL) && !g.left {
		return nil
	}

	g.left = true
	next.Header = mergeHeaders(nil, g.public)
	next.Host = ""
	next.Body = nil
	next.GetBody = nil
	next.ContentLength = 0
	return nil
}

// staysOnHost reports whether a redirect keeps the scheme, the host and the port, or only moves
// from http to https on their default ports.
func staysOnHost(from, to *url.URL) bool {
	if !strings.EqualFold(from.Hostname(), to.Hostname()) {
		return false
	}

	before, after := schemeAndPort(from), schemeAndPort(to)
	return before == after || before == "http:80" && after == "https:443"
}

func schemeAndPort(u *url.URL) string {
	defaultPort := "80"
	if u.Scheme == "https" {
		defaultPort = "443"
	}
	return u.Scheme + ":" + cmp.Or(u.Port(), defaultPort)
}

// mergeHeaders returns a copy of header with canonical names, and with the defaults that it lacks.
func mergeHeaders(header, defaults http.Header) http.Header {
	merged := make(http.Header)
	for name, values := range header {
		for _, value := range values {
			merged.Add(name, value)
		}
	}

	for name, values := range defaults {
		if merged.Get(name) == "" {
			merged[http.CanonicalHeaderKey(name)] = values
		}
	}
	return merged
}
