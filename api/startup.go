package api

import (
	"log/slog"
	"net"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api/internal/admission"
	"github.com/rollcall/rollcall/api/internal/conns"
)

// StartupServer returns a server and a listener for the HTTP port of a node that has no Server yet.
// They have the TLS and the timeouts of a Server, and close each connection after one response.
func StartupServer(l net.Listener, c ListenerConfig, h http.Handler, log *slog.Logger) (*http.Server, net.Listener) {
	server := conns.NewHTTPServer(h, log)
	server.SetKeepAlivesEnabled(false)
	gates, _ := admission.New(prometheus.NewRegistry(), nil) // a new registry refuses no metric, and there are no sessions
	return server, conns.NewListener(l, conns.Config{
		TLS: c.TLS, AllowPlain: c.AllowPlain, MaxUnfinished: func() int { return DefaultUnfinished }, Table: new(conns.Table), Gates: gates, Log: log,
	})
}
