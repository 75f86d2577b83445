package api_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/fxamacker/cbor/v2"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/consul"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

func newCatalogServer(t *testing.T) (*node, *client) {
	n := newNode()
	s, c := servePipes(t, api.Config{Node: n})
	consulAPI, err := consul.New(consul.Config{Node: n, Access: s, NoPort: true})
	if err != nil {
		t.Fatal(err)
	}
	s.ServeAgents(consulAPI)
	return n, c
}

func TestTheRoutesOfAgentsFitTheDocument(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c := newCatalogServer(t)
		const path = wire.PathCatalogNodes + "/m1"
		epoch := c.register("agent:m1", `{"service":"rollcall-agent"}`).Epoch
		update := fmt.Sprintf(`{"epoch":%d,"seq":2,"records":{"node/m1":{"Node":{"Address":"h"}},"service/web@m1":{"Service":{"Service":"web","Port":80}}}}`, epoch)
		c.do("PUT", path, update).is(200)
		c.do("PUT", path, fmt.Sprintf(`{"epoch":%d}`, epoch)).refuses(wire.CodeStaleSequence)
		c.do("PUT", path, `{}`).invalid("epoch")
		c.do("PUT", path, `{"epoch":1,"record":{}}`).invalid("body")
		c.do("PUT", path, update+"{}").invalid("body")

		listed := into[wire.Catalog](c.do("GET", wire.PathCatalog, "").is(200))
		if len(listed.Entries) != 4 || listed.Datacenter != "dc1" || listed.SharedNode != "rollcall" {
			t.Fatalf("the catalog: %+v", listed)
		}
		changes := c.poll(fmt.Sprintf("%s?after=%d&wait_ms=60000", wire.PathCatalog, listed.Revision))
		removal, _ := cbor.Marshal(map[string]any{"epoch": epoch, "seq": 2, "records": map[string]any{"service/web@m1": nil}})
		c.send("PUT", path, removal, header("Content-Type", wire.TypeCBOR)).is(200)
		if page := into[wire.Catalog]((<-changes).is(200)); len(page.Entries) != 2 {
			t.Errorf("the changes: %+v", page)
		}
		c.do("GET", fmt.Sprint(wire.PathCatalog, "?after=", listed.Revision+100), "").refuses(wire.CodeCompacted)
		if got := into[wire.RelayResult](c.do("POST", wire.PathCatalogRelay, `{"method":"PUT","path":"/v1/session/renew/x"}`).is(200)); got.Status != 404 {
			t.Errorf("relayed: %+v", got)
		}
	})
}

func TestAFullCatalogTakesOnlyChangesOfStoredRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, c := newCatalogServer(t)
		epoch := c.register("agent:m1", `{"service":"rollcall-agent"}`).Epoch
		put := func(id, checks string) *reply {
			return c.do("PUT", wire.PathCatalogNodes+"/m1", fmt.Sprintf(
				`{"epoch":%d,"records":{"node/m1":{"Node":{"Address":"h"}},"service/%s@m1":{"Service":{"Service":"%[2]s"},"Checks":[%s]}}}`, epoch, id, checks))
		}
		put("web", "").is(200)
		large := strings.Repeat("x", catalog.MaxRecordBytes)
		for i := range catalog.MaxTotalBytes / catalog.MaxRecordBytes {
			n.do(&registry.Grant{NS: catalog.RecordNS(wire.DefaultNS), ID: fmt.Sprint("check/", i), TTL: 10_000, Spec: lease.Spec{Address: large}})
		}
		put("db", "").refuses(wire.CodeQuotaExceeded)
		put("web", `{"ID":"c","Output":"down"}`).is(200)
	})
}
