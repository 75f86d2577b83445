package link

import (
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/node/config"
)

func (c *cluster) machineLease() *wire.Lease {
	sleep(time.Second)
	return must(c.admin.Lease(c.t.Context(), "agent:a", clientsdk.Linearizable))
}

func TestLeaseShowsRefusalsWhileTheyLast(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		other := c.grant("db@a")
		a := c.startAgent("a", "web", "db")
		first := c.machineLease()
		if got := first.Meta["refused"]; !strings.HasPrefix(got, `1: db@a ("db@a" is the id of another lease`) {
			t.Errorf("refused is %q", got)
		}
		a.sent(anyRequest)
		sleep(2 * time.Minute)
		if sent := a.sent(func(r request) bool { return r.method == http.MethodPatch }); len(sent) > 0 {
			t.Errorf("the retries send %v", sent)
		}
		a.kill()
		a = a.successor("web", "db").start().awaitReady(time.Second)
		if l := c.machineLease(); l.Revision != first.Revision {
			t.Errorf("a restart changed %+v to %+v", first, l)
		}

		sleep(time.Minute)
		must(c.admin.Release(t.Context(), "db@a", other.Epoch))
		a.RetryRefused()
		a.flush()
		if got, ok := c.machineLease().Meta["refused"]; ok {
			t.Errorf("refused is still %q", got)
		}
	})
}

func TestRestartReplacesOnlyTheAgentsOwnMeta(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		c.grant("db@a")
		a := c.newAgent("a", "db")
		a.config.Version = "v1"
		a.start().awaitReady(time.Second).SetProblem("docker", "no engine")
		first := c.machineLease()
		if first.Meta["version"] != "v1" || first.Meta["problem.docker"] != "no engine" {
			t.Errorf("the meta is %v", first.Meta)
		}
		patch := clientsdk.MergeMeta(map[string]string{"rack": "7"})
		patch.Epoch = first.Epoch
		must(admin.New(c.admin).Patch(t.Context(), first.ID, patch))
		a.kill()
		a = a.successor()
		a.config.Version = "v2"
		a.start().awaitReady(time.Second)
		want := map[string]string{"address": a.config.Address, "version": "v2", "rack": "7"}
		if l := c.machineLease(); l.Epoch != first.Epoch || !maps.Equal(l.Meta, want) {
			t.Errorf("the lease is %+v, want the same epoch with %v", l, want)
		}
	})
}

func TestAnyTextFitsTheMeta(t *testing.T) {
	inCluster(t, 1, config.Config{Quotas: config.Quotas{Leases: 3}}, func(t *testing.T, c *cluster) {
		a := c.startAgent("a")
		services := map[string]*catalog.Record{}
		for i := range 40 {
			id := fmt.Sprint("web", i)
			services[catalog.ServiceKey("a", id)] = a.serviceRecord(id, catalog.Passing)
		}
		a.putAll(services) // how many fit depends on the batches in which they are sent
		a.SetProblem("docker", "a\x00\n\xff"+strings.Repeat("é", 600))
		meta := c.machineLease().Meta
		if !strings.HasPrefix(meta["refused"], "38: web") || !strings.HasSuffix(meta["problem.docker"], "é…") {
			t.Errorf("the meta is %q", meta)
		}
	})
}
