package admin_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
)

// fakeNode records requests. It loses the response if respond is nil.
type fakeNode struct {
	requests []string
	respond  func(*http.Request) any
}

func (n *fakeNode) RoundTrip(r *http.Request) (*http.Response, error) {
	n.requests = append(n.requests, r.Method+" "+r.URL.RequestURI())
	if n.respond == nil {
		return nil, io.ErrUnexpectedEOF
	}

	w := httptest.NewRecorder()
	err := json.NewEncoder(w).Encode(n.respond(r))
	return w.Result(), err
}

func (n *fakeNode) client(t *testing.T) *clientsdk.Client {
	t.Helper()
	config := clientsdk.Config{
		Endpoints: []string{"http://node.test"},
		Namespace: "shop",
		Transport: n,
		Retry:     clientsdk.Retry{Tries: 2, Base: time.Microsecond},
	}
	client := must(clientsdk.New(config))(t)
	t.Cleanup(func() { client.Close() })
	return client
}

func errorOf[T any](_ T, err error) error { return err }

func firstError[T any](items iter.Seq2[T, error]) error {
	for _, err := range items {
		return err
	}
	return nil
}

// request describes what a method sends.
type request struct {
	line  string
	tries int  // if the response is lost
	hasID bool // the method refuses the empty id
	send  func() error
}

func requestsOf(ctx context.Context, c *admin.Client, id string) []request {
	poll := admin.MessagesQuery{After: 7, Limit: 5}
	return []request{
		{"GET /v1/cluster", 2, false, func() error { return errorOf(c.Cluster(ctx)) }},
		{"GET /v1/cluster/snapshot", 1, false, func() error { return errorOf(c.Backup(ctx)) }},
		{"DELETE /v1/cluster/nodes/a1", 2, true, func() error { return c.RemoveNode(ctx, id) }},
		{"POST /v1/cluster/transfer", 1, false, func() error { return c.Transfer(ctx) }},
		{"POST /v1/cluster/transfer?to=a1", 1, true, func() error { return c.TransferTo(ctx, id) }},

		{"GET /v1/tokens", 2, false, func() error { return errorOf(c.Tokens(ctx)) }},
		{"DELETE /v1/tokens/a1", 2, true, func() error { return c.RevokeToken(ctx, id) }},
		{"GET /v1/ticket-keys", 2, false, func() error { return errorOf(c.TicketKeys(ctx)) }},
		{"GET /v1/access", 2, false, func() error { return errorOf(c.Access(ctx)) }},
		{"GET /v1/access/unsecured", 2, false, func() error { return errorOf(c.UnsecuredClients(ctx)) }},

		{"GET /v1/availability/report?ns=shop", 2, false, func() error { return errorOf(c.Availability(ctx, admin.AvailabilityQuery{})) }},
		{"GET /v1/services?limit=1000&ns=shop", 2, false, func() error { return errorOf(c.Services(ctx)) }},
		{"GET /v1/leases/a1/history?limit=7&ns=shop", 2, true, func() error { return errorOf(c.History(ctx, id, 7)) }},
		{"PATCH /v1/leases/a1?ns=shop", 1, true, func() error { return errorOf(c.Drain(ctx, id, 1)) }},
		{"DELETE /v1/leases/a1?evict=true&ns=shop", 1, true, func() error { return errorOf(c.Evict(ctx, id)) }},
		{"POST /v1/cluster/release?ns=shop&service=web", 2, false, func() error { return errorOf(c.ReleaseHeld(ctx, "web")) }},

		{"GET /v1/mailboxes/a1?ns=shop", 2, true, func() error { return errorOf(c.Mailbox(ctx, id)) }},
		{"GET /v1/mailboxes/a1/messages?after=7&limit=5&ns=shop", 2, true, func() error { return errorOf(c.Messages(ctx, id, poll)) }},
		{"GET /v1/mailboxes/box/messages/a1?ns=shop", 2, true, func() error { return errorOf(c.MessageState(ctx, "box", id)) }},
		{"POST /v1/mailboxes/a1/ack?ns=shop", 2, true, func() error { return errorOf(c.Ack(ctx, id, wire.Ack{})) }},
		{"POST /v1/mailboxes/a1/nack?ns=shop", 1, true, func() error { return errorOf(c.Nack(ctx, id, wire.Nack{})) }},
		{"GET /v1/mailboxes/a1/dead?limit=100&ns=shop", 2, true, func() error { return firstError(c.DeadLetters(ctx, id)) }},
		{"POST /v1/mailboxes/box/dead/a1/requeue?ns=shop", 1, true, func() error { return errorOf(c.Requeue(ctx, "box", id)) }},
	}
}

