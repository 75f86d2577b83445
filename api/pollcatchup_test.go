package api_test

import (
	"fmt"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestOnePollReachesThePresentBesideABusyNamespace(t *testing.T) {
	const busy = 6000 // more than the ring of the hub has
	n, c := newServer(t)
	start := n.Revision()
	for i := range busy {
		if n.grantFor("busy", fmt.Sprint("b", i), 60_000); i%200 == 0 {
			n.grantFor("default", fmt.Sprint("q", i), 60_000)
		}
	}
	poll := func(query string, after uint64) wire.EventPage {
		return into[wire.EventPage](c.do("GET", fmt.Sprintf("/v1/watch?%s&after=%d", query, after), "", header("Accept", wire.TypeJSON)).is(200))
	}
	for query, want := range map[string]int{"wait_ms=0": 30, "wait_ms=30000": 30, "wait_ms=0&ns=empty": 0, "wait_ms=0&id=q0": 1, "wait_ms=0&prefix=q": 30} {
		page := poll(query, start)
		if len(page.Events) != want || page.Next != n.Revision() {
			t.Errorf("%s: %d events up to %d, want %d up to %d", query, len(page.Events), page.Next, want, n.Revision())
		}
		for i, e := range page.Events {
			if e.ID != fmt.Sprint("q", 200*i) {
				t.Errorf("%s: event %d is of %s", query, i, e.ID)
			}
		}
	}
	full := poll("wait_ms=0&ns=busy", start)
	if next := poll("wait_ms=0&ns=busy", full.Next); len(full.Events) != wire.MaxLimit || next.Events[0].ID != "b1000" {
		t.Errorf("%d events, and then %s", len(full.Events), next.Events[0].ID)
	}
}
