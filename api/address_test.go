package api_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

const (
	nodeHost   = "192.0.2.1"
	remoteHost = "198.51.100.7"
)

// newAdvertisingServer returns a client that connects over loopback to a node on nodeHost.
func newAdvertisingServer(t *testing.T) *client {
	t.Helper()
	return serve(t, api.Config{Node: newNode(), Host: nodeHost})
}

func forwardedFor(hops ...string) option {
	return func(r *http.Request) { r.Header["X-Forwarded-For"] = hops }
}

func (c *client) expectAddress(id, want string) {
	c.t.Helper()
	if got := into[wire.Lease](c.do("GET", "/v1/leases/"+id, "").is(200)).Address; got != want {
		c.t.Errorf("address of %s: got %q, want %q", id, got, want)
	}
}

func TestRegistrationLeavesTheHostToTheNode(t *testing.T) {
	for _, tc := range []struct {
		name, body string
		hops       []string
		want       string
	}{
		{"missing", `{"port":80}`, nil, nodeHost},
		{"IPv4", `{"address":"0.0.0.0","port":80}`, nil, nodeHost},
		{"IPv6", `{"address":"::","port":80}`, nil, nodeHost},
		{"brackets", `{"address":"[::]","port":80}`, nil, nodeHost},
		{"port-in-address", `{"address":"0.0.0.0:80"}`, nil, nodeHost + ":80"},
		{"only-port-in-address", `{"address":":80"}`, nil, nodeHost + ":80"},
		{"loopback", `{"address":"127.0.0.1","port":80}`, nil, "127.0.0.1"},
		{"name", `{"address":"db.example","port":80}`, nil, "db.example"},
		{"no-port", `{}`, nil, ""},
		{"unspecified-no-port", `{"address":"0.0.0.0"}`, nil, "0.0.0.0"},

		{"remote-missing", `{"port":80}`, []string{remoteHost}, ""},
		{"remote", `{"address":"0.0.0.0","port":80}`, []string{remoteHost}, remoteHost},
		{"remote-IPv6", `{"address":":80"}`, []string{"[2001:db8::7%eth0]:4711"}, "[2001:db8::7]:80"},
		{"chain", `{"address":"::","port":80}`, []string{"::1, unknown, " + remoteHost + ":4711, 10.0.0.1"}, remoteHost},
		{"two-headers", `{"address":"::","port":80}`, []string{remoteHost, "10.0.0.1"}, remoteHost},
		{"local-proxy", `{"port":80}`, []string{"::ffff:127.0.0.1"}, nodeHost},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newAdvertisingServer(t)

			c.do("PUT", "/v1/leases/loop", tc.body, forwardedFor(tc.hops...)).is(201)
			c.do("PUT", "/v1/leases/handler", tc.body, forwardedFor(tc.hops...), header("If-None-Match", "*")).is(201)

			c.expectAddress("loop", tc.want)
			c.expectAddress("handler", tc.want)
		})
	}
}

func TestNodeOnLoopbackListsLoopback(t *testing.T) {
	_, c := newServer(t)
	c.register("web", `{"address":"0.0.0.0","port":80}`)
	c.expectAddress("web", "127.0.0.1")
}

func TestRetryFromAnotherAddressIsTheSameRegistration(t *testing.T) {
	c := newAdvertisingServer(t)
	body, key := `{"address":"0.0.0.0","port":80}`, header("Idempotency-Key", "k")

	first := into[wire.Grant](c.do("PUT", "/v1/leases/web", body, key).is(201))
	again := into[wire.Grant](c.do("PUT", "/v1/leases/web", body, key, forwardedFor(remoteHost)).is(200))

	if again.Epoch != first.Epoch {
		t.Errorf("epoch of the retry: got %d, want %d", again.Epoch, first.Epoch)
	}
	c.expectAddress("web", nodeHost)
}

