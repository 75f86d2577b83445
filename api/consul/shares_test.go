package consul

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/registry"
)

// tenantAccess takes the id of the token from the parameter as, and has the real shares.
type tenantAccess struct{ shareLimiter }

func (tenantAccess) AuthorizeRequest(_ context.Context, r *http.Request, _, _, _, _ string) (string, error) {
	return r.URL.Query().Get("as"), nil
}

// viewOnlyNode is as much of an api.Node as AcquireShare needs.
type viewOnlyNode struct {
	api.Node
	n *testNode
}

func (viewOnlyNode) ID() string                                      { return "n1" }
func (v viewOnlyNode) View(f func(*registry.Replica, time.Duration)) { v.n.View(f) }

func TestTenantCannotTakeAllBlockingQueries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNode(t)
		server, err := api.New(api.Config{Node: viewOnlyNode{n: n}, Limits: api.Limits{TenantShare: 50}})
		if err != nil {
			t.Fatal(err)
		}
		n.cfg.Access = tenantAccess{server}
		go n.Run(t.Context())
		query := "GET health/service/web?index=" + n.want("GET health/service/web", 200)
		go n.want(query+"&wait=1s&as=a", 200)
		synctest.Wait()
		n.want(query+"&wait=1s&as=a", 429, "tenant-share")
		n.want(query+"&wait=2s&as=b", 200)
		n.want(query+"&wait=1s&as=a", 200)
	})
}

// laggingNode needs a second to catch up with its leader.
type laggingNode struct{ *testNode }

func (laggingNode) Await(context.Context, api.Consistency) error {
	time.Sleep(time.Second)
	return nil
}

func TestTenantCannotTakeAllWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNode(t)
		server, err := api.New(api.Config{Node: viewOnlyNode{n: n}, Limits: api.Limits{TenantShare: 1}})
		if err != nil {
			t.Fatal(err)
		}
		n.cfg.Access, n.cluster = tenantAccess{server}, laggingNode{n}
		const write = "PUT session/destroy/unknown?as="
		for range maxWriters / 100 {
			go n.want(write+"a", 200)
		}
		synctest.Wait()
		n.want(write+"a", 429, "tenant-share")
		n.want(write+"b", 200)
		synctest.Wait()
		n.want(write+"a", 200)
	})
}
