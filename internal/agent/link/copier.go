package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

const (
	repairEvery   = time.Second      // least time between two repairs
	fullCopyEvery = 10 * time.Minute // in case a repair was missed

	// awaitWatchersEvery replaces fullCopyEvery while the cluster is at a rules level without watched services.
	awaitWatchersEvery = 10 * time.Second
)

var errNoLease = errors.New("the agent is not registered with the cluster")

// Refusals has the reasons why the cluster refuses records, by key. Each wraps catalog.ErrFull or
// catalog.ErrInvalid.
type Refusals map[string]error

func (r Refusals) Error() string {
	first := slices.Min(slices.Collect(maps.Keys(r)))
	text := fmt.Sprintf("the cluster refuses %s: %v", first, r[first])
	if len(r) > 1 {
		text += fmt.Sprintf(" (and %d more)", len(r)-1)
	}
	return text
}

func (r Refusals) Unwrap() []error { return slices.Collect(maps.Values(r)) }

// copier decides when the records are copied to the cluster, and reports how that went.
type copier struct {
	config Config
	log    *logger
	meta   *meta         // gets the refusals
	wake   chan struct{} // there is something to repair
	copied chan struct{} // closed after the first copy

	mu       sync.Mutex        // guards the fields below
	changes  map[string]uint64 // by key, the last revision at which the catalog showed a change
	relisted bool              // changes may have been missed
	retry    bool              // the refused records are due
	version  uint64            // of the last snapshot that was copied
	revision uint64            // includes that copy
	refused  Refusals          // of that copy; never changed, only replaced
	err      error             // why the last attempt failed
	failures uint64
	healthy  []string // keys that the cluster may list as healthy, after the last attempt
	// behindSince is since when one of them is known to be critical or gone. It is zero if none is.
	behindSince time.Time
	attempted   notify.Signal
}

func newCopier(config Config, log *logger, meta *meta) *copier {
	return &copier{
		config: config, log: log, meta: meta, wake: make(chan struct{}, 1), copied: make(chan struct{}),
		changes: map[string]uint64{}, err: errNoLease,
	}
}

// run copies the records under one epoch of the machine lease, until that or ctx ends.
func (c *copier) run(ctx context.Context, epoch uint64) error {
	defer c.report(catalog.Snapshot{}, nil, errNoLease)
	r := newReplica(c.config, c.log, epoch)
	var repaired time.Time
	fullCopy := c.nextFullCopy()
	for failures, warned := 0, false; ; {
		if !time.Now().Before(fullCopy) {
			r.doubtAll()
			fullCopy = c.nextFullCopy()
		}
		if time.Since(repaired) >= repairEvery && c.passDoubts(r) {
			repaired = time.Now()
		}
		snapshot := c.config.Published()
		c.copyFindings()
		err := r.follow(ctx, snapshot)
		if err == nil && len(snapshot.Retired) > 0 {
			c.config.ForgetRetired(snapshot.Retired)
		}
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case hasEnded(err) || c.isFatal(err):
			return err
		}
		c.report(snapshot, r, err)
		if err != nil {
			warned = c.log.warn("the agent cannot copy its services to the cluster; retrying", "", err) || warned
			failures++
			backoff.Sleep(ctx, max(retryPause(failures, c.config.TTL), min(transport.RetryAfter(err), c.config.TTL/4)))
			continue
		}
		if warned {
			c.log.Info("the agent has copied its services to the cluster")
		}
		failures, warned = 0, false
		if r.lacksWatchers && time.Until(fullCopy) > awaitWatchersEvery {
			fullCopy = time.Now().Add(awaitWatchersEvery)
		}
		repair, next := c.wake, r.nextRetry(fullCopy)
		if allowed := repaired.Add(repairEvery); time.Now().Before(allowed) {
			repair, next = nil, slices.MinFunc([]time.Time{next, allowed}, time.Time.Compare)
		}
		select {
		case <-snapshot.Changed:
		case <-repair:
		case <-time.After(time.Until(next)):
		case <-ctx.Done():
		}
	}
}

func (c *copier) copyFindings() {
	if c.config.Findings != nil {
		for key, value := range c.config.Findings() {
			c.meta.set(key, value)
		}
	}
}

// nextFullCopy returns when all records are sent again. KeepDead counts from the last time.
func (c *copier) nextFullCopy() time.Time {
	return time.Now().Add(backoff.Jitter(min(fullCopyEvery, cmp.Or(c.config.KeepDead/10, fullCopyEvery)), 4))
}

