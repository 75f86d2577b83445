package api_test

import (
	"bytes"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/policy"
)

// messageOf is a message as clients send it, with other headers in place of some.
func messageOf(target, body string, headers ...string) string {
	return strings.Replace(grantOf(target, body, headers...), "PUT /v1/leases/", "POST /v1/mailboxes/", 1)
}

const (
	toM0        = "m0/messages"
	someMessage = `{"body":{"n":1}}`
	sameMessage = `{"id":"0b9d6c0e-7c1f-4a53-8f65-3d1c2a9e7b10","from":"a0","body":"hi","ttl_ms":60000}`
)

// roughMessages is messages as clients send them, and as no proper client does.
var roughMessages = slices.Concat(
	[]string{
		"POST /v1/", "POST /v1/m", "POST /v1/mailboxes/\r\n", messageOf(toM0, sameMessage) + messageOf(toM0, sameMessage) + grantOf("g0", "{}"),
		messageOf(toM0, someMessage) + "\r\n" + beatOf(1), getG0 + messageOf(toM0, someMessage) + "\r\n" + messageOf(toM0, "{}") + beatOf(1),
		strings.Replace(messageOf(toM0, someMessage), "POST", "PUT", 1), messageOf(toM0, someMessage)[:100],
	},
	each(func(target string) string { return messageOf(target, someMessage) + beatOf(1) },
		toM0+"?ns=other", toM0+"?ns=a_b.c-d", toM0+"?ns=", toM0+"?x=1", toM0+"/", "m0/ack", "m0", "messages", "/messages", "../messages", "m%30/messages",
		"m0/messages/messages", "a:b@c~d/messages", "a|b+c=d'e/messages", strings.Repeat("i", 129)+"/messages"),
	each(func(body string) string { return messageOf(toM0, body) + beatOf(1) },
		"", "{}", "[", "null", `{"body":null}`, `{"body":1,"body":2}`, `{"body":1,"x":1}`, `{"body":1e999}`, `{"body_b64":"aGk="}`, `{"body_b64":"a"}`,
		`{"body":1,"id":"x"}`, `{"body":1,"from":"a b"}`, `{"body":1,"ttl_ms":1}`, `{"body":"`+strings.Repeat("x", 3000)+`"}`,
		`{"body":`+strings.Repeat("[", 63)+strings.Repeat("]", 63)+"}", `{"body":`+strings.Repeat("[", 64)+strings.Repeat("]", 64)+"}"),
	each(func(header string) string {
		return messageOf(toM0, someMessage, json1("localhost", header)...) + beatOf(1)
	},
		"Idempotency-Key: k", "Accept: application/cbor", "Origin: http://evil.example", "X-Request-Id: mine", "Connection: close"),
)

// TestLoopSendsAsPackageHTTPDoes compares the responses and the metrics, also of a node that fails.
func TestLoopSendsAsPackageHTTPDoes(t *testing.T) {
	w := newTwins(t)
	said := w.same(t, []byte(messageOf(toM0, sameMessage)+messageOf(toM0, sameMessage)))
	if strings.Count(said, "\r\nLocation: /v1/mailboxes/m0/messages/") != 1 || !strings.Contains(said, `"duplicate":true`) {
		t.Error(said)
	}
	if got := [2]int64{w.nodes[0].unbrought.Load(), w.nodes[1].unbrought.Load()}; got != [2]int64{2, 0} {
		t.Errorf("loops sent %d", got)
	}
	for _, request := range roughMessages {
		w.same(t, []byte(request))
		w.same(t, bytes.SplitAfter([]byte(request), []byte("\n"))...)
	}
	w.nodes[0].fail, w.nodes[1].fail = api.ErrOverloaded, api.ErrOverloaded
	w.same(t, []byte(messageOf(toM0, someMessage)))
	if got, want := counts(t, w.loops), counts(t, w.plain); !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

// TestLoopRefusesLargeMessages: the refusal closes the connection on both paths.
func TestLoopRefusesLargeMessages(t *testing.T) {
	w := newTwins(t, func(c *api.Config) { c.Limits = api.Limits{MaxMessage: 7} })
	said := w.same(t, []byte(messageOf(toM0, someMessage)+messageOf(toM0, `{"body":{"n":10}}`)+beatOf(1)))
	if strings.Count(said, "HTTP/1.1 ") != 2 || !strings.Contains(said, "HTTP/1.1 201 ") || !strings.Contains(said, "HTTP/1.1 413 ") {
		t.Error(said)
	}
}

// TestLoopGuardsMessages: tokens, their rates, the audit log and the log of traced requests
// are those of package http.
func TestLoopGuardsMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		token := wire.NewCredential(wire.Pin{1})
		var logs []*auditBuffer
		w := newTwins(t, func(c *api.Config) {
			logs = append(logs, new(auditBuffer))
			c.Logger = slog.New(slog.NewTextHandler(logs[len(logs)-1], &slog.HandlerOptions{Level: slog.LevelDebug}))
			c.Access, c.Rates = api.AccessConfig{Mode: api.AccessRequired, Audit: c.Logger}, api.Rates{Requests: 1.5} // three at once
			c.Node.(*node).do(&registry.CreateToken{Token: policy.Token{
				ID: token.ID, Hash: token.Hash(), Role: wire.RoleService, Namespaces: []string{wire.DefaultNS}, IDs: []string{"a0"},
			}})
		})
		expect := func(status, target, body, text string) {
			t.Helper()
			headers := json1("localhost", "Authorization: Bearer "+text, "X-Request-Id: mine", "Traceparent: 00-0123456789abcdef0123456789abcdef-0123456789abcdef-01")
			if said := w.same(t, []byte(messageOf(target, body, headers...))); !strings.HasPrefix(said, "HTTP/1.1 "+status) {
				t.Errorf("%s %s: want %s: %s", target, body, status, said)
			}
		}
		expect("201", toM0, sameMessage, token.Text())
		expect("403", toM0, `{"from":"a1","body":1}`, token.Text())
		expect("403", toM0+"?ns=other", someMessage, token.Text())
		expect("401", toM0, someMessage, wire.Credential{ID: token.ID, Pin: token.Pin}.Text())
		expect("200", toM0, sameMessage, token.Text())
		expect("429", toM0, someMessage, token.Text())
		for _, n := range w.nodes {
			n.do(&registry.RevokeToken{ID: token.ID})
		}
		expect("401", toM0, someMessage, token.Text())
		if n := w.nodes[0].unbrought.Load(); n != 2 {
			t.Errorf("the loop sent %d", n)
		}
		if got, want := logs[0].String(), logs[1].String(); got != want || strings.Count(got, "msg=request") != 7 || strings.Count(got, "msg=audit") != 4 {
			t.Errorf("got\n%swant\n%s", got, want)
		}
	})
}
