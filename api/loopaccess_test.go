package api_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/policy"
)

// TestLoopChecksEachRequest: a proxy sends the requests of many clients over one connection,
// so a token that was accepted on it says nothing about the next request.
func TestLoopChecksEachRequest(t *testing.T) {
	const own = "/v1/leases/a/heartbeat"
	token := wire.NewCredential(wire.Pin{1})
	right := header("Authorization", "Bearer "+token.Text())
	wrongKey := header("Authorization", "Bearer "+wire.Credential{ID: token.ID, Pin: token.Pin}.Text())
	revoke := func(p *httpsPort) {
		p.node.do(&registry.RevokeToken{ID: token.ID})
		time.Sleep(time.Second)
	}
	expire := func(*httpsPort) { time.Sleep(time.Minute + time.Second) }
	for name, c := range map[string]struct {
		method, path string
		options      []option
		before       func(*httpsPort)
		renewals     float64
		status       int
	}{
		"right":             {"POST", own, []option{right}, nil, 0, 200},
		"no token":          {"POST", own, nil, nil, 0, 401},
		"wrong key":         {"POST", own, []option{wrongKey}, nil, 0, 401},
		"two tokens":        {"POST", own, []option{wrongKey, right}, nil, 0, 400},
		"other id":          {"POST", "/v1/leases/b/heartbeat", []option{right}, nil, 0, 403},
		"register other id": {"PUT", "/v1/leases/b", []option{right}, nil, 0, 403},
		"other namespace":   {"POST", own + "?ns=x", []option{right}, nil, 0, 403},
		"revoked":           {"POST", own, []option{right}, revoke, 0, 401},
		"expired":           {"POST", own, []option{right}, expire, 0, 401},
		"over the rate":     {"POST", own, []option{right}, nil, 0.5, 429},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				config := api.Config{Access: api.AccessConfig{Mode: api.AccessRequired}, Rates: api.Rates{Renewals: c.renewals}}
				p := serveHTTPS(t, listenOnPipes(), config, false)
				p.node.do(&registry.CreateToken{Token: policy.Token{
					ID: token.ID, Hash: token.Hash(), Role: wire.RoleService, Namespaces: []string{wire.DefaultNS}, IDs: []string{"a"},
					ExpiresAt: time.Now().Add(time.Minute).UnixMilli(),
				}})
				client := p.clientOn(p.dialTLS())
				g := into[wire.Grant](client.do("PUT", "/v1/leases/a", "{}", right).is(201))
				beat := fmt.Sprintf(`{"epoch":%d,"seq":1}`, g.Epoch)
				client.do("POST", own, beat, right).is(200)
				if p.node.beats.Load() != 1 {
					t.Error("the loop did not answer a heartbeat with a token")
				}
				if c.before != nil {
					c.before(p)
				}
				client.do(c.method, c.path, beat, c.options...).is(c.status)
			})
		})
	}
}

// TestOnlyPlainTextIsUnsecured: loops and package http both know of the TLS beneath them.
func TestOnlyPlainTextIsUnsecured(t *testing.T) {
	access, authorization := api.WithFirstToken(api.AccessOptional)
	p, token := serveHTTPS(t, listenOnLoopback(t), api.Config{Access: access}, true), header("Authorization", authorization)
	listAfter := func(c *client) []wire.UnsecuredClient {
		c.do("PUT", "/v1/leases/a", "{}", token)
		c.do("GET", "/v1/leases/a", "", token).is(200)
		return into[wire.UnsecuredClients](p.http2Client().do("GET", wire.PathUnsecured, "", token).is(200)).Clients
	}
	if got := listAfter(p.clientOn(p.dialTLS())); len(got) != 0 {
		t.Errorf("after requests with TLS: %+v", got)
	}
	if got := listAfter(p.clientOn(p.dialPlain())); len(got) != 1 || !got[0].PlainText || got[0].NoToken || got[0].Requests != 2 {
		t.Errorf("after two requests in plain text: %+v", got)
	}
}
