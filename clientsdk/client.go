package clientsdk

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/private"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// Client talks to one cluster through any of its nodes. It is safe for concurrent use, and a process
// needs only one.
type Client struct {
	sharedCaller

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

// New makes a client, and sends no request. An error means that the configuration is wrong. Defer [Client.Close].
func New(config Config) (*Client, error) {
	config = config.withDefaults()
	credentials, err := loadCredentials(config)
	if err != nil {
		return nil, fmt.Errorf("rollcall client: %w", err)
	}
	config.Token = "" // so that printing the client does not show it
	c := &Client{
		config:     config,
		clock:      bootclock.New(),
		meter:      newMeter(config.Warning, config.Critical),
		log:        config.Logger,
		ownAddress: addressTowards,
	}
	c.sharedCaller = private.NewField[call.Caller](caller{c})
	c.base, c.stop = context.WithCancelCause(context.Background())

	c.transport, err = transport.New(transport.Config{
		Namespace: config.Namespace, Ticket: config.Ticket, Transport: config.Transport, WrapTransport: config.WrapTransport,
		DialTimeout: config.DialTimeout, MaxConns: config.MaxConns, RequestTimeout: config.RequestTimeout,
		Retry: transport.Retry(config.Retry), MaxAnswer: config.MaxAnswer, LowTraffic: config.LowTraffic,

		Credentials: credentials, Clock: c.clock, Meter: c.meter, Log: c.log,
		Base: c.base, Spawn: c.spawn, KeepNode: ErrLeft,
	})
	if err != nil {
		return nil, fmt.Errorf("rollcall client: %w", err)
	}

	c.renewer = &renewer{client: c, changed: make(chan struct{}, 1)}
	if c.transport.OwnsConnections() {
		c.turnPolls = newTurnPolls()
	}
	if config.Session {
		c.session = newSession(c)
		c.transport.UseSession(c.session, c.transport.NewRotation())
	}
	return c, nil
}

func loadCredentials(config Config) (*transport.Credentials, error) {
	if config.Ticket != nil && (config.Token != "" || config.TokenFile != "") {
		return nil, errors.New("both a ticket and a token are given: with Config.Ticket, leave Token and TokenFile empty")
	}

	return transport.LoadCredentials(transport.CredentialsConfig{
		Endpoints:  config.Endpoints,
		Token:      config.Token,
		TokenFile:  config.TokenFile,
		CAFile:     config.CACert,
		SkipCAFile: config.Transport != nil && !config.Session,
		Log:        config.Logger,
	})
}

// Close stops all renewals, watches and inboxes, and waits for them, so callbacks must not call it.
// It ends no lease: call [Lease.Leave] first, or the lease expires. Pending releases get at most 2 s more.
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

// Do sends a request of the HTTP API. body is nil, a []byte of JSON, or a value to encode. The response
// is decoded into out unless that is nil, and returned even with an error. A request that may have
// taken effect is retried only if it is idempotent.
func (c *Client) Do(ctx context.Context, method, path string, query url.Values, body, out any) ([]byte, http.Header, error) {
	// The path says whether a POST is idempotent, and which requests pass others in the queue.
	k := transport.Call{Method: method, Path: path, Query: query, Repeat: isRepeatable(method, query)}
	k.Priority = map[string]transport.Priority{wire.PathHeartbeats: transport.ForRenewal, wire.PathLookup: transport.ForRead}[path]
	k.QuotaIsFinal = strings.HasPrefix(path, wire.PathCatalogNodes) // an agent has other records to send
	managesJob := strings.HasPrefix(path, wire.PathJobs+"/") && !strings.HasSuffix(path, "/runs")
	if managesJob || path == wire.PathSilences || path == wire.PathExpectations || strings.HasPrefix(path, wire.PathIncidents+"/") {
		k.Repeat, k.QuotaIsFinal = true, true // these writes are idempotent, and only people free their quotas
	}
	return c.sendCall(ctx, k, body, out)
}

// isRepeatable reports whether repeating a request has the same effect as sending it once.
func isRepeatable(method string, query url.Values) bool {
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodPut:
		return true
	case http.MethodDelete:
		return !query.Has("evict")
	}
	return false
}

// sendCall encodes the body of a call, sends the call, and decodes the answer.
func (c *Client) sendCall(ctx context.Context, k transport.Call, body, out any) (_ []byte, _ http.Header, err error) {
	if raw, isRaw := body.([]byte); isRaw {
		k.Body = raw
	} else if body != nil {
		if k.Body, err = json.Marshal(body); err != nil {
			return nil, nil, fmt.Errorf("encode request: %w", err)
		}
	}
	if err := c.checkUsable(); err == errNotMade || err != nil && !k.AfterClose {
		return nil, nil, err
	}
	if c.session != nil && (k.Op == wire.OpAck || k.Op == wire.OpNack) {
		defer c.session.dropEarlyPushes(k.About)
	}

	r, err := c.transport.Send(ctx, k, out)
	return r.Body, r.Header, err
}
