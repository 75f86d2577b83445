package clientsdk

import (
	"cmp"
	"container/list"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/callback"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// Errors of a [Gateway].
var (
	ErrGatewayFull = errors.New("the gateway already tracks as many leases as GatewayConfig.Leases allows")
	ErrNotTracked  = errors.New("the gateway does not track this id")

	// errGatewayNotMade is returned by the methods of a Gateway that NewGateway did not
	// make.
	errGatewayNotMade = errors.New("this gateway is not initialized: call clientsdk.NewGateway")
)

// GatewayConfig tunes a [Gateway].
type GatewayConfig struct {
	Leases  int           // limit (default 100,000)
	Batch   int           // per request (default 1,000, at most 10,000)
	Workers int           // concurrent requests (default 2)
	Linger  time.Duration // wait to fill a batch (default 20 ms; negative: none)
	TTL     time.Duration // shortest among leases passed to Track (default 10 s)

	OnResults func([]BeatResult) // one call at a time, which blocks its worker
}

// BeatResult is the result of a heartbeat.
type BeatResult struct {
	ID      string
	Epoch   uint64
	Seq     uint64
	Sent    time.Time // the TTL counts from here
	Pending int       // messages in the mailbox
	Code    wire.Code // of a refusal, or ""
	Err     error     // there was no definite response
}

// Acknowledged reports whether the lease was renewed.
func (r BeatResult) Acknowledged() bool { return r.Code == "" && r.Err == nil }

// Gone reports whether the lease has ended, so that the device needs a new grant.
func (r BeatResult) Gone() bool {
	switch r.Code {
	case wire.CodeLeaseEnded, wire.CodeSuperseded, wire.CodeLeaseNotFound:
		return true
	}
	return false
}

// Gateway renews the leases of many devices in batches, each only when Beat is called for it. It is
// safe for concurrent use, and needs the role gateway or service.
type Gateway struct {
	client *Client
	config GatewayConfig
	ended  <-chan struct{} // closed when the gateway or its client is closed
	stop   context.CancelCauseFunc
	wg     sync.WaitGroup
	wake   chan struct{} // of capacity 1: the queue is not empty
	trips  roundTrips

	callbackMu sync.Mutex // held while OnResults runs, so that it runs once at a time

	mu     sync.Mutex // guards the fields below
	leases map[string]*trackedLease
	queue  list.List // of *trackedLease; each is in it at most once
}

// trackedLease is the lease of one device. It takes about 200 bytes.
type trackedLease struct {
	id        string
	epoch     uint64
	ttl       time.Duration // T as granted, or GatewayConfig.TTL
	seq       uint64        // the last seq that was used
	element   *list.Element // position in the queue; nil if the lease is not in it
	sending   bool          // a heartbeat is being sent
	beatAgain bool          // Beat was called in the meantime, so another heartbeat follows
	replaced  bool          // see vouchFor
}

// NewGateway starts a gateway. Defer its Close.
func NewGateway(c *Client, config GatewayConfig) (*Gateway, error) {
	if err := c.checkUsable(); err != nil {
		return nil, err
	}
	orDefault(&config.Leases, 100_000)
	orDefault(&config.Batch, 1000)
	orDefault(&config.Workers, 2)
	orDefault(&config.TTL, wire.DefaultTTL)
	if config.Linger == 0 {
		config.Linger = 20 * time.Millisecond
	}
	if config.Batch > wire.MaxBeats {
		return nil, call.InvalidField("batch", "a request has at most 10,000 heartbeats")
	}
	g := &Gateway{client: c, config: config, wake: make(chan struct{}, 1), leases: map[string]*trackedLease{}}
	ctx, stop := c.untilClosed(context.Background())
	g.stop, g.ended = stop, ctx.Done()
	for range config.Workers {
		if !c.spawnIn(&g.wg, func() { g.sendBatches(ctx) }) {
			_ = g.Close()
			return nil, ErrClosed
		}
	}
	return g, nil
}

// Close stops the gateway, so its leases expire. OnResults must not call it.
func (g *Gateway) Close() error {
	if g.client == nil {
		return errGatewayNotMade
	}
	g.stop(ErrClosed)
	g.wg.Wait()
	return nil
}

// Grant registers a device and tracks its lease. A port needs the device's address. A full or closed
// gateway may return an untracked grant with the error.
func (g *Gateway) Grant(ctx context.Context, id string, reg wire.Registration) (*wire.Grant, error) {
	if err := g.checkUsable(); err != nil {
		return nil, err
	}
	reg.Address, reg.Port = splitAddress(reg.Address, reg.Port)
	in := &grantRequest{key: rand.Text()}
	unsure := false
	k := grantCall(id, GrantOptions{Key: in.key})
	k.Unsure = &unsure
	grant, err := callJSON[wire.Grant](ctx, g.client, k, reg)
	if err != nil {
		if unsure { // the cluster may have made the grant, which nobody would renew
			ttl := max(time.Duration(reg.TTLMS)*time.Millisecond, g.config.TTL)
			g.client.spawn(func() { g.client.keepGivingBack(unreleased{id: id, ttl: ttl, request: in}) })
		}
		return nil, err
	}
	ttl := time.Duration(grant.TTLMS) * time.Millisecond
	if grant.ReplacedEpoch != 0 {
		g.vouchFor(&trackedLease{id: grant.ID, epoch: grant.ReplacedEpoch, ttl: ttl, replaced: true})
	}
	return grant, g.trackLease(&trackedLease{id: grant.ID, epoch: grant.Epoch, ttl: ttl, seq: grant.Seq})
}

// vouchFor queues one heartbeat of an epoch that Grant has replaced. Its refusal shows the cluster that the
// device was not killed: a gateway that restarts registers all its devices again.
func (g *Gateway) vouchFor(t *trackedLease) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.queue.Len() < 2*g.config.Leases {
		g.enqueue(t)
	}
}

