package api_test

import (
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

// loginIDs are subjects as login providers issue them, sorted.
var loginIDs = []string{"YW5u==", "a#EXT#@b", "ann+chat@example.org", "auth0|5f7c", "o'brien@example.org"}

func TestLoginIDsInPaths(t *testing.T) {
	_, c := newServer(t)
	session := c.openJSONSession()
	for _, id := range loginIDs {
		g := c.register(url.QueryEscape(id), `{"service":"web","address":"10.0.0.5","port":80}`)
		for i, spelling := range []string{url.QueryEscape(id), url.PathEscape(id), strings.ReplaceAll(id, "#", "%23")} {
			if b := into[wire.Renewed](c.beat(spelling, g.Epoch, uint64(i+1)).is(200)); b.ID != id {
				t.Errorf("a heartbeat of %s renewed %q", spelling, b.ID)
			}
		}
		session.request("heartbeat", object{"id": id, "epoch": g.Epoch, "seq": 4}).ok(t)

		sent := c.do("POST", "/v1/mailboxes/"+url.PathEscape(id)+"/messages", `{"body":1}`).is(201)
		c.do("GET", sent.Header.Get("Location"), "").is(200)

		if body := c.do("GET", "/v1/sd/prometheus", "").is(200).body; !strings.Contains(string(body), `_id":"`+id+`"`) {
			t.Errorf("no target %s in %s", id, body)
		}
	}
}

func TestLoginIDsInQueries(t *testing.T) {
	_, c := newServer(t)
	for _, id := range loginIDs {
		c.register(url.PathEscape(id), `{}`)
	}
	for _, prefix := range []string{"ann+", "ann%2B", "ann%20"} {
		if page := into[wire.AlivePage](c.do("GET", "/v1/alive?prefix="+prefix, "").is(200)); len(page.Alive) != 1 {
			t.Errorf("prefix %s lists %+v", prefix, page.Alive)
		}
	}
	if s := c.watch("?id=ann+chat@example.org").snapshot(); len(s.Leases) != 1 {
		t.Errorf("the snapshot has %+v", s.Leases)
	}

	var listed []string
	for page := (wire.AlivePage{}); listed == nil || page.NextCursor != ""; {
		page = into[wire.AlivePage](c.do("GET", "/v1/alive?limit=1&cursor="+page.NextCursor, "").is(200))
		listed = append(listed, page.Alive[0].ID)
	}
	if !slices.Equal(listed, loginIDs) {
		t.Errorf("the pages list %q", listed)
	}
}
