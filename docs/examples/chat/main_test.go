package main

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
)

// The page is tested in Chromium: make test-presence.
func TestTicketsOpenOnlyTheUsersRooms(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		defer listener.Close()
		ended <- run(ctx, listener, "", "")
	}()
	defer func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()

	origin := "http://" + listener.Addr().String()
	call := func(method, url, ticket string, want int) string {
		t.Helper()
		request, err := http.NewRequestWithContext(ctx, method, url, http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Origin", origin)
		request.Header.Set("Authorization", "Bearer "+ticket)
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		if err != nil || response.StatusCode != want {
			t.Fatalf("%s %s: status %d, want %d: %s, %v", method, url, response.StatusCode, want, body, err)
		}
		return string(body)
	}

	var directory struct{ Nodes []string }
	if err := json.NewDecoder(strings.NewReader(call("GET", origin+"/directory", "", 200))).Decode(&directory); err != nil {
		t.Fatal(err)
	}
	rooms := directory.Nodes[0] + "/v1/alive?service="
	annsTicket, bobsTicket := call("POST", origin+"/ticket?user=Ann", "", 200), call("POST", origin+"/ticket?user=Bob", "", 200)
	call("GET", rooms+"private-ann", annsTicket, 200)
	call("GET", rooms+"private-ann", bobsTicket, 403)
	call("GET", rooms+"lobby", bobsTicket, 200)
	call("GET", origin+"/lines?user=Ann&room=private-ann", "", 200)
	call("GET", origin+"/lines?user=Bob&room=private-ann", "", 403)
	call("POST", origin+"/lines?user=Bob&room=private-ann", "", 403)
	call("POST", origin+"/ticket?user=Eve", "", 401)
	call("POST", origin+"/ban?user=Bob&owner=x", "", 403)
	call("POST", origin+"/ban?user=Ann&owner=auth0%7C5f7c", "", 200)
	call("GET", origin+"/lines?user=Bob&room=lobby", "", 403)
}
