package clientsdk

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

const (
	defaultDrainWait       = 5 * time.Second
	defaultShutdownTimeout = 30 * time.Second
	// drainTimeout bounds one attempt to drain, so that a frozen node cannot use up the drain wait.
	drainTimeout = time.Second
	// serveLeaveTimeout is how long an unreachable cluster delays the return of Serve.
	serveLeaveTimeout = 3 * time.Second
)

// ServeOption is an option of [Client.Serve].
type ServeOption func(*serving)

// ServeListener serves on l instead of server.Addr. Serve closes l.
func ServeListener(l net.Listener) ServeOption { return func(s *serving) { s.listener = l } }

// ServeDrainWait sets how long the server keeps accepting requests after the drain (default 5 s).
// Your load balancers must notice within that time.
func ServeDrainWait(d time.Duration) ServeOption { return func(s *serving) { s.drainWait = d } }

// ServeShutdownTimeout sets how long requests may then take to finish (default 30 s).
func ServeShutdownTimeout(d time.Duration) ServeOption {
	return func(s *serving) { s.shutdownTimeout = d }
}

// Serve runs an HTTP server as an instance of a service. It listens on server.Addr, with TLS if
// server.TLSConfig is set, and registers in the background, by default with the listener's address.
// To read its mail, pass [ServeInbox].
//
// At SIGINT or SIGTERM, or when ctx ends, Serve drains the lease, keeps serving for 5 s, waits for
// running requests, leaves, and returns nil. A second signal skips the 5 s, and a third aborts the
// requests. Close WebSockets in [http.Server.RegisterOnShutdown]. Serve takes these signals, so the
// program must exit when it returns, also from a goroutine.
//
// Serve returns an error if the server fails, or if the lease is refused or lost for good.
func (c *Client) Serve(ctx context.Context, reg Registration, server *http.Server, options ...ServeOption) error {
	s := &serving{client: c, reg: reg, server: server, drainWait: defaultDrainWait, shutdownTimeout: defaultShutdownTimeout}
	for _, option := range options {
		option(s)
	}
	if s.listener != nil {
		defer s.listener.Close()
	}
	if err := c.checkUsable(); err != nil {
		return err
	}

	// Stopping takes requests and time, so only its beginning depends on ctx.
	detached := context.WithoutCancel(ctx)
	stop, cancel := untilSignal(ctx, 1)
	defer cancel()
	hurry, cancel := untilSignal(detached, 2)
	defer cancel()
	abort, cancel := untilSignal(detached, 3)
	defer cancel()

	if err := s.listen(detached); err != nil {
		s.leave(detached, err)
		return err
	}
	s.register(detached)
	ended := make(chan error, 1)
	go func() { ended <- s.serve(detached) }()
	inboxFailed, stopInbox := s.startInbox(detached)

	var lost, failure error
	select {
	case <-stop.Done():
	case failure = <-inboxFailed:
	case <-s.lease.Done():
		if lost = s.lease.Err(); s.lease.TTL() == 0 { // it was never granted, so no balancer lists it
			s.drainWait = 0
		}
	case err := <-ended:
		if !errors.Is(err, http.ErrServerClosed) {
			s.leave(detached, err)
			s.shutDown(abort)
			stopInbox(abort)
			return err
		}
		ended <- err // the program has called Shutdown itself
		s.drainWait = 0
	}

	// The waits do not depend on the cluster, and a drain that comes late still spares requests.
	var drain sync.WaitGroup
	draining, endDrain := context.WithCancel(detached)
	s.stopRegistering()
	drain.Go(func() { s.drain(draining) })
	backoff.Sleep(hurry, s.drainWait)
	s.shutDown(abort)
	stopInbox(abort)
	endDrain()
	drain.Wait()

	<-ended
	s.leave(detached, failure)
	return cmp.Or(lost, failure)
}

// untilSignal returns a context that also ends at the nth SIGINT or SIGTERM.
func untilSignal(parent context.Context, n int) (context.Context, context.CancelFunc) {
	signals := make(chan os.Signal, n)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)

	ctx, cancel := context.WithCancel(parent)
	go func() {
		defer cancel()
		for range n {
			select {
			case <-signals:
			case <-ctx.Done():
			}
		}
	}()
	return ctx, func() {
		signal.Stop(signals)
		cancel()
	}
}

// serving is the server and the lease of one call of Serve.
type serving struct {
	client   *Client
	reg      Registration
	server   *http.Server
	listener net.Listener
	lease    *Lease                      // nil before register
	readMail func(context.Context) error // nil without ServeInbox

	drainWait, shutdownTimeout time.Duration

	closing atomic.Bool // the listener is closed, or is about to be
}