// Track adopts a lease that was granted before. seq is its last heartbeat's, or 0.
func (g *Gateway) Track(id string, epoch, seq uint64) error {
	return g.trackLease(&trackedLease{id: id, epoch: epoch, ttl: g.config.TTL, seq: seq})
}

// checkUsable returns an error if NewGateway did not make the gateway, or if it was closed.
func (g *Gateway) checkUsable() error {
	if g.client == nil {
		return errGatewayNotMade
	}
	if notify.Closed(g.ended) {
		return ErrClosed
	}
	return nil
}

func (g *Gateway) trackLease(t *trackedLease) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.checkUsable(); err != nil {
		return err
	}
	if _, known := g.leases[t.id]; !known && len(g.leases) >= g.config.Leases {
		return ErrGatewayFull
	}
	g.forgetLease(t.id)
	g.leases[t.id] = t
	return nil
}

// Forget stops tracking an id, so its lease expires.
func (g *Gateway) Forget(id string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.forgetLease(id)
}

func (g *Gateway) forgetLease(id string) {
	t, known := g.leases[id]
	if !known {
		return
	}
	if t.element != nil {
		g.queue.Remove(t.element)
	}
	delete(g.leases, id)
}

// Tracked returns the number of tracked leases.
func (g *Gateway) Tracked() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.leases)
}

// Beat queues a renewal for a device that is alive now, and returns at once.
func (g *Gateway) Beat(id string) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.checkUsable(); err != nil {
		return err
	}
	t, known := g.leases[id]
	if !known {
		return ErrNotTracked
	}
	switch {
	case t.sending:
		t.beatAgain = true
	case t.element == nil:
		g.enqueue(t)
	}
	return nil
}

func (g *Gateway) enqueue(t *trackedLease) {
	t.element = g.queue.PushBack(t)
	notify.Wake(g.wake)
}

// sendBatches is a worker of the gateway. It sends batches until ctx ends.
func (g *Gateway) sendBatches(ctx context.Context) {
	a := g.client.transport.NewRetrier(g.client.transport.Endpoints)
	for {
		select {
		case <-g.wake:
		case <-ctx.Done():
			return
		}
		if !g.batchIsFull() && !backoff.Sleep(ctx, g.config.Linger) {
			return
		}
		if batch, leases := g.takeBatch(); len(batch) > 0 {
			backoff.Sleep(ctx, g.deliverBatch(ctx, a, batch, leases))
		}
	}
}

// batchIsFull reports whether enough heartbeats wait to fill a batch.
func (g *Gateway) batchIsFull() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.queue.Len() >= g.config.Batch
}

// takeBatch takes the heartbeats that have waited longest out of the queue. If others
// remain, it wakes another worker.
func (g *Gateway) takeBatch() (batch []*beat, leases []*trackedLease) {
	g.mu.Lock()
	defer g.mu.Unlock()
	batch = make([]*beat, 0, min(g.queue.Len(), g.config.Batch))
	for len(batch) < cap(batch) {
		t := g.queue.Remove(g.queue.Front()).(*trackedLease)
		t.element, t.sending = nil, true
		t.seq++
		leases = append(leases, t)
		batch = append(batch, &beat{BeatResult: BeatResult{ID: t.id, Epoch: t.epoch, Seq: t.seq}, ttl: t.ttl})
	}
	if g.queue.Len() > 0 {
		notify.Wake(g.wake)
	}
	return batch, leases
}

