package link

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/consul"
	"github.com/rollcall/rollcall/internal/catalog"
)

// reader is an agent whose link feeds the Consul API.
type reader struct {
	*agent
	consul.LocalStore // the tests write with set and put
	api               *consul.Agent
}

func (r *reader) Snapshot() catalog.Snapshot { return r.config.Published() }

func (*reader) AuthorizeRequest(context.Context, *http.Request, string, string, string, string) (string, error) {
	return "", nil
}

// serve starts the agent with its API, and waits until it is ready.
func (a *agent) serve(keepDead time.Duration) *reader {
	a.c.t.Helper()
	r := a.startServing(keepDead)
	r.awaitReady(2 * testTTL)
	return r
}

func (a *agent) startServing(keepDead time.Duration) *reader {
	r := &reader{agent: a}
	a.config.KeepDead = keepDead
	a.Link = must(New(a.config))
	r.api = must(consul.NewAgent(consul.Config{Access: r}, consul.AgentConfig{
		Name: a.config.Node, Local: r, Link: a.Link, Published: a.config.Published, LastCut: a.LastCut, TTL: a.config.TTL,
	}))
	a.run(r.api.Run)
	return r
}

func (r *reader) send(ctx context.Context, method, path, body string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	r.api.ServeHTTP(w, httptest.NewRequestWithContext(ctx, method, "http://localhost/v1/"+path, strings.NewReader(body)))
	return w
}

// summarize returns the IDs in a response of health/service, each with the statuses that do not pass.
func summarize(w *httptest.ResponseRecorder) string {
	var entries []struct {
		Service struct{ ID string }
		Checks  []struct{ Status string }
	}
	if json.Unmarshal(w.Body.Bytes(), &entries) != nil {
		return w.Body.String()
	}
	var all []string
	for _, e := range entries {
		for _, c := range e.Checks {
			if c.Status != catalog.Passing && !strings.HasSuffix(e.Service.ID, c.Status) {
				e.Service.ID += ":" + c.Status
			}
		}
		all = append(all, e.Service.ID)
	}
	return strings.Join(all, " ")
}

// want compares the instances of web after a time.
func (r *reader) want(after time.Duration, query, want string) {
	r.c.t.Helper()
	sleep(after)
	if got := summarize(r.send(r.c.t.Context(), "GET", "health/service/web?stale&"+query, "")); got != want {
		r.c.t.Fatalf("%s lists %q for ?%s, want %q", r.config.Node, got, query, want)
	}
}

// watch follows web with blocking queries. The result ends that, and returns the lists that differed.
func (r *reader) watch() func() []string {
	ctx, cancel := context.WithCancel(r.c.t.Context())
	var (
		running sync.WaitGroup
		lists   []string
	)
	running.Go(func() {
		for index := "0"; index != ""; {
			w := r.send(ctx, "GET", "health/service/web?stale&wait=10m&index="+index, "")
			if index = w.Header().Get("X-Consul-Index"); ctx.Err() != nil {
				return
			}
			lists = append(lists, summarize(w))
		}
	})
	sleep(time.Millisecond)
	return func() []string { cancel(); running.Wait(); return slices.Compact(lists) }
}

func (r *reader) wantLists(watched func() []string, want ...string) {
	r.c.t.Helper()
	if got := watched(); !slices.Equal(got, want) {
		r.c.t.Errorf("a watcher on %s got %q, want %q", r.config.Node, got, want)
	}
}

func (r *reader) index(path string) string {
	return r.send(r.c.t.Context(), "GET", path+"?stale", "").Header().Get("X-Consul-Index")
}