// observe notes the changes of the catalog that concern this node. Most are the agent's own.
func (c *copier) observe(changed wire.Catalog, replace bool) {
	records, node := c.config.Published().Records, c.config.Node
	c.mu.Lock()
	defer c.mu.Unlock()
	if replace {
		c.relisted = true
		notify.Wake(c.wake)
		return
	}
	for _, e := range changed.Entries {
		key := e.Key
		if e.ID == catalog.MachineID(node) { // the cluster notes its drain in the node's record
			key = catalog.NodeKey(node)
		} else if key == "" {
			key = catalog.ServicePrefix + e.ID
		}
		if records[key] == nil && e.Record != nil && strings.HasSuffix(key, "@"+node) {
			key = catalog.NodeKey(node) // any update shows which keys there are
		}
		if records[key] != nil {
			c.changes[key] = e.Revision
			notify.Wake(c.wake)
		}
	}
}

// passDoubts tells r what observe has noted, and returns whether something has to be repaired.
func (c *copier) passDoubts(r *replica) (repair bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.relisted {
		r.doubtAll()
	}
	for key, revision := range c.changes {
		repair = r.doubt(key, revision) || repair
	}
	if c.retry {
		clear(r.refused)
		c.version = 0
	}
	c.relisted, c.retry = false, false
	clear(c.changes)
	return repair
}

// report publishes the result of an attempt to copy a snapshot. r is nil when the epoch is over.
func (c *copier) report(snapshot catalog.Snapshot, r *replica, err error) {
	if err != nil { // a service may have failed during the attempt
		snapshot = c.config.Published()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.attempted.Broadcast()
	c.err = err
	if r == nil {
		c.version, c.healthy, c.behindSince = 0, nil, time.Time{}
		return
	}
	c.healthy = r.healthyKeys()
	c.noteBehind(snapshot.Records)
	c.failures += r.failures
	r.failures = 0
	if err == nil {
		c.version, c.revision, c.refused = snapshot.Version, r.revision, r.refusals()
		c.meta.set(catalog.MetaRefused, c.refused.summary())
		if !c.hasCopied() {
			close(c.copied)
		}
	}
}

// noteBehind updates behindSince. The caller holds c.mu.
func (c *copier) noteBehind(records map[string]*catalog.Record) {
	if !slices.ContainsFunc(c.healthy, func(key string) bool { return isDown(records[key]) }) {
		c.behindSince = time.Time{}
	} else if c.behindSince.IsZero() {
		c.behindSince = time.Now()
	}
}

func (c *copier) hasCopied() bool { return notify.Closed(c.copied) }

// isFatal tells whether an error ends the agent. One that has worked waits for a fault to be repaired.
func (c *copier) isFatal(err error) bool {
	return errors.Is(err, errNameTaken) || isPermanent(err) && !c.hasCopied()
}

// checkWithdrawals is the health check of the machine lease. If the cluster takes heartbeats but not
// the news that a service has failed, the lease has to expire, which removes all services. An outage
// that fails both does not count, so that the lease is renewed as soon as it is over.
func (c *copier) checkWithdrawals(renewalFailed bool) error {
	records := c.config.Published().Records // may be newer than those of an attempt that hangs
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.noteBehind(records); renewalFailed {
		c.behindSince = time.Time{}
	}
	if c.behindSince.IsZero() || time.Since(c.behindSince) < c.config.TTL {
		return nil
	}
	err := errors.New("the cluster lists a service as healthy that has failed or is gone")
	c.log.warn("the agent does not renew its lease until it can copy its services", "", err)
	return err
}

// flush waits until the current snapshot is copied, and returns a revision that includes it. It
// fails at once while copying fails.
func (c *copier) flush(ctx context.Context) (uint64, Refusals, error) {
	wanted := c.config.Published().Version
	for {
		c.mu.Lock()
		version, revision, refused, err, next := c.version, c.revision, c.refused, c.err, c.attempted.Next()
		retry := c.retry
		c.mu.Unlock()
		switch {
		case version >= wanted && !retry:
			return revision, refused, nil
		case err != nil:
			return 0, nil, err
		case !await(ctx, next):
			return 0, nil, context.Cause(ctx)
		}
	}
}

func (c *copier) stats() (inSync bool, failures uint64) {
	wanted := c.config.Published().Version
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.version >= wanted && c.err == nil && len(c.refused) == 0, c.failures
}