// deliverBatch sends a batch and reports the results. It returns the pause that a node has
// asked for.
func (g *Gateway) deliverBatch(ctx context.Context, a *transport.Retrier, batch []*beat, leases []*trackedLease) (asked time.Duration) {
	shortest := slices.MinFunc(batch, func(a, b *beat) int { return cmp.Compare(a.ttl, b.ttl) })
	s := &gatewayRenewal{renewal: renewal{Retrier: a, client: g.client, pace: pace{shortest.ttl}}, trips: &g.trips}
	s.owner = s
	if errors.Is(s.send(ctx, batch), wire.CodeForbidden) {
		if own := g.withoutForeignIDs(ctx, batch, s.pace.tryTimeout()); len(own) > 0 {
			_ = s.send(ctx, own) // each result has the error
		}
	}

	results := make([]BeatResult, len(batch))
	for i, b := range batch {
		results[i] = b.BeatResult
	}
	g.settleBatch(leases, results)
	asked = min(transport.RetryAfter(results[0].Err), s.pace.tryTimeout())

	results = withoutReplaced(results, leases)
	if ctx.Err() == nil && len(results) > 0 {
		g.callbackMu.Lock()
		defer g.callbackMu.Unlock()
		callback.Notify(g.client.log, "OnResults", g.config.OnResults, results)
	}
	return asked
}

// withoutReplaced drops the results of vouchFor, for which the program has not asked.
func withoutReplaced(results []BeatResult, leases []*trackedLease) []BeatResult {
	asked := results[:0]
	for i, t := range leases {
		if !t.replaced {
			asked = append(asked, results[i])
		}
	}
	return asked
}

// gatewayRenewal is one batch of a Gateway. Config.Retry paces its tries.
type gatewayRenewal struct {
	renewal

	trips  *roundTrips
	failed transport.FailedTries
}

func (s *gatewayRenewal) prepare(k *transport.Call, _ *beat) {
	k.Patience = min(s.pace.patience(s.trips, s.pace.ttl/2), k.Limit)
}

func (s *gatewayRenewal) receive(_ []beat, r transport.Reply, err error) {
	if err == nil {
		s.trips.add(r.RTT)
	}
}

func (s *gatewayRenewal) afterFailure(n int, r transport.Reply, err error, _ time.Duration) (time.Duration, error) {
	t := s.client.transport
	if n == 1 {
		s.failed = transport.FailedTries{}
	}
	s.failed.Note(r, err, t.Retry)
	t.ReportRefusal("gateway", err)

	if n == t.Retry.Tries || !IsRetryable(err) && !transport.IsLockedOut(err) && !transport.IsUntrusted(err) {
		return 0, s.failed.Err
	}
	return max(t.Retry.PauseBefore(n), min(s.failed.Wait, s.pace.tryTimeout())), nil
}

// settleBatch stops tracking epochs that have ended, and queues the leases for which Beat
// was called in the meantime.
func (g *Gateway) settleBatch(leases []*trackedLease, results []BeatResult) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for i, t := range leases {
		t.sending = false
		t.seq = results[i].Seq
		if g.leases[t.id] != t {
			continue // it was forgotten or replaced by another epoch
		}
		switch {
		case results[i].Gone():
			g.forgetLease(t.id)
		case t.beatAgain:
			t.beatAgain = false
			g.enqueue(t)
		}
	}
}

// withoutForeignIDs returns the heartbeats to send again after a batch was forbidden. A node
// refuses the whole batch if the token is not bound to one of its ids or services, and that must not
// cost the other devices their leases. If the bindings are not the reason, it returns none.
func (g *Gateway) withoutForeignIDs(ctx context.Context, batch []*beat, timeout time.Duration) []*beat {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	access, err := readJSON[wire.Access](ctx, g.client, wire.PathAccess, nil, nil)
	if err != nil || access.Token == nil {
		return nil
	}
	var services map[uint64]string
	if len(access.Token.Services) > 0 || access.Token.NoServices {
		services = g.servicesOf(ctx, batch)
	}
	own := slices.DeleteFunc(slices.Clone(batch), func(b *beat) bool {
		service := services[b.Epoch]
		mayEnter := !access.Token.NoServices && bindingCovers(access.Token.Services, service)
		return !bindingCovers(access.Token.IDs, b.ID) || service != "" && !mayEnter
	})
	if len(own) == len(batch) {
		return nil
	}
	return own
}

// servicesOf returns the services of the live leases of a batch by epoch, as far as it can read them.
func (g *Gateway) servicesOf(ctx context.Context, batch []*beat) map[uint64]string {
	const lookupSize = 1000
	services := make(map[uint64]string)
	for some := range slices.Chunk(batch, lookupSize) {
		var names wire.Lookup
		for _, b := range some {
			names.IDs = append(names.IDs, b.ID)
		}
		found, err := g.client.Lookup(ctx, names)
		if err != nil {
			break
		}
		for i := range found.Leases {
			services[found.Leases[i].Epoch] = found.Leases[i].Service
		}
	}
	return services
}

// bindingCovers reports whether the patterns of a token's binding allow a name. No patterns allow all.
func bindingCovers(patterns []string, name string) bool {
	return len(patterns) == 0 || slices.ContainsFunc(patterns, func(pattern string) bool {
		prefix, isPrefix := strings.CutSuffix(pattern, "*")
		return name == pattern || isPrefix && strings.HasPrefix(name, prefix)
	})
}
