package clientsdk

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// ticketBackend numbers its tickets, and is a node that accepts those from oldest on.
type ticketBackend struct {
	mu                   sync.Mutex
	signed, oldest, used int
	failure              error
}

func (b *ticketBackend) set(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (b *ticketBackend) sign(context.Context) (string, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.failure != nil {
		return "", b.failure
	}
	b.signed++
	claims := fmt.Appendf(nil, `{"exp":%d}`, time.Now().Add(10*time.Minute).Unix())
	return fmt.Sprintf("%d.%s.signature", b.signed, base64.RawURLEncoding.EncodeToString(claims)), nil
}

func (b *ticketBackend) RoundTrip(r *http.Request) (*http.Response, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	w := httptest.NewRecorder()
	if _, err := fmt.Sscanf(r.Header.Get("Authorization"), "Bearer %d.", &b.used); err != nil || b.used < b.oldest {
		w.Header().Set("Content-Type", wire.TypeProblem)
		w.WriteHeader(http.StatusUnauthorized)
	}
	fmt.Fprintf(w, `{"code":%q}`, wire.CodeUnauthenticated)
	return w.Result(), nil
}

func TestTicketsAreReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &ticketBackend{failure: errors.New("the backend is down")}
		c, err := New(Config{Transport: b, Ticket: b.sign})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		wantTicket := func(when string, want int) {
			t.Helper()
			_, err := c.Owner(t.Context(), "ann")
			b.set(func() {
				if err != nil || b.used != want {
					t.Fatalf("%s: ticket %d and error %v, want ticket %d", when, b.used, err, want)
				}
			})
		}

		if _, err := c.Owner(t.Context(), "ann"); !IsRetryable(err) || !strings.Contains(err.Error(), "the backend is down") {
			t.Fatalf("without a ticket: %v", err)
		}
		b.set(func() { b.failure = nil })
		pass(4 * time.Minute)
		wantTicket("before half of the lifetime", 1)
		pass(2 * time.Minute)
		wantTicket("after half of the lifetime", 2)
		b.set(func() { b.oldest = 3 })
		wantTicket("after a refusal", 3)

		pass(time.Minute)
		b.set(func() { b.oldest = 100 })
		if _, err := c.Owner(t.Context(), "ann"); !IsDenied(err) || b.signed != 4 {
			t.Fatalf("if all tickets are refused: %v, after %d tickets", err, b.signed)
		}
		b.set(func() { b.oldest, b.failure = 0, errors.New("the backend is down") })
		pass(6 * time.Minute)
		wantTicket("while the backend is down", 4)
	})
}
