// Package origin protects a node from web pages: it checks Host and Origin, and implements CORS.
// It also keeps proxies from a node that serves only its own machine.
package origin

import (
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
)

// Gate refuses requests whose Host or Origin is not this node's. Otherwise a web page
// could write to a node on loopback, from its own origin or by a name that resolves to
// 127.0.0.1 (DNS rebinding). Headers that proxies add, such as X-Forwarded-Host, never
// let in a name that the operator has not listed.
type Gate struct {
	names     map[string]bool
	localOnly bool // requests that came through a proxy are refused

	// The keys of these are made by originKey.
	origins map[string]bool // of this node, whatever the Host is
	proxied map[string]bool // of this node, if the request came through a proxy

	shared   *atomic.Pointer[[]pattern] // the other sites whose pages may use this node
	refusals *refusalLog                // may be nil
}

// NewGate returns a gate for these names of the node. A name with a scheme, such as
// https://rollcall.example.com, is also an origin whose pages may write: a proxy may
// replace their Host. A name without a scheme is such an origin only for requests that
// have a header of a proxy.
func NewGate(names []string) Gate {
	g := Gate{names: map[string]bool{"localhost": true}, origins: make(map[string]bool), proxied: make(map[string]bool)}
	g.shared = new(atomic.Pointer[[]pattern])
	g.SetOrigins(nil)
	for _, name := range names {
		name = strings.TrimSpace(name)
		if scheme, host, ok := parseOrigin(name); ok {
			g.origins[originKey(scheme, host)] = true
			name = host
		} else if name != "" {
			for _, scheme := range []string{"http", "https"} {
				g.proxied[originKey(scheme, withDefaultPort(name, scheme))] = true
			}
		}
		if name = plainHost(hostOf(name)); name != "" {
			g.names[name] = true
		}
	}
	return g
}

// Refuse returns the problem of a request that is not for this node, or nil.
func (g Gate) Refuse(r *http.Request) *wire.Problem {
	if p := g.refuseRemote(r); p != nil {
		g.refusals.reportRemote(p)
		return p
	}
	if r.Host == "" && r.ProtoAtLeast(1, 1) || r.Host != "" && !g.Knows(r.Host) { // health checks of HTTP/1.0 send none, browsers always do
		return wire.NewProblem(wire.CodeForbidden,
			"the Host "+problem.Quote(r.Host)+" is not an IP address, localhost, an advertised name or one of allowed-hosts: "+
				"add it to that setting of every node, or let the proxy forward the client's Host header")
	}
	if origins := r.Header["Origin"]; len(origins) > 0 && (len(origins) > 1 || !g.admits(origins[0], r)) {
		g.refusals.report(strings.Join(origins, ", "))
		return wire.NewProblem(wire.CodeForbidden,
			"the Origin "+problem.Quote(strings.Join(origins, ", "))+" does not match the Host "+problem.Quote(r.Host)+": "+
				"if it is the address of this node behind a proxy, add it to allowed-hosts, or let the proxy forward the client's Host header; "+
				"if it is another site, add it to allowed-origins")
	}
	return nil
}

// admits tells whether pages of an Origin may send this request. Sec-Fetch-Site, which no
// page can set, replaces the comparison with Host: the browser knows the URL that it asked
// for, whereas a proxy may have rewritten Host.
func (g Gate) admits(origin string, r *http.Request) bool {
	site := strings.Join(r.Header["Sec-Fetch-Site"], ",")
	if site == "same-origin" || site == "none" { // none: the user began the request, not a page
		return true
	}
	scheme, own, ok := parseOrigin(origin)
	if !ok {
		return g.sharesWith(origin) // an app shell
	}
	key := originKey(scheme, own)
	return site == "" && own == withDefaultPort(r.Host, scheme) || g.origins[key] || g.proxied[key] && proxyHeader(r) != "" || g.sharesWith(origin)
}

// originKey joins the results of parseOrigin.
func originKey(scheme, hostport string) string { return scheme + "://" + hostport }

// Knows tells whether a Host header names this node.
func (g Gate) Knows(hostport string) bool {
	host := hostOf(hostport)
	if ip, err := netip.ParseAddr(host); err == nil {
		return !g.localOnly || isLocal(ip)
	}
	return g.names[plainHost(host)]
}

// hostOf returns the host of host:port, without the brackets of IPv6.
func hostOf(hostport string) string {
	if rest, ok := strings.CutPrefix(hostport, "["); ok {
		host, _, _ := strings.Cut(rest, "]")
		return host
	}
	if host, _, ok := strings.Cut(hostport, ":"); ok && strings.Count(hostport, ":") == 1 {
		return host
	}
	return hostport
}

// plainHost returns a host name in the form in which names are compared: lower case,
// without a dot at the end.
func plainHost(name string) string {
	return strings.ToLower(strings.TrimSuffix(name, "."))
}

// parseOrigin returns the scheme of a web origin, and its host and port in the form in which
// they are compared. It returns false for a text that is no origin.
func parseOrigin(text string) (scheme, hostport string, ok bool) {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return "", "", false
	}
	return u.Scheme, withDefaultPort(u.Host, u.Scheme), true
}

func withDefaultPort(hostport, scheme string) string {
	u := url.URL{Host: strings.ToLower(hostport)}
	port := u.Port()
	if port == "" {
		port = map[string]string{"http": "80", "https": "443"}[scheme]
	}
	return plainHost(u.Hostname()) + ":" + port
}
