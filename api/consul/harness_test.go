package consul

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/tools/replicatest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// testNode is a cluster of one replica without Raft and without a judge. The tests of
// internal/node have both.
type testNode struct {
	*Server
	t *testing.T

	*replicatest.Store
	status api.Status
	behind time.Duration // of the wall time of entries
}

func newTestNode(t *testing.T) *testNode {
	n := &testNode{t: t, Store: replicatest.New(), status: api.Status{Leader: "n1", StalenessKnown: true}}
	n.Clock = func() time.Time { return time.Now().Add(-n.behind) }
	n.apply(&registry.SetRules{Level: core.LatestRules, FirstRevision: 100})
	var err error
	if n.Server, err = New(Config{Node: n, Access: n, MaxWaiters: 2}); err != nil {
		t.Fatal(err)
	}
	return n
}

// runNode calls f with a running server, in virtual time.
func runNode(t *testing.T, f func(*testNode)) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNode(t)
		go n.Run(t.Context())
		f(n)
	})
}

func (n *testNode) apply(cmd registry.Command) registry.Result { return n.Apply(cmd).Results[0] }

func (n *testNode) Do(_ context.Context, cmd registry.Command, _ api.CommitOptions) (registry.Result, error) {
	return n.apply(cmd), nil
}

func (n *testNode) Renew(r api.Renewal, done func(api.RenewalResult)) {
	result := n.apply(&registry.RenewNamed{NS: r.NS, ID: r.ID, Epoch: r.Epoch, Seq: r.Seq})
	done(api.RenewalResult{Beats: result.Beats, Revision: result.Revision, Token: r.Token})
}

func (n *testNode) AwaitRevision(ctx context.Context, _ uint64) error {
	<-ctx.Done()
	return api.ErrTooStale
}

func (n *testNode) Await(context.Context, api.Consistency) error  { return nil }
func (n *testNode) Status() api.Status                            { return n.status }
func (n *testNode) Cluster(context.Context) (wire.Cluster, error) { return wire.Cluster{}, nil }

func (n *testNode) AuthorizeRequest(_ context.Context, _ *http.Request, _, _, _, _ string) (string, error) {
	return "", nil
}

// send sends a request that is written as "METHOD path body", without /v1/.
func (n *testNode) send(request string) *httptest.ResponseRecorder {
	parts := strings.SplitN(request+" ", " ", 3)
	w := httptest.NewRecorder()
	n.ServeHTTP(w, httptest.NewRequest(parts[0], "/v1/"+parts[1], strings.NewReader(parts[2])))
	return w
}

// want checks that the answer has a status and contains the texts, and returns its index.
func (n *testNode) want(request string, status int, texts ...string) string {
	n.t.Helper()
	w := n.send(request)
	for _, text := range append(texts, "") {
		if w.Code != status || !strings.Contains(w.Body.String(), text) {
			n.t.Errorf("%.200s: %d %s\nwant %d %s", request, w.Code, w.Body, status, text)
			break
		}
	}
	if status >= 400 && !strings.Contains(request, "agent/health") && w.Header().Get("Content-Type") != plainText {
		n.t.Errorf("%.200s: the error is no plain text", request)
	}
	return w.Header().Get("X-Consul-Index")
}

func (n *testNode) wantInstances(query string, count int) {
	n.t.Helper()
	if w := n.send("GET health/service/" + query); w.Code != 200 || strings.Count(w.Body.String(), `"Service":{`) != count {
		n.t.Errorf("%s: %d %s\nwant %d instances", query, w.Code, w.Body, count)
	}
}

// wantLease lets the upkeep work, and checks the state of a lease; 0 stands for none.
func (n *testNode) wantLease(id string, state lease.State) (l lease.Lease) {
	n.t.Helper()
	backoff.Sleep(n.t.Context(), 2*time.Second)
	n.View(func(r *registry.Replica, _ time.Duration) { l, _ = r.Leases().Get(wire.DefaultNS, id) })
	if l.State != state {
		n.t.Errorf("lease %s is %q, want %q", id, l.State, state)
	}
	return l
}

func (n *testNode) wantNoLeases() {
	n.t.Helper()
	n.View(func(r *registry.Replica, _ time.Duration) {
		if r.Leases().Len() > 0 {
			n.t.Errorf("%d leases are left", r.Leases().Len())
		}
	})
}

func (n *testNode) grant(id, service string, port uint16) uint64 {
	spec := lease.Spec{Service: service, Address: "10.0.0.9", Port: port, Tags: []string{"prod"}}
	return n.apply(&registry.Grant{NS: wire.DefaultNS, ID: id, TTL: 10_000, Spec: spec}).Lease.Epoch
}
