//go:build unix

package rollcalltest_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// served is a call of Serve with the id web-1.
type served struct {
	*testing.T
	observer *clientsdk.Client
	listener net.Listener
	stop     context.CancelFunc
	result   chan error
	granted  *atomic.Bool // the client knows of its lease, which the observer may see first
}

func startServing(t *testing.T, s *rollcalltest.Server, c *clientsdk.Client, reg clientsdk.Registration, server *http.Server, options ...clientsdk.ServeOption) served {
	ctx, stop := context.WithCancel(t.Context())
	v := served{t, s.Client(), must(net.Listen("tcp", "127.0.0.1:0"))(t), stop, make(chan error, 1), new(atomic.Bool)}
	reg.ID, reg.Service = "web-1", "web"
	reg.OnState = func(s clientsdk.Status) { v.granted.Store(s.Epoch != 0) }
	options = append([]clientsdk.ServeOption{clientsdk.ServeListener(v.listener), clientsdk.ServeDrainWait(0)}, options...)
	go func() { v.result <- c.Serve(ctx, reg, server, options...) }()
	return v
}

func (v served) await(state string) {
	v.Helper()
	testenv.Eventually(v, time.Minute, "web-1 is "+state, func() bool {
		l, err := v.observer.Lease(v.Context(), "web-1")
		return err == nil && v.granted.Load() && l.State == state && l.Address == "127.0.0.1" && l.Port == v.listener.Addr().(*net.TCPAddr).Port
	})
}

// get returns when the response has begun.
func (v served) get() io.Reader {
	v.Helper()
	res := must(http.Get("http://" + v.listener.Addr().String()))(v.T)
	v.Cleanup(func() { res.Body.Close() })
	return res.Body
}

func (v served) wantCleanEnd() {
	v.Helper()
	if err := <-v.result; err != nil {
		v.Error(err)
	}
	wantEnd(v.T, v.observer, "web-1", "")
}

// hangingServer begins each response, and does not finish it.
func hangingServer() *http.Server {
	return &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})}
}

func TestEachSignalHurriesServe(t *testing.T) {
	s := rollcalltest.New(t)
	v := startServing(t, s, s.Client(), clientsdk.Registration{}, hangingServer(), clientsdk.ServeDrainWait(time.Hour), clientsdk.ServeShutdownTimeout(time.Hour))
	terminate := func() { _ = syscall.Kill(os.Getpid(), syscall.SIGTERM) }
	v.await("alive")

	v.stop() // as a signal.NotifyContext would, which must not make this the second signal
	terminate()
	v.await("draining")
	v.get()

	terminate()
	testenv.Eventually(t, time.Minute, "the port is closed", func() bool {
		return clientsdk.ProbeTCP(v.listener.Addr().String(), time.Minute)(t.Context()) != nil
	})
	v.await("draining")

	terminate()
	v.wantCleanEnd()
}

func TestServeRenewsWithoutItsHealthCheckWhileRequestsFinish(t *testing.T) {
	s, server := rollcalltest.New(t), hangingServer()
	var closed atomic.Bool
	server.RegisterOnShutdown(func() { closed.Store(true) })
	health := func(context.Context) error {
		if closed.Load() {
			return net.ErrClosed
		}
		return nil
	}
	v := startServing(t, s, s.Client(), clientsdk.Registration{Health: health, TTL: 3 * time.Second}, server)
	v.await("alive")
	v.get()

	v.stop()
	testenv.Eventually(t, time.Minute, "the shutdown begins", closed.Load)
	seq := func() uint64 { return must(v.observer.Lease(t.Context(), "web-1"))(t).Seq }
	before := seq()
	testenv.Eventually(t, time.Minute, "the lease is renewed twice", func() bool { return seq() >= before+2 })

	server.Close()
	v.wantCleanEnd()
}

func TestServeDrainsWhileRequestsFinish(t *testing.T) {
	for name, stop := range map[string]func(served, *http.Server){
		"without a drain wait": func(v served, _ *http.Server) { v.stop() },
		"after Shutdown":       func(v served, server *http.Server) { go func() { _ = server.Shutdown(v.Context()) }() },
	} {
		t.Run(name, func(t *testing.T) {
			s, server := rollcalltest.New(t), hangingServer()
			v := startServing(t, s, s.Client(), clientsdk.Registration{}, server, clientsdk.ServeShutdownTimeout(time.Hour))
			v.await("alive")
			v.get()

			stop(v, server)
			v.await("draining")

			server.Close()
			v.wantCleanEnd()
		})
	}
}

func TestServeStartsAndStopsWithoutTheCluster(t *testing.T) {
	s := rollcalltest.New(t)
	c := s.Client()
	s.Disconnect(c)
	v := startServing(t, s, c, clientsdk.Registration{}, hangingServer(), clientsdk.ServeShutdownTimeout(0))
	body := v.get()

	v.stop()
	if err := <-v.result; err != nil {
		t.Error(err)
	}
	if _, err := io.ReadAll(body); err == nil {
		t.Error("the request was not aborted after the timeout")
	}
}

func TestServeUsesTLS(t *testing.T) {
	s, issuer := rollcalltest.New(t), httptest.NewTLSServer(nil)
	defer issuer.Close()
	v := startServing(t, s, s.Client(), clientsdk.Registration{}, &http.Server{TLSConfig: &tls.Config{Certificates: issuer.TLS.Certificates}})
	v.await("alive")

	must(issuer.Client().Get("https://" + v.listener.Addr().String()))(t).Body.Close()
	v.stop()
	v.wantCleanEnd()
}

func TestServeAsksForACertificate(t *testing.T) {
	s := rollcalltest.New(t)
	v := startServing(t, s, s.Client(), clientsdk.Registration{}, &http.Server{TLSConfig: new(tls.Config)})
	if err := <-v.result; err == nil {
		t.Error("Serve has returned no error")
	}
	wantEnd(t, v.observer, "web-1", "TLSConfig has no certificate")
}

func TestServeReportsFailures(t *testing.T) {
	s := rollcalltest.New(t)
	v := startServing(t, s, s.Client(), clientsdk.Registration{}, new(http.Server))
	v.await("alive")

	// The port is in use. A successor with the same id must not end its predecessor.
	for _, id := range []string{"web-1", "web-2"} {
		err := s.Client().Serve(t.Context(), clientsdk.Registration{ID: id, Service: "web"}, &http.Server{Addr: v.listener.Addr().String()})
		if !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("%s: %v", id, err)
		}
	}
	wantEnd(t, v.observer, "web-2", "address already in use")
	v.await("alive")

	v.listener.Close()
	if err := <-v.result; !errors.Is(err, net.ErrClosed) {
		t.Error(err)
	}
	wantEnd(t, v.observer, "web-1", "closed network connection")
}

func TestServeStopsWhenItsLeaseIsRefusedOrLost(t *testing.T) {
	s := rollcalltest.New(t)
	refused := startServing(t, s, s.Client(), clientsdk.Registration{TTL: time.Millisecond}, new(http.Server))
	if err := <-refused.result; !errors.Is(err, wire.CodeInvalidRequest) {
		t.Error(err)
	}

	v := startServing(t, s, s.Client(clientsdk.Config{Session: true}), clientsdk.Registration{}, new(http.Server))
	v.await("alive")
	must(admin.New(v.observer).Evict(t.Context(), "web-1"))(t)
	if err := <-v.result; !errors.Is(err, clientsdk.ErrEvicted) {
		t.Error(err)
	}
}
