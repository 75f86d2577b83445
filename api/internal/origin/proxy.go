package origin

import (
	"net/http"
	"net/netip"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
)

// ProxyHeaders are the headers that proxies add. Caddy, Traefik, Envoy, cloudflared and ngrok add some by
// default; nginx and HAProxy add none unless they are told to. A page of another origin cannot add one,
// because no preflight allows it.
var ProxyHeaders = []string{
	"X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Port", "X-Forwarded-Proto", "Forwarded", "Via",
	"X-Real-Ip", "X-Client-Ip", "True-Client-Ip", "Cf-Connecting-Ip",
}

// proxyHeader returns the name of a request's header that proxies add, or "".
func proxyHeader(r *http.Request) string {
	for _, name := range ProxyHeaders {
		if len(r.Header[name]) > 0 {
			return name
		}
	}
	return ""
}

// WithLocalOnly returns a gate that, if on is true, also refuses requests that came through a proxy.
func (g Gate) WithLocalOnly(on bool) Gate {
	g.localOnly = on
	return g
}

// AdmitsProxies reports whether a request may have the headers of a proxy.
func (g Gate) AdmitsProxies() bool { return !g.localOnly }

// refuseRemote returns the problem of a request that a local-only node must not serve, or nil.
func (g Gate) refuseRemote(r *http.Request) *wire.Problem {
	if !g.localOnly {
		return nil
	}
	if p := RefuseProxied(r); p != nil {
		return p
	}
	if r.Host != "" && !g.Knows(r.Host) {
		return localOnlyProblem("the Host " + problem.Quote(r.Host) + " is not localhost, and allowed-hosts does not list it")
	}
	return nil
}

// RefuseProxied returns the problem of a request to a loopback port that shows that it came through
// a proxy, or nil. It has a header of a proxy, or its Host is an address at which that port does not listen.
func RefuseProxied(r *http.Request) *wire.Problem {
	if name := proxyHeader(r); name != "" {
		return localOnlyProblem("the header " + name + " shows that this request came through a proxy")
	}
	if ip, err := netip.ParseAddr(hostOf(r.Host)); err == nil && !isLocal(ip) {
		return localOnlyProblem("the Host " + problem.Quote(r.Host) + " shows that this request came through a proxy")
	}
	return nil
}

// isLocal reports whether a connection to ip stays on the machine that opens it.
func isLocal(ip netip.Addr) bool { return ip.IsLoopback() || ip.IsUnspecified() }

func localOnlyProblem(cause string) *wire.Problem {
	return problem.LocalOnly(cause + "; without a secret, a node serves only its own machine")
}
