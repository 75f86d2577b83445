package agent

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
)

func TestRefusedServiceDoesNotLookFine(t *testing.T) {
	t.Parallel()
	server := rollcalltest.New(t)
	client, cfg := server.Client(), configOf(t, server, "m1")
	take := func(id string) *wire.Grant {
		grant, err := client.Grant(t.Context(), id, wire.Registration{Service: "other", TTLMS: time.Hour.Milliseconds()}, clientsdk.GrantOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return grant
	}
	cfg.Services = t.TempDir()
	write := func(text string) {
		if err := os.WriteFile(filepath.Join(cfg.Services, "a.yaml"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	db, a := take("db@m1"), start(t, cfg)
	take("api@m1")

	a.want(`PUT /v1/agent/service/register {"Name":"api"}`, 200, "")
	a.await("GET /v1/health/service/api", 200, noInstances)
	a.want("PUT /v1/agent/reload", 200, "") // api is in no file

	write("services: [{name: db}, {name: web}]")
	a.await("PUT /v1/agent/reload", 500, "the cluster refuses service/db@m1")
	a.want("GET /v1/catalog/service/db", 200, noInstances)
	a.want("GET /v1/health/service/web?passing", 200, `"web"`)
	a.want("GET /v1/agent/services", 200, `"db"`)

	if _, err := client.Release(t.Context(), "db@m1", db.Epoch); err != nil {
		t.Fatal(err)
	}
	a.want("PUT /v1/agent/reload", 200, "")
	a.await("GET /v1/health/service/db?passing", 200, `"db"`)

	server.Disconnect(cfg.Client)
	write("services: [{name: db}, {name: late}]")
	a.want("PUT /v1/agent/reload", 200, "")
	a.want("GET /v1/health/service/late?passing", 200, `"late"`)
	a.want("GET /v1/health/service/api", 200, noInstances)
	server.Reconnect(cfg.Client)
}
