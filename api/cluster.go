package api

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/docs"
	"github.com/rollcall/rollcall/registry"
)

// getCluster describes the cluster.
func (s *Server) getCluster(ctx context.Context, r *request) (answer, error) {
	ctx, cancel := context.WithTimeout(ctx, writeWithin)
	defer cancel()
	c, err := s.node.Cluster(ctx)
	c.Protection = r.caller.visibleProtection(c.Protection)
	if c.Nodes == nil {
		c.Nodes = []wire.Node{}
	}
	return answer{status: http.StatusOK, body: c}, err
}

// deleteNode takes a node out of the cluster.
func (s *Server) deleteNode(ctx context.Context, r *request) (answer, error) {
	err := s.node.RemoveNode(ctx, r.param)
	s.audit(r, "remove_node", err, "subject", r.param)
	return answer{status: http.StatusOK, body: wire.NodeRemoved{ID: r.param}}, err
}

// postTransfer hands the leadership to another voter.
func (s *Server) postTransfer(ctx context.Context, r *request) (answer, error) {
	to, err := r.query.text(paramTo, isName)
	if err != nil {
		return answer{}, err
	}
	err = s.node.Transfer(ctx, to)
	s.audit(r, "transfer", err, "to", to)
	if err != nil {
		return answer{}, err
	}
	return answer{status: http.StatusOK, body: wire.Transferred{Leader: s.node.Status().Leader}}, nil
}

// postRelease ends holds: who is held is buried as others are.
func (s *Server) postRelease(ctx context.Context, r *request) (answer, error) {
	service, err := r.query.text(paramService, isService)
	if err != nil {
		return answer{}, err
	}
	result, err := s.commit(ctx, &registry.Release{NS: r.ns, Service: service})
	s.audit(r, "release", err, "ns", r.ns, "service", service)
	return answer{status: http.StatusOK, body: wire.Released{Released: result.Buried, Revision: result.Revision}}, err
}

const typeText = "text/plain; charset=utf-8"

// text answers people.
func text(format string, args ...any) answer {
	return answer{status: http.StatusOK, raw: fmt.Appendf(nil, format, args...), media: typeText}
}

// getHealth says that the process answers.
func (s *Server) getHealth(context.Context, *request) (answer, error) {
	if err := s.node.Status().Stuck; err != nil {
		return answer{}, wire.NewProblem(wire.CodeTooStale, err.Error())
	}
	return text("ok\n"), nil
}

// getReady says whether this node can take part, and why not.
func (s *Server) getReady(context.Context, *request) (answer, error) {
	status := s.node.Status()
	switch {
	case status.Ready == nil:
		return text("ready\n"), nil
	case status.Leader == "":
		return answer{}, wire.NewProblem(wire.CodeNoLeader, status.Ready.Error())
	default:
		return answer{}, wire.NewProblem(wire.CodeTooStale, status.Ready.Error())
	}
}

// getMetrics shows the registry that was handed in.
func (s *Server) getMetrics(_ context.Context, r *request) (answer, error) {
	w := pageWriter{header: r.header, status: http.StatusOK}
	s.scrape.ServeHTTP(&w, r.http)
	return answer{status: w.status, raw: w.body.Bytes(), media: r.header.Get("Content-Type")}, nil
}

// pageWriter holds what another package's handler writes.
type pageWriter struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (p *pageWriter) Header() http.Header         { return p.header }
func (p *pageWriter) WriteHeader(status int)      { p.status = status }
func (p *pageWriter) Write(b []byte) (int, error) { return p.body.Write(b) }

// getOpenAPI serves the document that describes all this.
func (s *Server) getOpenAPI(context.Context, *request) (answer, error) {
	return answer{status: http.StatusOK, raw: docs.OpenAPI, media: "application/yaml"}, nil
}

// getWelcome tells a person who came by what this is.
func (s *Server) getWelcome(context.Context, *request) (answer, error) {
	return text(`rollcall %s, node %s: who is alive, and who only was.

  GET /v1/alive       who is alive
  GET /v1/services    how many of each service
  GET /v1/watch       what happens (try curl -N -H 'Accept: text/event-stream')
  GET /v1/cluster     the nodes of this cluster
  GET /readyz         whether this node is ready
  GET /metrics        for Prometheus
  GET /openapi.yaml   all of the API
`, s.version, s.node.ID()), nil
}

// getServices counts the leases of each service.
func (s *Server) getServices(_ context.Context, r *request) (answer, error) {
	limit, err := r.query.limit()
	if err != nil {
		return answer{}, err
	}
	asked := question("services").with(r.ns)
	from, err := r.query.cursor(asked)
	if err != nil {
		return answer{}, err
	}
	if err := s.awaitPosition(r.http.Context(), from.revision); err != nil {
		return answer{}, err
	}
	counts, more := s.countServices(r, from.after, limit)
	tag := servicesTag(pageOf(asked, from, limit), counts, more)
	r.header.Set("Etag", tag)
	if matches(r.http.Header["If-None-Match"], tag) {
		return answer{status: http.StatusNotModified}, nil
	}
	body := wire.ServicesPage{Services: showServices(counts)}
	if more {
		body.NextCursor = cursor{after: counts[len(counts)-1].Service, revision: r.firstRevision(from)}.encode(asked)
	}
	return answer{status: http.StatusOK, body: body}, nil
}

// countServices returns the services after a name, and whether there are more.
func (s *Server) countServices(r *request, after string, limit int) (counts []registry.ServiceCount, more bool) {
	s.view(r, func(replica *registry.Replica, _ time.Duration) { counts = replica.Services(r.ns, after, limit+1) })
	return counts[:min(limit, len(counts))], len(counts) > limit
}

func servicesTag(asked question, counts []registry.ServiceCount, more bool) string {
	tag := newEtag(asked)
	for _, c := range counts {
		tag.text(c.Service)
		tag.number(c.Revision)
	}
	if more {
		tag.number(1)
	}
	return tag.String()
}

func showServices(counts []registry.ServiceCount) []wire.Service {
	shown := make([]wire.Service, len(counts))
	for i, c := range counts {
		shown[i] = wire.Service{
			Service: c.Service, Alive: c.Alive, Draining: c.Draining, Held: c.Held, Revision: c.Revision,
		}
	}
	return shown
}
