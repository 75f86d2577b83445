package api_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// leavePath registers an id, and returns the path by which its holder leaves.
func leavePath(c *client, id string) string {
	return fmt.Sprintf("/v1/leases/%s?epoch=%d", id, into[wire.Grant](c.do("PUT", "/v1/leases/"+id, `{}`).is(201)).Epoch)
}

func TestLeaveAsFailed(t *testing.T) {
	_, c := newServer(t)
	for given, want := range map[string]string{
		"":                             "",
		"panic:\tnil map\xff\n":        "panic: nil map",
		"x" + strings.Repeat("ä", 200): "x" + strings.Repeat("ä", 127),
	} {
		leave := leavePath(c, "a")
		end := into[wire.Certificate](c.do("DELETE", leave+"&failed=true&reason="+url.QueryEscape(given), "").is(200))
		if end.Cause != "left" || !end.Died() || end.Reason != want {
			t.Errorf("reason %q: end record %+v", given, end)
		}
		for _, retry := range []string{leave, leave + "&failed=true&reason=other"} {
			if again := into[wire.Certificate](c.do("DELETE", retry, "").is(200)); again != end {
				t.Errorf("%s: %+v, first %+v", retry, again, end)
			}
		}
		if e := into[wire.HistoryPage](c.do("GET", "/v1/leases/a/history", "").is(200)).Events[0]; e.Type != "left" || *e.Certificate != end {
			t.Errorf("event %+v", e)
		}
	}

	leave := leavePath(c, "a")
	for path, field := range map[string]string{
		leave + "&failed=yes": "failed", leave + "&reason=x": "reason", "/v1/leases/a?evict=true&failed=true": "failed",
	} {
		if p := c.do("DELETE", path, "").refuses(wire.CodeInvalidRequest); p.Field != field {
			t.Errorf("%s: %+v", path, p)
		}
	}
	if end := into[wire.Certificate](c.do("DELETE", leave+"&failed=false", "").is(200)); end.Died() {
		t.Errorf("end record %+v", end)
	}
}

func TestCriticalCheckIsOnLeaseAndEndRecord(t *testing.T) {
	n, c := newServer(t)
	n.apply(&registry.Grant{
		NS: "default", ID: "a", TTL: 10_000, Draining: true, Spec: lease.Spec{Check: lease.CheckResult{Critical: true, Output: "disk full"}},
	})
	lease := into[wire.Lease](c.do("GET", "/v1/leases/a", "").is(200))
	end := into[wire.Certificate](c.do("DELETE", "/v1/leases/a?evict=true", "").is(200))
	for _, got := range []*wire.Check{lease.Check, end.Check} {
		if got == nil || *got != (wire.Check{Status: "critical", Output: "disk full"}) {
			t.Errorf("check %+v", got)
		}
	}
}
