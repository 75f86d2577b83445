package consul

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// stalledWriter is a client that reads nothing until resume is closed.
type stalledWriter struct {
	*httptest.ResponseRecorder
	resume chan struct{}
}

func (w stalledWriter) Write(b []byte) (int, error) {
	<-w.resume
	return len(b), nil
}

func TestUnreadAnswersDelayOnlyTheirCaller(t *testing.T) {
	runNode(t, func(n *testNode) {
		spec := lease.Spec{Service: "web", Address: "10.0.0.1", Port: 80}
		for i := range 32 {
			spec.Meta = append(spec.Meta, lease.Pair{Key: fmt.Sprintf("k%02d", i), Value: strings.Repeat("\x01", 512)})
		}
		for i := range 100 { // 10 MB
			n.apply(&registry.Grant{NS: "default", ID: fmt.Sprint("web-", i), TTL: 60_000, Spec: spec})
		}
		resume := make(chan struct{})
		var clients sync.WaitGroup
		for i := range 20 {
			r := httptest.NewRequest(http.MethodGet, fmt.Sprint("/v1/health/service/web?pretty=", i), nil)
			clients.Go(func() { n.ServeHTTP(stalledWriter{httptest.NewRecorder(), resume}, r) })
		}
		synctest.Wait()
		if held := n.budgets.Lists.Bytes(); held < 48<<20 || held > 64<<20 {
			t.Errorf("%d MiB are in flight", held>>20)
		}
		n.want("GET health/service/web", 429, "in flight")
		other, w := httptest.NewRequest(http.MethodGet, "/v1/health/service/web", nil), httptest.NewRecorder()
		other.RemoteAddr = "192.0.2.2:1"
		if n.ServeHTTP(w, other); w.Code != 200 {
			t.Errorf("another caller got %d", w.Code)
		}
		close(resume)
		if clients.Wait(); n.budgets.Lists.Bytes() != 0 {
			t.Errorf("%d bytes are left", n.budgets.Lists.Bytes())
		}
	})
}

func TestUnreadStreamsOfASharedAnswerAreBounded(t *testing.T) {
	runNode(t, func(n *testNode) {
		for i := range 20 {
			n.grant(fmt.Sprint("web-", i), "web", 80)
		}
		resume := make(chan struct{})
		var clients sync.WaitGroup
		for range 1000 {
			r := httptest.NewRequest(http.MethodGet, "/v1/health/service/web", nil)
			r.ProtoMajor = 2
			clients.Go(func() { n.ServeHTTP(stalledWriter{httptest.NewRecorder(), resume}, r) })
		}
		synctest.Wait()
		if held := n.budgets.Streams.Bytes(); held != 24<<20 {
			t.Errorf("%d bytes count as streams", held)
		}
		close(resume)
		if clients.Wait(); n.budgets.Streams.Bytes() != 0 {
			t.Errorf("%d bytes are left", n.budgets.Streams.Bytes())
		}
	})
}

func TestAgentBoundsUnreadAnswersAndUnfinishedBodies(t *testing.T) {
	runFedAgent(t, func(a *fedAgent) {
		entries, r := entriesOfAgent("m1"), webRecord("m1")
		r.Checks[0].Notes = strings.Repeat("n", 4<<20)
		entries[2] = recordEntry(catalog.ServiceKey("m1", "w"), r)
		a.feed(true, entries...)
		body, sender := io.Pipe()
		resume := make(chan struct{})
		var clients sync.WaitGroup
		for i := range 14 {
			r := httptest.NewRequest(http.MethodGet, fmt.Sprint("/v1/health/service/web?pretty=", i), nil)
			clients.Go(func() { a.ServeHTTP(stalledWriter{httptest.NewRecorder(), resume}, r) })
		}
		for range 200 {
			clients.Go(func() {
				a.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPut, "/v1/agent/service/register", body))
			})
		}
		synctest.Wait()
		a.want("GET health/service/web", 429, "lists and snapshots")
		a.want("PUT agent/service/register {}"+strings.Repeat(" ", 5000), 429, "request bodies")
		close(resume)
		sender.CloseWithError(io.ErrUnexpectedEOF)
		clients.Wait()
		a.want("GET health/service/web", 200)
	})
}

func TestUnfinishedBodiesAreBounded(t *testing.T) {
	runNode(t, func(n *testNode) {
		body, sender := io.Pipe()
		var clients sync.WaitGroup
		for range 200 {
			clients.Go(func() {
				n.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPut, "/v1/session/create", body))
			})
		}
		synctest.Wait()
		n.want("PUT session/create {}"+strings.Repeat(" ", 5000), 429, "request bodies")
		n.want("PUT session/create {}", 200)
		sender.CloseWithError(io.ErrUnexpectedEOF)
		clients.Wait()
	})
}

func TestBodiesAreGuardedAndRefusalsShort(t *testing.T) {
	runNode(t, func(n *testNode) {
		long := strings.Repeat("\x7f", 60_000)
		for _, path := range []string{"agent/service/register", "agent/check/register", "agent/check/update/c", "catalog/register", "catalog/deregister", "session/create"} {
			n.want("PUT "+path+` {"x":`+strings.Repeat("[", 100)+strings.Repeat("]", 100)+"}", 400, "nests deeper")
			for _, key := range []string{"Name", "Node", "Status", "TTL", "Namespace", "Behavior"} {
				if w := n.send(fmt.Sprintf(`PUT %s {"%s":"%s"}`, path, key, long)); w.Body.Len() > 600 {
					t.Errorf("%s with a long %s: %d bytes", path, key, w.Body.Len())
				}
			}
		}
	})
}
