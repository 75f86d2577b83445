package api_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

func TestNearMissOfANameGetsOneThatWorks(t *testing.T) {
	_, c := newServer(t)

	const ms, withUnit = ", in milliseconds", ", with a unit such as 90s"
	for _, test := range []struct{ request, given, field, meant, unit string }{
		{`PUT /v1/leases/a {"NAME":30000}`, "ttl", "ttl", "ttl_ms", ms},
		{`PUT /v1/leases/a {"NAME":30000}`, "TTL", "TTL", "ttl_ms", ms},
		{`PUT /v1/leases/a {"NAME":30000}`, "ttlMs", "ttlMs", "ttl_ms", ms},
		{`POST /v1/leases {"service":"web","NAME":30000}`, "ttl_seconds", "ttl_seconds", "ttl_ms", ms},
		{`POST /v1/mailboxes/a/messages {"body":1,"NAME":30000}`, "ttl", "ttl", "ttl_ms", ms},
		{`POST /v1/silences {"name":"a","NAME":60000}`, "for", "for_ms", "for_ms", ms},
		{`POST /v1/expectations {"expectations":[{"subject":{"kind":"service","name":"web"},"NAME":60000}]}`, "grace", "expectations[0].min", "grace_ms", ms},
		{`GET /v1/mailboxes/a/messages?NAME=0 `, "wait", "wait", "wait_ms", ms},
		{`GET /v1/alive?NAME=60000 `, "max_stale", "max_stale", "max_stale_ms", ms},
		{`GET /v1/alive?NAME=shop `, "namespace", "namespace", "ns", ""},
		{`POST /v1/leases/job/ping?NAME=90s `, "ttl_ms", "ttl_ms", "ttl", withUnit},
	} {
		send := func(name string) *reply {
			parts := strings.SplitN(strings.Replace(test.request, "NAME", name, 1), " ", 3)
			return c.do(parts[0], parts[1], parts[2])
		}

		p := send(test.given).refuses(wire.CodeInvalidRequest)
		if want := ": did you mean " + test.meant + test.unit + "?"; p.Field != test.field || !strings.HasSuffix(p.Detail, want) {
			t.Errorf("%s with %s: field %q, detail %q; want %q and %q", test.request, test.given, p.Field, p.Detail, test.field, want)
		}
		if r := send(test.meant); r.StatusCode >= http.StatusBadRequest {
			t.Errorf("%s with %s: %s", test.request, test.meant, r.body)
		}
	}
}

func TestNoHintNamesWhatTheRequestLacks(t *testing.T) {
	_, c := newServer(t)
	for _, r := range []*reply{
		c.do("PATCH", "/v1/leases/a", `{"epoch":1,"ttl":30000}`),
		c.do("PUT", "/v1/leases/a", `{"colour":"red"}`),
		c.do("GET", "/v1/alive?ttl=1", ""),
		c.do("GET", "/v1/alive?limit_ms=1", ""),
		c.do("GET", "/v1/cluster?namespace=shop", ""),
	} {
		if p := r.refuses(wire.CodeInvalidRequest); strings.ContainsAny(p.Detail, ":;") {
			t.Errorf("%s %s: %s", r.Request.Method, r.Request.URL, p.Detail)
		}
	}
}

func TestFieldInTheQueryIsSentToTheBody(t *testing.T) {
	_, c := newServer(t)
	p := c.do("PUT", "/v1/leases/a?ttl=30s", "").refuses(wire.CodeInvalidRequest)
	if p.Field != "ttl" || !strings.Contains(p.Detail, "in the body") || !strings.Contains(p.Detail, "_ms") {
		t.Errorf("field %q, detail %q", p.Field, p.Detail)
	}

	p = c.do("POST", "/v1/lookup?consistncy=leader", "{}").refuses(wire.CodeInvalidRequest)
	if strings.Contains(p.Detail, "in the body") {
		t.Errorf("a misspelled parameter is sent to the body: %q", p.Detail)
	}
}

// sendGuess sends a request that matches a guess of the table.
func sendGuess(c *client, guess string) *wire.Problem {
	method, path, limited := strings.Cut(strings.NewReplacer("**", "a/b", "*", "a").Replace(guess), " ")
	if !limited {
		method, path = "GET", method
	}
	return c.do(method, path, "").checkProblem()
}

func TestGuessedPathGetsARequestThatWorks(t *testing.T) {
	_, c := newServer(t)
	named := regexp.MustCompile(`([A-Z]+) (/\S+)`)
	for guess, hint := range api.PathHints() {
		p := sendGuess(c, guess)
		if p.Code != wire.CodeNotFound && p.Code != wire.CodeMethodNotAllowed || !strings.Contains(p.Detail, hint) {
			t.Errorf("%s: %s %q, want the hint %q", guess, p.Code, p.Detail, hint)
		}

		for _, request := range named.FindAllStringSubmatch(hint, -1) {
			epoch, body := fmt.Sprint(c.register("a", `{"service":"web"}`).Epoch), ""
			if request[1] == "POST" {
				body = `{"epoch":` + epoch + `,"seq":1}`
			}
			path := strings.NewReplacer("{id}", "a", "{epoch}", epoch, "{service}", "web").Replace(request[2])
			c.do(request[1], path, body).is(http.StatusOK)
		}
	}
}

func TestPathOfConsulNamesItsPort(t *testing.T) {
	_, c := newServer(t)
	for _, guess := range api.ConsulPaths {
		if p := sendGuess(c, guess); !strings.Contains(p.Detail, "consul-addr") {
			t.Errorf("%s: %s", guess, p.Detail)
		}
	}
}

func TestPathHintKeepsTheRefusal(t *testing.T) {
	_, c := newServer(t)
	const hint = "GET /v1/alive"

	r := c.do("GET", "/v1/leases", "")
	if p := r.refuses(wire.CodeMethodNotAllowed); !strings.Contains(p.Detail, hint) || !strings.Contains(r.Header.Get("Allow"), "POST") {
		t.Errorf("detail %q, Allow %q", p.Detail, r.Header.Get("Allow"))
	}
	if p := c.do("GET", "/v1/leases/", "").refuses(wire.CodeNotFound); !strings.Contains(p.Detail, hint) {
		t.Errorf("with a final slash: %s", p.Detail)
	}
	if p := c.do("PATCH", "/v1/leases", "").refuses(wire.CodeMethodNotAllowed); strings.Contains(p.Detail, hint) {
		t.Errorf("with another method: %s", p.Detail)
	}
}
