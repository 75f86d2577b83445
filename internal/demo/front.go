package demo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

// front is the one address of the demo. It serves the controls under /demo/ and forwards
// all other requests to a node, so that a page outlives the node that served it.
type front struct {
	nodes     *cluster
	clients   fleet
	transport *http.Transport
	errorLog  *log.Logger
	onAlert   func(text string)
}

// snapshot is the answer of every control under /demo/.
type snapshot struct {
	Nodes   []nodeState   `json:"nodes"`
	Clients []clientState `json:"clients"`
}

type nodeState struct {
	ID      string `json:"id"`
	Running bool   `json:"running"`
}

type clientState struct {
	ID      string `json:"id"`
	Service string `json:"service"`
	State   string `json:"state"`

	Kind    string   `json:"kind"`
	Name    string   `json:"name"`
	Actions []string `json:"actions"`
	Holds   bool     `json:"holds,omitempty"` // the lock
}

// serveFront serves until ctx ends, which also ends all streams and WebSockets.
func serveFront(ctx context.Context, cfg Config, nodes *cluster, clients fleet) error {
	f := &front{
		nodes: nodes, clients: clients, onAlert: cfg.OnAlert,
		transport: &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 64, IdleConnTimeout: 30 * time.Second},
		errorLog:  slog.NewLogLogger(cfg.Logger.Handler(), slog.LevelWarn),
	}
	defer f.transport.CloseIdleConnections()

	handler := api.GuardHandler(f.routes())
	if !cfg.Insecure {
		handler = api.RefuseProxies(handler) // the nodes cannot: forward drops the headers of proxies
	}
	server := &http.Server{
		Handler:           handler,
		BaseContext:       func(net.Listener) context.Context { return ctx },
		ReadHeaderTimeout: 10 * time.Second,
		IdleTimeout:       2 * time.Minute,
		ErrorLog:          f.errorLog,
	}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	if err := server.Serve(cfg.Listener); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve HTTP: %w", err)
	}
	return nil
}

func (f *front) routes() http.Handler {
	controls := http.NewServeMux()
	controls.Handle("GET /demo/state", f.withState(func(*http.Request) error { return nil }))
	controls.Handle("POST /demo/clients/{id}/{action}", f.withState(f.controlClient))
	controls.Handle("POST /demo/nodes/{id}/{action}", f.withState(f.controlNode))
	controls.Handle("POST "+alertsPath, receiveAlerts(f.onAlert))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/demo/") {
			controls.ServeHTTP(w, r)
			return
		}
		f.forward(w, r) // not through the mux, which would clean the path
	})
}

// forward passes a request to a node. If that node is killed meanwhile, the caller's
// connection breaks, as it would without the front: the request may have had an effect.
func (f *front) forward(w http.ResponseWriter, r *http.Request) {
	run := f.nodes.longestRunning()
	if run == nil {
		http.Error(w, "all nodes of the demo are killed; revive one: curl -X POST http://"+r.Host+"/demo/nodes/n1/revive", http.StatusBadGateway)
		return
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(run.alive, cancel)()
	proxy := httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			// The Host header stays, because the node compares the Origin with it.
			r.Out.URL.Scheme, r.Out.URL.Host = "http", run.node.HTTPAddr()
			r.Out.URL.RawQuery = r.In.URL.RawQuery // the node refuses what the proxy would drop
		},
		Transport:    f.transport,
		ErrorLog:     f.errorLog,
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	}
	proxy.ServeHTTP(w, r.WithContext(ctx))
}

func (f *front) controlClient(r *http.Request) error {
	c := f.clients.find(r.PathValue("id"))
	if c == nil {
		return wire.NewProblem(wire.CodeNotFound, "the demo has no such client: GET /demo/state lists them")
	}
	return c.control(r.PathValue("action"))
}

func (f *front) controlNode(r *http.Request) error {
	m := f.nodes.find(r.PathValue("id"))
	if m == nil {
		return wire.NewProblem(wire.CodeNotFound, "the demo has no such node: GET /demo/state lists them")
	}
	switch r.PathValue("action") {
	case "kill":
		f.nodes.kill(m)
		return nil
	case "revive":
		return f.nodes.revive(m)
	default:
		return wire.NewProblem(wire.CodeNotFound, "a node has no such action: use kill or revive")
	}
}

// withState returns a handler that calls act, and answers with the state or act's problem.
func (f *front) withState(act func(*http.Request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		err := act(r)
		if err == nil {
			writeJSON(w, http.StatusOK, "application/json", f.takeSnapshot())
			return
		}
		problem, ok := errors.AsType[*wire.Problem](err)
		if !ok {
			problem = wire.NewProblem(wire.CodeInternal, err.Error())
		}
		writeJSON(w, problem.Status, "application/problem+json", problem)
	}
}

func (f *front) takeSnapshot() snapshot {
	var s snapshot
	for _, m := range f.nodes.members {
		s.Nodes = append(s.Nodes, nodeState{m.id, m.running() != nil})
	}
	for _, c := range f.clients {
		client := clientState{ID: c.id, Service: c.service, State: c.state(), Kind: c.kind, Name: c.name, Actions: c.actions()}
		if run := c.run.Load(); run != nil && client.State == stateRunning {
			client.Holds = run.holds.Load()
		}
		s.Clients = append(s.Clients, client)
	}
	return s
}

func writeJSON(w http.ResponseWriter, status int, media string, body any) {
	w.Header().Set("Content-Type", media)
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // fails only if the caller has gone away
}
