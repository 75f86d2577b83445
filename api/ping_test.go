package api_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

const pingPath = "/v1/leases/job/ping"

func (c *client) ping(query string, options ...option) *reply {
	c.t.Helper()
	return c.do("POST", pingPath+"?"+query, "", options...)
}

func TestPingParameters(t *testing.T) {
	_, c := newServer(t)
	if l := into[wire.Lease](c.ping("").is(201)); l.TTLMS != wire.DefaultPingTTL.Milliseconds() || !l.Pinged {
		t.Errorf("a first ping without a TTL: %+v", l)
	}
	for text, want := range map[string]time.Duration{"90": 90 * time.Second, "1d12h": 36 * time.Hour, "1w": 168 * time.Hour, "40d": wire.MaxPingTTL} {
		if l := into[wire.Lease](c.ping("ttl=" + text).is(200)); l.TTLMS != want.Milliseconds() || l.ExpiresInMS != l.TTLMS {
			t.Errorf("ttl=%s: %+v", text, l)
		}
	}
	c.ping("service=cron&address=10.0.0.5&port=22&tag=b&tag=a&tag=b&meta.x=1&meta.y=2").is(200)
	l := into[wire.Lease](c.ping("meta.x=&meta.z=3").is(200))
	if l.Service != "cron" || l.Address != "10.0.0.5" || l.Port != 22 || !slices.Equal(l.Tags, []string{"b", "a"}) || fmt.Sprint(l.Meta) != "map[y:2 z:3]" {
		t.Errorf("kept: %+v", l)
	}
	if l := into[wire.Lease](c.ping("service=&address=&port=&tag=").is(200)); l.Service+l.Address != "" || l.Port+len(l.Tags) != 0 {
		t.Errorf("cleared: %+v", l)
	}
	var tooMuchMeta strings.Builder
	for i := range wire.MaxMetaPairs {
		fmt.Fprintf(&tooMuchMeta, "&meta.%d=v", i)
	}
	for field, queries := range map[string][]string{
		"ttl":     {"ttl=", "ttl=0", "ttl=-1h", "ttl=soon", "ttl=41d", "ttl=50d", "ttl=99999999999999999999"},
		"service": {"service=a/b"}, "address": {"address=%00"}, "port": {"port=65536"}, "tag": {"tag=%00"}, "meta.": {tooMuchMeta.String()},
		"exit": {"exit=", "exit=$?", "exit=killed", "exit=term", "exit=SIG", "exit=RTMIN+31", "exit=1&failed=true"}, "failed": {"failed=yes"}, "reason": {"reason=why"},
	} {
		for _, query := range queries {
			c.ping(query).invalid(field)
		}
	}
}

func TestPingReportsFailures(t *testing.T) {
	_, c := newServer(t)
	for query, reason := range map[string]string{
		"failed=true": "", "failed=true&reason=disk+full": "disk full", "exit=7": "exit code 7", "exit=-1&reason=oh": "exit code -1: oh",
		"exit=TERM&reason=timeout": "killed by signal 15 (SIGTERM): timeout", "exit=SIGSYS": "killed by signal 31 (SIGSYS)", "exit=RTMIN+3": "killed by signal 37 (SIGRTMIN+3)",
		"failed=true&reason=" + strings.Repeat("x", 2*wire.MaxReason): strings.Repeat("x", wire.MaxReason),
	} {
		if gone := into[wire.Gone](c.ping(query).is(200)); !gone.Certificate.Failed || gone.Certificate.Reason != reason || !gone.Certificate.Pinged {
			t.Errorf("%s: %+v", query, gone.Certificate)
		}
	}
	c.ping("exit=0&reason=unused").is(201)
}

func TestPingIgnoresAnyBody(t *testing.T) {
	_, c := newServer(t)
	c.ping("ttl=1h").is(201)
	for media, body := range map[string][]byte{
		"application/x-www-form-urlencoded": []byte("ttl=1s"), wire.TypeJSON: []byte("{"), "": {0}, "text/plain": bytes.Repeat([]byte("log\n"), 2<<20),
	} {
		r := c.send("POST", pingPath, body, header("Content-Type", media)).is(200)
		if l := into[wire.Lease](r); l.TTLMS != time.Hour.Milliseconds() || r.Close {
			t.Errorf("%q: TTL %d, connection closed: %t", media, l.TTLMS, r.Close)
		}
	}
	c.send("POST", pingPath+"?failed=true", []byte("a=b"), header("Content-Type", "text/plain"), header("Origin", "https://other.example")).refuses(wire.CodeForbidden)
	c.do("GET", pingPath, "").refuses(wire.CodeMethodNotAllowed)
}

func TestPingsAndEpochsRefuseEachOther(t *testing.T) {
	_, c := newServer(t)
	epoch := into[wire.Lease](c.ping("").is(201)).Epoch
	c.beat("job", epoch, 1).invalid("epoch")
	c.do("PUT", "/v1/leases/child", fmt.Sprintf(`{"parent":{"id":"job","epoch":%d}}`, epoch)).invalid("parent")
	g := into[wire.Grant](c.do("PUT", "/v1/leases/job", "").is(200))
	for _, query := range []string{"", "exit=1"} {
		if p := c.ping(query).refuses(wire.CodeSuperseded); p.CurrentEpoch != g.Epoch || !strings.Contains(p.Detail, "ping another id") {
			t.Errorf("%q: %+v", query, p)
		}
	}
}

func TestForeignFailureReportsAreAudited(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		own, admin := g.addRole(wire.RoleService, "job"), g.addRole(wire.RoleAdmin)
		for _, token := range []wire.Credential{own, admin} {
			g.ping("", showing(token)).is(201)
			g.ping("", showing(token)).is(200)
			g.ping("exit=1", showing(token)).is(200)
		}
		if got := g.auditedActions(own) + "|" + g.auditedActions(admin); got != "|leave job done;" {
			t.Errorf("audited: %s", got)
		}
	})
}
