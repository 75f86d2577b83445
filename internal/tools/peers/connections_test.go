package main

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestConnectionsShareTheLeases(t *testing.T) {
	leases := make([]lease, 10)
	for i := range leases {
		leases[i].number = int64(i)
	}
	seen := make(map[int64]int)
	for n := range 3 {
		for _, l := range leasesOf(leases, n, 3) {
			seen[l.number]++
		}
	}
	if len(seen) != 10 || seen[9] != 1 {
		t.Errorf("renewed by how many connections: %v", seen)
	}
	for n := range 25 {
		if len(leasesOf(leases, n, 25)) != 1 {
			t.Errorf("the %dth of many has %v", n, leasesOf(leases, n, 25))
		}
	}
}

func TestHTTPConn(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/chunks":
			for range 3 {
				_, _ = w.Write([]byte(strings.Repeat("x", 5000)))
				w.(http.Flusher).Flush()
			}
		case "/made":
			w.WriteHeader(http.StatusCreated)
			_, _ = w.Write([]byte(r.Method))
		default:
			http.Error(w, "no", http.StatusTeapot)
		}
	}))
	defer server.Close()
	c, err := dialHTTP(t.Context(), server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for range 2 { // over one connection
		if body, err := c.exchange(c.composeRequest("GET", "/chunks", nil)); err != nil || len(body) != 15_000 {
			t.Errorf("chunks: %d bytes (%v)", len(body), err)
		}
		if body, err := c.exchange(c.composeRequest("PUT", "/made", []byte("{}"))); err != nil || string(body) != "PUT" {
			t.Errorf("made: %q (%v)", body, err)
		}
		if _, err := c.exchange(c.composeRequest("GET", "/", nil)); !errors.Is(err, errAnswer) {
			t.Errorf("a refusal: %v", err)
		}
	}
}

// Otherwise a measurement would wait for a server that has stopped answering.
func TestConnectionsEndWithTheirContext(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	defer server.Close()
	ctx, cancel := context.WithCancel(t.Context())
	c, err := dialHTTP(ctx, server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	time.AfterFunc(10*time.Millisecond, cancel)
	if _, err := c.exchange(c.composeRequest("GET", "/", nil)); err == nil {
		t.Error("got an answer from a server that sends none")
	}
}

func TestRedisWritesWaitAndCheckEveryResponse(t *testing.T) {
	const want = "*3\r\n$7\r\nPEXPIRE\r\n$1\r\nk\r\n$2\r\n50\r\n*3\r\n$4\r\nWAIT\r\n$1\r\n1\r\n$1\r\n0\r\n" +
		"*4\r\n$7\r\nWAITAOF\r\n$1\r\n1\r\n$1\r\n1\r\n$1\r\n0\r\n"
	for response, wantErr := range map[string]error{
		":1 :2 *2 :1 :1": nil,
		":0 :2 *2 :1 :1": errAnswer, // the key is gone
		":1 :2 *2 :1 :0": errAnswer, // on no replica's disk
		":1 :2 -ERR":     errAnswer,
		":1 :2 *2 :1":    io.EOF,
	} {
		ours, theirs := net.Pipe()
		sent := make(chan []byte, 1)
		go func() {
			request, _ := io.ReadAll(theirs)
			sent <- request
		}()
		c := &redisConn{conn: ours, in: bufio.NewReader(strings.NewReader(strings.ReplaceAll(response+" ", " ", "\r\n")))}
		err := c.renew([]lease{{id: "k"}}, 50*time.Millisecond, waitAOF)
		c.Close()
		if request := <-sent; string(request) != want || !errors.Is(err, wantErr) {
			t.Errorf("%s: sent %q and got %v, want %v", response, request, err, wantErr)
		}
	}
}
