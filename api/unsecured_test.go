package api_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

func TestOpenStreamsKeepClientsListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &guardedServer{node: newNode()}
		access := api.AccessConfig{Mode: api.AccessOptional, Pin: wire.Pin{2}, OldPins: []wire.Pin{{1}}}
		server, client := servePipes(t, api.Config{Node: g.node, Access: access})
		g.client = client
		old := g.addRole(wire.RoleAdmin)
		repinned := old
		old.Pin, repinned.Pin = access.OldPins[0], access.Pin
		expect := func(plain, pinned int) {
			t.Helper()
			time.Sleep(11 * time.Minute)
			got := into[wire.UnsecuredClients](g.do("GET", wire.PathUnsecured, "", showing(repinned)).is(200))
			if countStreams(got.Clients) != plain || countStreams(got.OldPins) != pinned || pinned == 0 && len(got.OldPins) > 0 {
				t.Errorf("want %d and %d streams: %+v", plain, pinned, got)
			}
		}

		ctx, closeAll := context.WithCancel(t.Context())
		lasting := func(r *http.Request) { *r = *r.WithContext(ctx) }
		for _, f := range []*feed{g.watch("", lasting), g.watch("", lasting, showing(old)), g.watch("", lasting, showing(repinned))} {
			go func() { _, _ = io.Copy(io.Discard, f.resp.Body) }()
		}
		late := g.dialSession()
		late.showToken(old).ok(t)
		for _, s := range []*testSession{late, g.dialSession()} {
			_ = s.ws.SetReadDeadline(time.Time{})
			go func() { _, _, _ = s.ws.ReadMessage() }() // responds to pings
			context.AfterFunc(ctx, func() { s.ws.Close() })
		}
		query := httptest.NewRequestWithContext(ctx, "GET", "/", nil)
		if _, err := server.AuthorizeRequest(ctx, query, old.Text(), api.PermissionFind, wire.DefaultNS, ""); err != nil {
			t.Error(err)
		}
		expect(6, 3)
		closeAll()
		expect(0, 0)
	})
}

func countStreams(clients []wire.UnsecuredClient) (n int) {
	for _, c := range clients {
		n += c.Streams
	}
	return n
}