func (s *serving) listen(ctx context.Context) (err error) {
	if t := s.server.TLSConfig; t != nil && len(t.Certificates) == 0 && t.GetCertificate == nil && t.GetConfigForClient == nil {
		return errors.New("the server's TLSConfig has no certificate: set Certificates or GetCertificate, or set TLSConfig to nil for plain HTTP")
	}
	if s.listener != nil {
		return nil
	}
	standard := ":http"
	if s.server.TLSConfig != nil {
		standard = ":https"
	}
	s.listener, err = new(net.ListenConfig).Listen(ctx, "tcp", cmp.Or(s.server.Addr, standard))
	return err
}

func (s *serving) register(ctx context.Context) {
	reg := s.reg
	if addr, ok := s.listener.Addr().(*net.TCPAddr); ok {
		host, port := splitAddress(reg.Address, reg.Port)
		if reg.Address == "" {
			host = addr.IP.String() // newLease drops one like 0.0.0.0
		}
		reg.Address, reg.Port = host, cmp.Or(port, addr.Port)
	}

	// A probe of the closed port would let the lease expire during the last requests.
	if check := reg.Health; check != nil {
		reg.Health = func(ctx context.Context) error {
			if s.closing.Load() {
				return nil
			}
			return check(ctx)
		}
	}

	s.lease = s.client.newLease(ctx, reg, lockRequest{})
	s.lease.endIsReturned.Store(true)
	s.lease.start(ctx)
}

func (s *serving) serve(ctx context.Context) error {
	defer s.listener.Close() // ServeTLS does not if its configuration is invalid
	defer func() {
		if reason := currentPanic(); reason != "" { // in the listener, or in a hook such as ConnContext
			s.leave(ctx, errors.New(reason))
		}
	}()

	if s.server.TLSConfig != nil {
		return s.server.ServeTLS(s.listener, "", "")
	}
	return s.server.Serve(s.listener)
}

// drain takes the instance out of traffic. It retries until ctx or the lease ends.
func (s *serving) drain(ctx context.Context) {
	for failures := 1; s.lease.ctx.Err() == nil; failures++ {
		attempt, cancel := context.WithTimeout(ctx, drainTimeout)
		_, err := s.lease.Drain(attempt)
		cancel()
		if err == nil || !backoff.Sleep(ctx, giveBackRetry.PauseBefore(failures)) {
			return
		}

		if failures == 1 {
			s.client.log.Warn("the instance is not drained yet; retrying while it stops", "id", s.lease.ID(), "error", err)
		}
	}
}

// stopRegistering ends a lease that is not held now, so that a stopping server is not listed.
func (s *serving) stopRegistering() {
	if s.lease.Epoch() == 0 {
		s.lease.cancel(ErrLeft)
		s.lease.giveBackLater() // a grant may be under way
	}
}

// shutDown closes the listener, and waits for the running requests.
func (s *serving) shutDown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, s.shutdownTimeout)
	defer cancel()

	s.closing.Store(true)
	s.stopRegistering()

	if err := s.server.Shutdown(ctx); err != nil && ctx.Err() != nil {
		s.client.log.Warn("the server aborts the requests that are still running; ServeShutdownTimeout gives them more time")
		_ = s.server.Close()
	}
}

// leave ends the lease, as failed unless failure is nil. An unreachable cluster is no error of the
// server, so it is only logged.
func (s *serving) leave(ctx context.Context, failure error) {
	ctx, cancel := context.WithTimeout(ctx, serveLeaveTimeout)
	defer cancel()

	var (
		end *wire.Certificate
		err error
	)
	if s.lease != nil {
		if failure != nil {
			s.lease.failure.Store(new(failure.Error()))
		}
		end, err = s.lease.Leave(ctx)
	}
	if failure != nil && end == nil && err == nil {
		err = s.recordFailedStart(ctx, failure.Error())
	}
	if err != nil {
		s.client.log.Warn("the cluster has not confirmed the end of the instance", "service", s.reg.Service, "error", err)
	}
}

// recordFailedStart registers a lease that gets no traffic, and ends it as failed. It does not take
// the id from a predecessor that still runs.
func (s *serving) recordFailedStart(ctx context.Context, reason string) error {
	reg := s.client.withHost(s.reg)
	body := reg.toWire()
	body.Address, body.Port, body.LeaveOnCloseMS = "", 0, nil
	body.Check = &wire.Check{Status: wire.CheckCritical, Output: publicReason(reason)}

	grant, err := s.client.Grant(ctx, s.reg.ID, body, GrantOptions{Key: rand.Text(), Exclusive: true})
	if err != nil {
		return fmt.Errorf("record the failed start: %w", err)
	}
	_, err = s.client.ReleaseFailed(ctx, grant.ID, grant.Epoch, reason)
	return err
}