func TestChildrenAndBatchesKeepAMissingAddress(t *testing.T) {
	c := newAdvertisingServer(t)
	parent := fmt.Sprintf(`"parent":{"id":"gateway","epoch":%d}`, c.register("gateway", `{}`).Epoch)

	child := c.register("child", `{"port":80,`+parent+`}`)
	c.do("PATCH", "/v1/leases/child", fmt.Sprintf(`{"epoch":%d,"port":81}`, child.Epoch)).is(200)
	c.register("local-child", `{"address":"0.0.0.0","port":80,`+parent+`}`)
	c.do("POST", wire.PathRegistrations, `{"leases":[{"id":"a","port":80},{"id":"b","address":"::","port":80}]}`).is(200)

	c.expectAddress("child", "")
	c.expectAddress("local-child", nodeHost)
	c.expectAddress("a", "")
	c.expectAddress("b", nodeHost)
}

func TestPatchLeavesTheHostToTheNode(t *testing.T) {
	for _, tc := range []struct {
		name, lease, patch string
		hops               []string
		want               string
	}{
		{"first port", `{}`, `"port":80`, nil, nodeHost},
		{"first port from elsewhere", `{}`, `"port":80`, []string{remoteHost}, ""},
		{"other port", `{"address":"db","port":80}`, `"port":81`, nil, "db"},
		{"no port", `{}`, `"port":0`, nil, ""},
		{"both", `{"address":"db"}`, `"address":"0.0.0.0","port":80`, nil, nodeHost},
		{"only the address", `{"address":"db","port":80}`, `"address":"0.0.0.0"`, []string{remoteHost}, remoteHost},
		{"cleared", `{"port":80}`, `"address":""`, nil, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newAdvertisingServer(t)
			epoch := c.register("web", tc.lease).Epoch

			c.do("PATCH", "/v1/leases/web", fmt.Sprintf(`{"epoch":%d,%s}`, epoch, tc.patch), forwardedFor(tc.hops...)).is(200)

			c.expectAddress("web", tc.want)
		})
	}
}

func TestPatchOfThePortWithAnOldEpochIsRefused(t *testing.T) {
	c := newAdvertisingServer(t)
	old := c.register("web", `{}`).Epoch
	c.register("web", `{}`)

	c.do("PATCH", "/v1/leases/web", fmt.Sprintf(`{"epoch":%d,"port":80}`, old)).refuses(wire.CodeSuperseded)
}

func TestPingLeavesTheHostToTheNode(t *testing.T) {
	c := newAdvertisingServer(t)

	ping := func(query string) { c.do("POST", "/v1/leases/job/ping?"+query, "") }

	ping("")
	c.expectAddress("job", "")

	ping("port=80")
	c.expectAddress("job", nodeHost)

	ping("address=db")
	ping("port=81")
	c.expectAddress("job", "db")

	ping("exit=1") // the next lease inherits from the end record
	ping("port=82")
	c.expectAddress("job", "db")

	ping("address=0.0.0.0")
	c.expectAddress("job", nodeHost)

	ping("address=")
	ping("")
	c.expectAddress("job", "")
}

func TestSessionLeavesTheHostToTheNode(t *testing.T) {
	c := newAdvertisingServer(t)
	s := c.openJSONSession()

	s.request("register", object{"id": "web", "address": "0.0.0.0", "port": 80}).ok(t)
	s.request("update", object{"id": "late", "epoch": s.register("late"), "port": 80}).ok(t)

	c.expectAddress("web", nodeHost)
	c.expectAddress("late", nodeHost)
}

func TestPortKeepsTheAddressOfThePreviousFrame(t *testing.T) {
	c := newAdvertisingServer(t)
	s := c.openJSONSession()
	epoch := s.register("web")

	s.send(object{"op": "update", "rid": "address", "id": "web", "epoch": epoch, "address": "db"})
	s.request("update", object{"id": "web", "epoch": epoch, "port": 80}).ok(t)

	c.expectAddress("web", "db")
}
