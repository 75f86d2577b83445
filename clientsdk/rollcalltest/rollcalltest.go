// Package rollcalltest runs a rollcall server inside a test.
//
//	func TestWorker(t *testing.T) {
//		s := rollcalltest.New(t)
//		client := s.Client()
//		startWorker(t, client) // registers worker-1
//
//		s.Expire("worker-1") // as if its heartbeats had stopped
//		s.Disconnect(client) // as if its network had failed
//		s.Reconnect(client)
//	}
//
// The server is a real cluster of one node, with the default settings and without a secret.
// It listens on free loopback ports, keeps its files in a temporary directory, and reads no
// environment variables, so parallel tests can each have their own. It uses real sockets
// and real time, and therefore does not work in a testing/synctest bubble.
package rollcalltest

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/node"
	"github.com/rollcall/rollcall/internal/node/config"
)

// timeout bounds each wait for the node. Only a failure takes that long.
const timeout = time.Minute

// Server is a running rollcall server. Its methods are safe for concurrent use. They report
// mistakes with Fatal on the test that was passed to [New].
type Server struct {
	// URL is the endpoint for programs that make their own client, such as
	// "http://127.0.0.1:41234". Pass it in clientsdk.Config.Endpoints or in ROLLCALL_ADDR.
	URL string

	t        testing.TB
	log      *slog.Logger
	node     *node.Node
	listener *listener

	mu    sync.Mutex // guards ports
	ports map[*clientsdk.Client]*port
}

// New starts a server and waits until it is ready. When the test ends, the server stops and
// its files are removed. If the test has failed, the last lines that the server and its
// clients logged go to the test's log.
func New(t testing.TB) *Server {
	t.Helper()
	tail := new(logTail)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("rollcalltest: the log of the server and its clients ends with:\n%s", tail)
		}
	})
	s := &Server{t: t, log: slog.New(slog.NewTextHandler(tail, nil)), ports: make(map[*clientsdk.Client]*port)}
	if err := s.start(); err != nil {
		t.Fatalf("rollcalltest: start the server: %v", err)
	}
	return s
}

func (s *Server) start() (err error) {
	dir := s.t.TempDir()
	if s.listener, err = listen(); err != nil {
		return err
	}
	s.t.Cleanup(func() { _ = s.listener.Close() })
	s.URL = s.listener.shared.url()
	s.node, err = node.Open(config.Config{
		NodeID: "rollcalltest", DataDir: dir, Throwaway: true, Logger: s.log,
		HTTPListener: s.listener, RaftAddr: anyLoopbackPort, GossipAddr: anyLoopbackPort,
	})
	if err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- s.node.Run(context.Background()) }()
	s.t.Cleanup(func() {
		s.node.Kill() // a graceful stop would wait for clients that the test has left open
		if err := <-ended; err != nil {
			s.t.Errorf("rollcalltest: the server failed: %v", err)
		}
	})
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return s.node.Ready(ctx)
}

// Client returns a new client of the server, which is closed when the test ends. It takes at
// most one configuration, for example with a Namespace or with Session. Its Endpoints are
// replaced, and without a Logger the client writes to the server's log.
func (s *Server) Client(config ...clientsdk.Config) *clientsdk.Client {
	s.t.Helper()
	var c clientsdk.Config
	if len(config) > 1 {
		s.t.Fatalf("rollcalltest: Client takes at most one configuration, not %d", len(config))
	} else if len(config) == 1 {
		c = config[0]
	}
	p, err := s.listener.openPort()
	if err != nil {
		s.t.Fatalf("rollcalltest: %v", err)
	}
	c.Endpoints = []string{p.url()}
	if c.Logger == nil {
		c.Logger = s.log.With("client", p.url())
	}
	client, err := clientsdk.New(c)
	if err != nil {
		s.t.Fatalf("rollcalltest: %v", err)
	}
	s.t.Cleanup(func() {
		p.reconnect() // Close waits for releases that are still being retried
		client.Close()
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ports[client] = p
	return client
}

// Disconnect cuts off a client that [Server.Client] returned. Its connections break,
// including those of watches, long polls and its session, and new ones fail at once until
// [Server.Reconnect]. Its leases expire after their TTL. Other clients are not affected.
func (s *Server) Disconnect(client *clientsdk.Client) {
	s.t.Helper()
	s.portOf(client).disconnect()
}

// Reconnect undoes [Server.Disconnect]. The client finds out with its next attempt.
func (s *Server) Reconnect(client *clientsdk.Client) {
	s.t.Helper()
	s.portOf(client).reconnect()
}

func (s *Server) portOf(client *clientsdk.Client) *port {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.ports[client]
	if p == nil {
		s.t.Fatal("rollcalltest: this server did not make the client: use one from its Client method")
	}
	return p
}
