package clientsdk

import (
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/clientsdk/internal/bootclock"
	"github.com/rollcall/rollcall/clientsdk/internal/transport"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// Client sends requests to one cluster, over any of its nodes. [New] makes a Client. It is
// safe for concurrent use, and one Client is enough for a process.
type Client struct {
	config    Config
	transport *transport.Client
	clock     bootclock.Clock
	meter     *meter // has the round trips of all requests
	log       *slog.Logger

	// ownAddress is addressTowards, or a replacement in tests.
	ownAddress func(context.Context, *url.URL) string

	session *session // nil unless Config.Session is set

	renewer   *renewer
	releases  releaseQueue
	lockLines lockLines
	turnPolls *turnPolls    // nil unless the client opens its own connections
	choiceSeq atomic.Uint64 // of the last choice of a status
	lostLocks sync.Map      // by name, the *Lock that was lost last, until its lease ends

	base context.Context // ends with Close, and then ends all leases and gateways
	stop context.CancelCauseFunc

	mu     sync.Mutex // guards closed, and makes sure that wg does not grow once Close waits for it
	closed bool
	wg     sync.WaitGroup

	ended atomic.Bool // Close has waited for all goroutines, so no more requests are sent
}

// New makes a client. It sends no request. An error means that the configuration is wrong.
func New(config Config) (*Client, error) {
	config = config.withDefaults()
	caPath := config.CACert
	if config.Transport != nil && !config.Session {
		caPath = "" // the client opens no connection itself, so the file need not exist
	}
	credentials, err := config.credentials(caPath)
	if err != nil {
		return nil, fmt.Errorf("rollcall client: %w", err)
	}
	if ns := config.ignoredNamespace; ns != "" {
		config.mistakes.Warn("rollcall: the client ignores ROLLCALL_NS and uses the default namespace; call Config.WithEnvNamespace, or set Config.Namespace", EnvNamespace, ns)
	}
	config.Token = "" // so that printing the client does not show it
	c := &Client{
		config:     config,
		clock:      bootclock.New(),
		meter:      newMeter(config.Warning, config.Critical),
		log:        config.Logger,
		ownAddress: addressTowards,
	}
	c.base, c.stop = context.WithCancelCause(context.Background())

	c.transport, err = transport.New(transport.Config{
		Namespace: config.Namespace, Ticket: config.Ticket, Transport: config.Transport, WrapTransport: config.WrapTransport,
		DialTimeout: config.DialTimeout, MaxConns: config.MaxConns, RequestTimeout: config.RequestTimeout,
		Retry: transport.Retry(config.Retry), MaxAnswer: config.MaxAnswer,

		Credentials: &credentials.source, Clock: c.clock, Meter: c.meter, Log: c.log,
		Base: c.base, Spawn: c.spawn, KeepNode: ErrLeft,
	})
	if err != nil {
		return nil, fmt.Errorf("rollcall client: %w", err)
	}

	c.renewer = &renewer{client: c, endpoints: c.transport.NewRotation(), changed: make(chan struct{}, 1)}
	if c.transport.OwnsConnections() {
		c.turnPolls = newTurnPolls()
	}
	if config.Session {
		c.session = newSession(c)
		c.transport.UseSession(c.session, c.transport.NewRotation())
	}
	return c, nil
}

// Close stops keeping all leases and gateways alive, waits for the client's goroutines, and
// closes its connections. The leases expire after T. To end them at once, call
// [Lease.Leave] first. Releases that are still pending get a last attempt, for at most 2 s.
// Calls after Close return ErrClosed.
//
// Callbacks must not call Close, because it waits for them. Close returns nil for every
// client that New made.
func (c *Client) Close() error {
	if err := c.checkUsable(); err == errNotMade {
		return err
	}
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.stop(ErrClosed)
	c.wg.Wait()
	c.ended.Store(true)
	c.transport.CloseIdleConnections()
	return nil
}

// checkUsable returns an error if New did not make the client, or if it was closed. While
// Close waits for the client's goroutines, these may still send requests.
func (c *Client) checkUsable() error {
	switch {
	case c == nil || c.base == nil:
		return errNotMade
	case c.ended.Load():
		return ErrClosed
	}
	return nil
}

// spawn runs f on a new goroutine, for which Close waits. If the client is closed, it
// returns false and does not run f.
func (c *Client) spawn(f func()) bool { return c.spawnIn(new(sync.WaitGroup), f) }

// spawnIn is spawn for a goroutine for which wg waits too.
func (c *Client) spawnIn(wg *sync.WaitGroup, f func()) bool {
	if !c.retain() {
		return false
	}
	wg.Go(func() {
		defer c.wg.Done()
		f()
	})
	return true
}

// retain makes Close wait for a call of wg.Done. It returns false if the client is closed.
func (c *Client) retain() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	c.wg.Add(1)
	return true
}

// untilClosed returns a context that ends with ctx or when the client is closed.
func (c *Client) untilClosed(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(c.base, func() { cancel(context.Cause(c.base)) })
	return ctx, func(cause error) {
		stop()
		cancel(cause)
	}
}

// Quality returns the statistics of the client's last requests of all kinds.
func (c *Client) Quality() Quality {
	if c.checkUsable() == errNotMade {
		return Quality{}
	}
	return c.meter.quality()
}

// contextPastClose returns a context with the values of parent. It ends at the time d after
// the client was closed, and not with parent.
func (c *Client) contextPastClose(parent context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(parent))
	stop := context.AfterFunc(c.base, func() {
		backoff.Sleep(ctx, d)
		cancel(ErrClosed)
	})
	return ctx, func() {
		stop()
		cancel(context.Canceled)
	}
}
