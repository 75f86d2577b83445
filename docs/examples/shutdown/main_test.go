package main

import (
	"context"
	"io"
	"net"
	"net/http"
	"strconv"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
)

func TestARequestInFlightFinishesBetweenDrainAndLeave(t *testing.T) {
	s := rollcalltest.New(t)
	observer := s.Client()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	await := func(state string) wire.Lease {
		t.Helper()
		for {
			page, err := observer.Alive(ctx, clientsdk.Query{Service: "web", State: state})
			if err != nil {
				t.Fatalf("no instance is %s: %v", state, err)
			}
			// A renewal shows that the client knows of its lease. Before that, a stop leaves without a drain.
			if len(page.Alive) > 0 && page.Alive[0].Renewals > 0 {
				return page.Alive[0]
			}
			time.Sleep(10 * time.Millisecond)
		}
	}

	running, terminate := context.WithCancel(ctx)
	defer terminate()
	finish, result := make(chan struct{}), make(chan error, 1)
	slow := func(w http.ResponseWriter, _ *http.Request) {
		_ = http.NewResponseController(w).Flush()
		<-finish
		w.Write([]byte("done"))
	}
	go func() { result <- serve(running, s.Client(), http.HandlerFunc(slow)) }()
	instance := await("alive")
	address := net.JoinHostPort(instance.Address, strconv.Itoa(instance.Port))
	response, err := http.Get("http://" + address)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()

	terminate()

	await("draining")
	for conn, err := net.Dial("tcp", address); err == nil && ctx.Err() == nil; conn, err = net.Dial("tcp", address) {
		conn.Close()
		time.Sleep(10 * time.Millisecond)
	}
	await("draining") // the port is closed, and the lease waits for the request
	close(finish)
	if body, err := io.ReadAll(response.Body); err != nil || string(body) != "done" {
		t.Errorf("the request got %q, %v", body, err)
	}
	if err := <-result; err != nil {
		t.Error(err)
	}
	if ended, err := observer.Lease(ctx, instance.ID); err != nil || ended.State != "left" {
		t.Errorf("the lease is %+v, %v; want left", ended, err)
	}
}
