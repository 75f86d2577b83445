//go:build unix

package rollcalltest_test

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
)

func TestServeReadsMailUntilItsLastRequestHasFinished(t *testing.T) {
	s := rollcalltest.New(t)
	finishRequest := make(chan struct{})
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = http.NewResponseController(w).Flush()
		<-finishRequest
	})}

	received := make(chan string)
	var lastHandled atomic.Bool
	inbox := clientsdk.ServeInbox(clientsdk.InboxConfig{}, func(ctx context.Context, m clientsdk.Received) error {
		received <- m.From
		if m.From == "last" {
			<-ctx.Done()
			time.Sleep(50 * time.Millisecond) // Serve has to wait for this
			lastHandled.Store(true)
		}
		return nil
	})
	v := startServing(t, s, s.Client(), clientsdk.Registration{}, server, inbox)
	send := func(from string) {
		t.Helper()
		delivered := must(v.observer.SendToService(t.Context(), "web", clientsdk.Message{From: from, Body: 1}))(t)
		if got := <-received; got != from || delivered.Recipients != 1 {
			t.Fatalf("got a message from %q for %d recipients, want one from %q for 1", got, delivered.Recipients, from)
		}
	}

	v.await("alive")
	send("first")
	v.get()

	v.stop()
	v.await("draining")
	send("last")
	close(finishRequest)

	v.wantCleanEnd()
	if !lastHandled.Load() {
		t.Error("Serve returned before the handler, want it to wait")
	}
	if page := must(admin.New(v.observer).Messages(t.Context(), "web-1", admin.MessagesQuery{}))(t); len(page.Messages) > 0 {
		t.Errorf("got the waiting messages %+v, want all acknowledged", page.Messages)
	}
}

func ignoreMail(context.Context, clientsdk.Received) error { return nil }

func TestServeFailsWithItsInbox(t *testing.T) {
	s := rollcalltest.New(t)
	inbox := clientsdk.ServeInbox(clientsdk.InboxConfig{Batch: wire.MaxLimit + 1}, ignoreMail)
	v := startServing(t, s, s.Client(), clientsdk.Registration{}, new(http.Server), inbox)

	if err := <-v.result; !errors.Is(err, wire.CodeInvalidRequest) {
		t.Errorf("got %v, want the refusal of the inbox", err)
	}
}

func TestServeWithAnInboxReturnsTheLossOfItsLease(t *testing.T) {
	s := rollcalltest.New(t)
	inbox := clientsdk.ServeInbox(clientsdk.InboxConfig{}, ignoreMail)
	v := startServing(t, s, s.Client(clientsdk.Config{Session: true}), clientsdk.Registration{}, new(http.Server), inbox)
	v.await("alive")

	must(admin.New(v.observer).Evict(t.Context(), "web-1"))(t)

	err := <-v.result
	if _, isLoss := err.(*clientsdk.LostError); !isLoss || !errors.Is(err, clientsdk.ErrEvicted) { //nolint:errorlint // the inbox must not wrap it
		t.Errorf("got %v, want the eviction", err)
	}
}
