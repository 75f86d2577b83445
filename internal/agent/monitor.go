package agent

import (
	"fmt"
	"net/http"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/service"
)

// openMonitor serves the monitor port, if there is one. With it, Prometheus needs neither the port of the Consul API
// nor its token, which allows writes.
func (a *Agent) openMonitor() (err error) {
	if a.cfg.MonitorAddr == "" {
		return nil
	}

	everybody := func(*http.Request) bool { return true }
	a.monitor, err = service.ServeMonitor(a.cfg.MonitorAddr, a.monitorRoutes(everybody))
	if err != nil {
		return err
	}

	a.cfg.Logger.Info("listening for probes and scrapes", "address", a.monitor.Addr())
	return nil
}

// monitorRoutes returns the routes that need no token.
func (a *Agent) monitorRoutes(maySeeChecks func(*http.Request) bool) *http.ServeMux {
	mux := http.NewServeMux()
	mux.Handle("GET "+wire.PathMetrics, a.metrics.handler(maySeeChecks))
	mux.HandleFunc("GET "+wire.PathHealth, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET "+wire.PathReady, a.serveReadiness)
	return mux
}

func (a *Agent) serveReadiness(w http.ResponseWriter, _ *http.Request) {
	if err := a.link.Fault(); err != nil {
		http.Error(w, "the agent cannot use the cluster: "+err.Error(), http.StatusServiceUnavailable)
		return
	}
	if err := a.link.Unready(); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(w, "ready")
}
