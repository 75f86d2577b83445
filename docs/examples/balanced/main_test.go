package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// startInstance registers a server that responds with its id.
func startInstance(t *testing.T, client *clientsdk.Client, id string) (*httptest.Server, *clientsdk.Lease) {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, id) }))
	t.Cleanup(server.Close)
	lease, err := client.Register(t.Context(), clientsdk.Registration{ID: id, Service: "web", Address: server.Listener.Addr().String()})
	if err != nil {
		t.Fatal(err)
	}
	return server, lease
}

// awaitResponders waits until exactly these instances share the requests. No request may fail.
func awaitResponders(t *testing.T, web *http.Client, want ...string) {
	t.Helper()
	testenv.Retry(t, time.Minute, func() error {
		var out strings.Builder
		for range 12 {
			if err := call(web, &out); err != nil {
				t.Fatal(err)
			}
		}
		if got := slices.Compact(slices.Sorted(strings.FieldsSeq(out.String()))); !slices.Equal(got, want) {
			return fmt.Errorf("%v respond, want %v", got, want)
		}
		return nil
	})
}

func TestAHangingInstanceLeavesTimeForARetry(t *testing.T) {
	client := rollcalltest.New(t).Client()
	silent, err := net.Listen("tcp", "127.0.0.1:0") // takes connections, and never responds
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	if _, err := client.Register(t.Context(), clientsdk.Registration{Service: "web", Address: silent.Addr().String()}); err != nil {
		t.Fatal(err)
	}
	startInstance(t, client, "a")
	web, err := connect(t.Context(), client)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(call(web, io.Discard), call(web, io.Discard)); err != nil {
		t.Error(err)
	}
}

func TestNoRequestFailsWhileInstancesComeAndGo(t *testing.T) {
	s := rollcalltest.New(t)
	instances, client := s.Client(), s.Client()
	_, draining := startInstance(t, instances, "a")
	crashing, _ := startInstance(t, instances, "b")
	web, err := connect(t.Context(), client)
	if err != nil {
		t.Fatal(err)
	}
	awaitResponders(t, web, "a", "b")

	startInstance(t, instances, "c")
	awaitResponders(t, web, "a", "b", "c")

	if _, err := draining.Drain(t.Context()); err != nil {
		t.Fatal(err)
	}
	awaitResponders(t, web, "b", "c")

	s.Disconnect(client)
	awaitResponders(t, web, "b", "c")

	crashing.Close() // the view cannot learn of it
	awaitResponders(t, web, "c")
}
