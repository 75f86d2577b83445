package api

import (
	"context"
	"net/http"
	"strings"

	"github.com/rollcall/rollcall/api/dashboard"
	"github.com/rollcall/rollcall/api/wire"
)

const (
	pathDashboard = "/dashboard"
	typeHTML      = "text/html"
)

// getRoot answers browsers with the dashboard, and other clients with a few lines of text.
func (s *Server) getRoot(ctx context.Context, r *request) (answer, error) {
	if r.header["Vary"] == nil { // that of CORS names Accept, too
		r.header["Vary"] = varyAccept
	}
	if preferred(r.http.Header["Accept"], typeHTML, "text/plain") == typeHTML {
		return r.answerFile(dashboard.Page()), nil
	}
	return s.getWelcome(ctx, r)
}

// getDashboardFile serves a script, style sheet or font. No file has data of the cluster,
// so none needs a token.
func (s *Server) getDashboardFile(_ context.Context, r *request) (answer, error) {
	f, ok := dashboard.Find(strings.TrimPrefix(r.http.URL.RawPath, pathDashboard+"/"))
	if !ok {
		return answer{}, nothingHere(r.http.URL.RawPath)
	}
	return r.answerFile(f), nil
}

func (r *request) answerFile(f dashboard.File) answer {
	f.SetHeaders(r.header)
	if matches(r.http.Header["If-None-Match"], f.ETag) {
		return answer{status: http.StatusNotModified, media: f.MediaType}
	}
	return answer{status: http.StatusOK, raw: f.Body, media: f.MediaType}
}

// getNode describes the node that answers.
func (s *Server) getNode(context.Context, *request) (answer, error) {
	info := wire.NodeInfo{ID: s.node.ID(), Version: s.version}
	if s.describe != nil {
		s.describe(&info)
	}
	return answer{status: http.StatusOK, body: info}, nil
}
