package rest

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/rollcall/rollcall/api/dashboard"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/docs"
)

// Info serves what a node says about itself: probes, metrics and the dashboard.
type Info struct {
	Node     backend.Node
	Version  string
	Describe func(*wire.NodeInfo)  // may be nil
	Settings func() []wire.Setting // may be nil
	Scrape   http.Handler          // serves /metrics
}

const typeText = "text/plain; charset=utf-8"

// text answers people.
func text(format string, args ...any) exchange.Response {
	return exchange.Response{Status: http.StatusOK, Raw: fmt.Appendf(nil, format, args...), Media: typeText}
}

// GetHealth says that the process answers.
func (s *Info) GetHealth(context.Context, *exchange.Request) (exchange.Response, error) {
	if err := s.Node.Status().Stuck; err != nil {
		return exchange.Response{}, wire.NewProblem(wire.CodeTooStale, err.Error())
	}
	return text("ok\n"), nil
}

// GetReady says whether this node can take part, and why not.
func (s *Info) GetReady(context.Context, *exchange.Request) (exchange.Response, error) {
	status := s.Node.Status()
	switch {
	case status.Ready == nil:
		return text("ready\n"), nil
	case status.Leader == "":
		return exchange.Response{}, wire.NewProblem(wire.CodeNoLeader, status.Ready.Error())
	default:
		return exchange.Response{}, wire.NewProblem(wire.CodeTooStale, status.Ready.Error())
	}
}

// GetMetrics shows the registry that was handed in.
func (s *Info) GetMetrics(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	w := pageWriter{header: r.Header, status: http.StatusOK}
	s.Scrape.ServeHTTP(&w, r.HTTP)
	return exchange.Response{Status: w.status, Raw: w.body.Bytes(), Media: r.Header.Get("Content-Type")}, nil
}

// pageWriter holds what another package's handler writes.
type pageWriter struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (p *pageWriter) Header() http.Header { return p.header }

func (p *pageWriter) WriteHeader(status int) { p.status = status }

func (p *pageWriter) Write(b []byte) (int, error) { return p.body.Write(b) }

// GetOpenAPI serves the document that describes all this.
func (s *Info) GetOpenAPI(context.Context, *exchange.Request) (exchange.Response, error) {
	return exchange.Response{Status: http.StatusOK, Raw: docs.OpenAPI, Media: "application/yaml", Shared: &docs.OpenAPI}, nil
}

const (
	PathDashboard = "/dashboard"
	typeHTML      = "text/html"
)

// GetRoot answers browsers with the dashboard, and other clients with a few lines of text.
func (s *Info) GetRoot(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	if r.Header["Vary"] == nil { // that of CORS names Accept, too
		r.Header["Vary"] = exchange.VaryAccept
	}
	if codec.Preferred(r.HTTP.Header["Accept"], typeHTML, "text/plain") == typeHTML {
		return answerFile(r, dashboard.Page()), nil
	}
	return text(`rollcall %s, node %s: a registry of live instances.

  GET /v1/alive       the live leases
  GET /v1/services    the services and their sizes
  GET /v1/watch       changes as they happen (try curl -N -H 'Accept: text/event-stream')
  GET /v1/cluster     the nodes of this cluster
  GET /readyz         whether this node is ready
  GET /metrics        metrics for Prometheus
  GET /openapi.yaml   the description of the API

To register and stay alive, send these with Content-Type: application/json. EPOCH is in the
first response. Repeat the heartbeat every heartbeat_every_ms, each time with a higher seq.

  PUT /v1/leases/web-1              {"service":"web","ttl_ms":600000}
  POST /v1/leases/web-1/heartbeat   {"epoch":EPOCH,"seq":1}
`, s.Version, s.Node.ID()), nil
}

// GetDashboardFile serves a script, style sheet or font. No file has data of the cluster,
// so none needs a token.
func (s *Info) GetDashboardFile(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	name := strings.TrimPrefix(r.HTTP.URL.RawPath, PathDashboard+"/")
	f, ok := dashboard.Find(name)
	if !ok {
		return exchange.Response{}, problem.NothingHere(r.HTTP.URL.RawPath)
	}
	r.Header["Vary"] = append([]string{"Accept-Encoding"}, r.Header["Vary"]...)
	if codec.Preferred(r.HTTP.Header["Accept-Encoding"], "gzip", "identity") == "gzip" {
		if packed, ok := dashboard.FindGzipped(name); ok {
			f, r.Header["Content-Encoding"] = packed, []string{"gzip"}
		}
	}
	return answerFile(r, f), nil
}

func answerFile(r *exchange.Request, f dashboard.File) exchange.Response {
	f.SetHeaders(r.Header)
	if params.Matches(r.HTTP.Header["If-None-Match"], f.ETag) {
		return exchange.Response{Status: http.StatusNotModified, Media: f.MediaType}
	}
	return exchange.Response{Status: http.StatusOK, Raw: f.Body, Media: f.MediaType, Shared: f.ETag}
}

// GetSettings returns the settings with which this node runs.
func (s *Info) GetSettings(context.Context, *exchange.Request) (exchange.Response, error) {
	body := wire.NodeSettings{Settings: []wire.Setting{}}
	if s.Settings != nil {
		body.Settings = s.Settings()
	}
	return exchange.OK(body), nil
}

// GetNode describes the node that answers.
func (s *Info) GetNode(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	info := wire.NodeInfo{ID: s.Node.ID(), Version: s.Version}
	if s.Describe != nil {
		s.Describe(&info)
	}
	info.Failing, info.Impaired = r.Caller.VisibleFailing(info.Failing), r.Caller.VisibleFailing(info.Impaired)
	return exchange.OK(info), nil
}