func TestOnlyIdempotentRequestsAreRepeated(t *testing.T) {
	node := new(fakeNode)
	for _, r := range requestsOf(t.Context(), admin.New(node.client(t)), "a1") {
		node.requests = nil
		if err := r.send(); !clientsdk.IsRetryable(err) {
			t.Errorf("%s: got %v, want a retryable error", r.line, err)
		}
		if want := slices.Repeat([]string{r.line}, r.tries); !slices.Equal(node.requests, want) {
			t.Errorf("got %q, want %q", node.requests, want)
		}
	}
}

func TestBadIDsAreNotSent(t *testing.T) {
	node := new(fakeNode)
	operator := admin.New(node.client(t))
	for _, r := range requestsOf(t.Context(), operator, "") {
		if !r.hasID {
			continue
		}
		if err := r.send(); !errors.Is(err, wire.CodeInvalidRequest) {
			t.Errorf("%s without its id: got %v, want invalid_request", r.line, err)
		}
	}

	wholeToken := wire.NewCredential(wire.Pin{1}).Text()
	if err := operator.RevokeToken(t.Context(), wholeToken); !errors.Is(err, wire.CodeInvalidRequest) {
		t.Errorf("a whole token as the id: got %v, want invalid_request", err)
	}
	if len(node.requests) > 0 {
		t.Errorf("got the requests %q, want none", node.requests)
	}
}

func TestCallsEndWithTheClient(t *testing.T) {
	client := new(fakeNode).client(t)
	operator := admin.New(client)
	client.Close()

	for _, r := range requestsOf(t.Context(), operator, "a1") {
		if err := r.send(); !errors.Is(err, clientsdk.ErrClosed) {
			t.Errorf("%s: got %v, want ErrClosed", r.line, err)
		}
	}
}

func TestNewRefusesAnUninitializedClient(t *testing.T) {
	for name, client := range map[string]*clientsdk.Client{"nil": nil, "zero": {}} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				const want = "admin.New: the client is not initialized: call clientsdk.New"
				if got := recover(); got != want {
					t.Errorf("got the panic %v, want %q", got, want)
				}
			}()
			admin.New(client)
		})
	}
}

func TestHistoryReadsPagesUpToItsLimit(t *testing.T) {
	node := new(fakeNode)
	node.respond = func(r *http.Request) any {
		limit, _ := strconv.Atoi(r.URL.Query().Get("limit"))
		return wire.HistoryPage{Events: make([]wire.Event, limit), NextCursor: fmt.Sprint("page", len(node.requests))}
	}

	events := must(admin.New(node.client(t)).History(t.Context(), "a", 2500))(t)
	const get = "GET /v1/leases/a/history?"
	want := []string{get + "limit=1000&ns=shop", get + "cursor=page1&limit=1000&ns=shop", get + "cursor=page2&limit=500&ns=shop"}
	if len(events) != 2500 || !slices.Equal(node.requests, want) {
		t.Errorf("got %d events by %q, want 2500 by %q", len(events), node.requests, want)
	}
}

func TestEachIterationStartsAtTheFirstPage(t *testing.T) {
	node := &fakeNode{respond: func(r *http.Request) any {
		if r.URL.Query().Has("cursor") {
			return wire.DeadPage{Messages: []wire.Message{{ID: "second"}}}
		}
		return wire.DeadPage{Messages: []wire.Message{{ID: "first"}}, NextCursor: "next"}
	}}

	letters := admin.New(node.client(t)).DeadLetters(t.Context(), "a")
	for range 2 {
		var got []string
		for letter, err := range letters {
			got = append(got, must(letter, err)(t).ID)
		}
		if want := []string{"first", "second"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestListsOfASecuredClusterAreDecoded(t *testing.T) {
	node := &fakeNode{respond: func(*http.Request) any {
		return json.RawMessage(`{"tokens":[{"id":"a1"}],"truncated":true}`)
	}}
	operator := admin.New(node.client(t))

	if got := must(operator.Tokens(t.Context()))(t); len(got) != 1 || got[0].ID != "a1" {
		t.Errorf("got the tokens %+v, want a1", got)
	}
	if got := must(operator.UnsecuredClients(t.Context()))(t); !got.Truncated {
		t.Errorf("got %+v, want a truncated list", got)
	}
}
