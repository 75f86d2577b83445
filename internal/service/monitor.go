package service

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/connlimit"
)

// Limits of the monitor port. Its connections fit into the descriptors that package fdlimit
// keeps from the clients of the other ports.
const (
	maxConnections       = 32
	maxSourceConnections = 16
	maxScrapes           = 4
	maxHeaderBytes       = 8 << 10
	readTimeout          = 5 * time.Second
	responseTimeout      = 10 * time.Second
	idleTimeout          = 2 * time.Minute // longer than the usual scrape intervals
)

// Monitor is the plain HTTP port for probes and metrics. It shares no listener, queue or limit
// with the API, so it responds while that is overloaded.
type Monitor struct {
	server   *http.Server
	listener net.Listener
	done     chan struct{}
}

// ServeMonitor listens on addr and serves h, which wraps or is a [MonitorHandler], until Close.
func ServeMonitor(addr string, h http.Handler) (*Monitor, error) {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("listen for probes on %s: %w; stop the process that uses it, or choose another --monitor-addr", addr, err)
	}
	m := &Monitor{listener: listener, done: make(chan struct{}), server: &http.Server{
		Handler:                      http.TimeoutHandler(h, responseTimeout, "this node does not respond\n"),
		ReadTimeout:                  readTimeout,
		WriteTimeout:                 2 * responseTimeout,
		IdleTimeout:                  idleTimeout,
		MaxHeaderBytes:               maxHeaderBytes,
		DisableGeneralOptionsHandler: true,
	}}
	go func() {
		defer close(m.done)
		_ = m.server.Serve(boundedListener{listener, connlimit.New(maxConnections, maxSourceConnections)}) // retries temporary errors itself
	}()
	return m, nil
}

// Addr returns the address of the port.
func (m *Monitor) Addr() string { return m.listener.Addr().String() }

// Close closes the port and its connections.
func (m *Monitor) Close() {
	_ = m.server.Close()
	<-m.done
}

// MonitorHandler serves the probes and the metrics.
func MonitorHandler(state *State, metrics *Metrics) http.Handler {
	gather := prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		if state.Report().Running {
			return metrics.node.Gather()
		}
		return metrics.idle.Gather()
	})
	mux := http.NewServeMux()
	mux.Handle("GET "+wire.PathMetrics, promhttp.HandlerFor(gather, promhttp.HandlerOpts{MaxRequestsInFlight: maxScrapes}))
	handleProbes(mux, "GET ", state)
	return mux
}

// StartupHandler serves the HTTP port until the node does: the probes as on the monitor port, and
// for every other request a problem that sends a client to the next node.
func StartupHandler(state *State) http.Handler {
	mux := http.NewServeMux()
	handleProbes(mux, "", state) // load balancers also use OPTIONS
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		writeProbe(w, "", wire.CodeTooStale, cmp.Or(state.Report().Unready, errLoading))
	})
	return mux
}

func handleProbes(mux *http.ServeMux, method string, state *State) {
	mux.HandleFunc(method+wire.PathHealth, func(w http.ResponseWriter, _ *http.Request) {
		writeProbe(w, "ok\n", wire.CodeTooStale, state.Report().Unhealthy)
	})
	mux.HandleFunc(method+wire.PathReady, func(w http.ResponseWriter, _ *http.Request) {
		r, code := state.Report(), wire.CodeNoLeader
		if r.HasLeader {
			code = wire.CodeTooStale
		}
		writeProbe(w, "ready\n", code, r.Unready)
	})
}

// writeProbe responds as the API does: with the text, or with a problem if there is a failure.
func writeProbe(w http.ResponseWriter, text string, code wire.Code, failure error) {
	w.Header().Set("Cache-Control", "no-store")
	if failure == nil {
		_, _ = io.WriteString(w, text)
		return
	}
	w.Header().Set("Content-Type", wire.TypeProblem)
	w.WriteHeader(code.Status())
	_ = json.NewEncoder(w).Encode(wire.NewProblem(code, failure.Error()))
}

// boundedListener closes an old connection for each new one beyond the limits, so that idle
// connections cannot lock a probe out.
type boundedListener struct {
	net.Listener
	pool *connlimit.Pool
}

func (l boundedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	admitted, _ := l.pool.Admit(conn)
	return admitted, nil
}
