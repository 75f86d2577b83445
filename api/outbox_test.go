package api_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/outbox"
)

// rewritingProxy passes requests to a handler, after rewrite has changed them.
type rewritingProxy struct {
	handler http.Handler
	rewrite func(*http.Request) // may be nil
}

func (p rewritingProxy) RoundTrip(r *http.Request) (*http.Response, error) {
	if r = r.Clone(r.Context()); p.rewrite != nil {
		p.rewrite(r)
	}
	w := httptest.NewRecorder()
	p.handler.ServeHTTP(w, r)
	return w.Result(), nil
}

func TestOutboxJudgesRefusals(t *testing.T) {
	for name, e := range map[string]struct {
		message  clientsdk.Message
		rewrite  func(*http.Request)
		reader   bool
		setAside bool
	}{
		"foreign sender": {message: clientsdk.Message{From: "db"}, setAside: true},
		"long TTL":       {message: clientsdk.Message{TTL: 10000 * time.Hour}, setAside: true},
		"repeated key":   {message: clientsdk.Message{Body: json.RawMessage(`{"a":1,"a":2}`)}, setAside: true},
		"deep body":      {message: clientsdk.Message{Body: json.RawMessage(strings.Repeat("[", 500) + strings.Repeat("]", 500))}, setAside: true},
		"role":           {reader: true},
		"Host":           {rewrite: func(r *http.Request) { r.Host = "upstream" }},
		"Origin":         {rewrite: func(r *http.Request) { r.Header.Set("Origin", "https://other.example") }},
		"path":           {rewrite: func(r *http.Request) { r.URL.Path = "/rollcall" + r.URL.Path }},
		"method":         {rewrite: func(r *http.Request) { r.Method = http.MethodPut }},
		"media type":     {rewrite: func(r *http.Request) { r.Header.Set("Content-Type", "image/png") }},
		"namespace":      {rewrite: func(r *http.Request) { r.URL.RawQuery = "ns=a+b" }},
		"parameter":      {rewrite: func(r *http.Request) { r.URL.RawQuery = "via=proxy" }},
		"second token":   {rewrite: func(r *http.Request) { r.Header.Add("Authorization", "Basic x") }},
		"body cut off":   {rewrite: func(r *http.Request) { r.Body = io.NopCloser(iotest.ErrReader(io.ErrUnexpectedEOF)) }},
	} {
		testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
			token := g.addRole(wire.RoleService, "web")
			if e.reader {
				token = g.addRole(wire.RoleReader)
			}
			sdk, err := clientsdk.New(clientsdk.Config{Token: token.Text(), Transport: rewritingProxy{g.api.Handler(), e.rewrite}})
			if err != nil {
				t.Fatal(err)
			}
			defer sdk.Close()
			box, err := outbox.Open(filepath.Join(t.TempDir(), "outbox.db"), outbox.Config{Sender: sdk, MaxTries: 1})
			if err != nil {
				t.Fatal(err)
			}
			defer box.Close()
			if err := box.Put(t.Context(), "a", e.message); err != nil {
				t.Fatal(name, err)
			}
			go func() { _ = box.Run(t.Context()) }()
			<-time.After(5 * time.Second)
			if n := box.Counts(); n.Pending+n.SetAside != 1 || (n.SetAside == 1) != e.setAside {
				_, err := sdk.Send(t.Context(), "a", e.message)
				t.Errorf("%s: %+v after %v", name, n, err)
			}
		})
	}
}
