package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

const (
	// pollWait is how long a poll waits for a change, and so the pace of an idle agent. The contact
	// counts as lost if the response is more than pollSlack late.
	pollWait  = 3 * time.Second
	pollSlack = 2 * time.Second
	// pollEvery is the least time from one poll to the next, so that the load of many agents does
	// not grow with the rate of changes.
	pollEvery = 200 * time.Millisecond
	// maxStale is how long a node may have been without a leader before the agent leaves it.
	maxStale = 3 * time.Second

	maxChangeBytes  = 16 << 20 // of changes that wait for the end of a transaction; beyond it, the catalog is listed
	maxListingBytes = 4 * catalog.MaxTotalBytes
)

var (
	followPauses = backoff.Exponential{First: 100 * time.Millisecond, Max: 2 * time.Second}

	errNoContact = errors.New("the agent has no contact with a node that has a leader")
	errTooMuch   = errors.New("the catalog is too large")
)

// follower follows the catalog with long polls. A caller that cannot wait for the poll has the same
// changes fetched beside it, because cancelling the poll would cost its connection.
type follower struct {
	client  *clientsdk.Client
	log     *logger
	cuts    *cuts
	observe func(c wire.Catalog, replace bool)
	listed  chan struct{} // closed after the first catalog
	wake    chan struct{} // there is a next round

	applying sync.Mutex // is held while apply runs, and taken before mu
	apply    func(c wire.Catalog, replace bool)

	mu      sync.Mutex // guards the fields below
	at      position
	heard   time.Time // when the last response was applied
	current time.Time // when its data were known to be current
	leader  bool      // its node had a leader, and no poll has failed since
	failure error     // of the last poll or listing
	next    *round    // has not begun; nil if nobody waits
}

// position says what apply has had.
type position struct {
	listing  int // counts the listings, whose revisions may be those of different clusters
	revision uint64
}

// demand says how fresh the catalog has to be.
type demand struct {
	leader, linearizable bool
	revision             uint64
}

// round is a fetch that the callers share who came before it began.
type round struct {
	demand
	done chan struct{}
	err  error
}

// fetched is a whole number of transactions, or a whole listing.
type fetched struct {
	wire.Catalog
	header   http.Header // of the last page
	received time.Time
	pages    int
}

func newFollower(client *clientsdk.Client, log *logger, cuts *cuts, observe func(wire.Catalog, bool)) *follower {
	return &follower{client: client, log: log, cuts: cuts, observe: observe, listed: make(chan struct{}), wake: make(chan struct{}, 1)}
}

func (f *follower) run(ctx context.Context, apply func(wire.Catalog, bool)) {
	f.apply = apply
	var rounds sync.WaitGroup
	defer rounds.Wait()
	defer f.loseContact()
	rounds.Go(func() { f.serveRounds(ctx) })
	for list, failures, warned := true, 0, false; backoff.Sleep(ctx, backoff.HalfJitter(followPauses.Delay(failures))); {
		var err error
		if list {
			err = f.list(ctx)
		} else {
			err = f.poll(ctx)
		}
		f.mu.Lock()
		f.failure = err
		f.mu.Unlock()
		switch {
		case err == nil:
			if warned {
				f.log.Info("the agent follows the catalog again")
			}
			list, failures, warned = false, 0, false
		case !list && (errors.Is(err, wire.CodeCompacted) || errors.Is(err, errTooMuch)):
			list, failures = true, 1
		case ctx.Err() == nil:
			f.loseContact()
			if failures++; notify.Closed(f.listed) && failures > 1 || errors.Is(err, errTooMuch) {
				warned = f.log.warn("the agent cannot follow the catalog and serves its last view", "", err) || warned
			}
		}
	}
}

// list replaces the catalog.
func (f *follower) list(ctx context.Context) error {
	query := url.Values{}
	if notify.Closed(f.listed) { // a node that lags would take the agent back in time
		query.Set("consistency", "linearizable")
	}
	all, err := f.fetch(ctx, query, maxListingBytes)
	if err != nil {
		return err
	}
	if all.pages > 1 { // they are of different ages
		since, err := f.fetch(ctx, url.Values{"after": {number(all.Revision)}, "wait_ms": {"0"}, "min_revision": {number(all.newest())}}, maxChangeBytes)
		if err != nil {
			return err
		}
		since.Entries = merge(all.Entries, since.Entries)
		all = since
	}
	f.applying.Lock()
	defer f.applying.Unlock()
	f.deliver(all, true)
	if !notify.Closed(f.listed) {
		close(f.listed)
	}
	return nil
}

// merge returns a listing with changes applied to it.
func merge(listing, changes []wire.CatalogEntry) []wire.CatalogEntry {
	type name struct{ key, id string }
	byName := make(map[name]wire.CatalogEntry, len(listing))
	for _, entries := range [][]wire.CatalogEntry{listing, changes} {
		for _, e := range entries {
			n := name{key: e.Key}
			if e.Key == "" {
				n.id = e.ID
			}
			if byName[n] = e; e.Record == nil && e.Lease == nil {
				delete(byName, n)
			}
		}
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b wire.CatalogEntry) int { return cmp.Compare(a.Revision, b.Revision) })
}

// poll waits for changes and applies them. Without contact it does not wait, so that Contact learns
// of the recovery at once.
func (f *follower) poll(ctx context.Context) error {
	next := time.Now().Add(backoff.HalfJitter(pollEvery))
	pull := func(wait time.Duration) error {
		return f.pull(ctx, url.Values{"wait_ms": {number(wait.Milliseconds())}, "max_stale_ms": {number(maxStale.Milliseconds())}})
	}
	wait := pollWait
	if leader, _, _ := f.contact(); !leader {
		wait = 0
	}
	err := pull(wait)
	if code := transport.CodeOf(err); wait > 0 && (code == wire.CodeOverloaded || code == wire.CodeQuotaExceeded) {
		f.log.warn("the cluster refuses the agent's watch, so the agent sees changes late", "", err)
		err = pull(0) // needs none
	}
	if err != nil {
		return err
	}
	if leader, _, _ := f.contact(); !leader {
		return errNoContact
	}
	return backoff.Wait(ctx, time.Until(next))
}

// pull applies the changes since the current position.
func (f *follower) pull(ctx context.Context, query url.Values) error {
	from := f.position()
	query.Set("after", number(from.revision))
	changes, err := f.fetch(ctx, query, maxChangeBytes)
	if err != nil {
		return err
	}
	f.applying.Lock()
	defer f.applying.Unlock()
	now := f.position()
	if now.listing != from.listing {
		return errors.New("the catalog was replaced during the request")
	}
	changes.Entries = slices.DeleteFunc(changes.Entries, func(e wire.CatalogEntry) bool { return e.Revision <= now.revision })
	changes.Revision = max(changes.Revision, now.revision)
	f.deliver(changes, false)
	return nil
}

// deliver passes c to apply. The caller holds f.applying.
func (f *follower) deliver(c fetched, replace bool) {
	if leader, age, known := f.contact(); known && !leader {
		f.cuts.note(age)
	}
	at := f.position()
	if replace || c.Revision > at.revision {
		f.apply(c.Catalog, replace)
		f.observe(c.Catalog, replace)
	}
	if at.revision = c.Revision; replace {
		at.listing++
	}
	staleness, _ := strconv.ParseInt(c.header.Get(wire.HeaderStaleness), 10, 32) // too large a value becomes the largest
	f.mu.Lock()
	defer f.mu.Unlock()
	f.at, f.heard, f.leader = at, time.Now(), c.header.Get(wire.HeaderLeader) != ""
	if current := c.received.Add(-time.Duration(staleness) * time.Millisecond); current.After(f.current) {
		f.current = current
	}
}

// fetch returns the entries of all pages, if these have at most limit bytes.
func (f *follower) fetch(ctx context.Context, query url.Values, limit int) (all fetched, _ error) {
	for {
		var page wire.Catalog
		body, header, err := f.client.Do(ctx, http.MethodGet, wire.PathCatalog, query, nil, &page)
		if err != nil {
			return all, err
		}
		if limit -= len(body); limit < 0 {
			return all, errTooMuch
		}
		page.Entries = append(all.Entries, page.Entries...)
		all = fetched{page, header, time.Now(), all.pages + 1}
		switch {
		case page.NextCursor != "":
			query = url.Values{"cursor": {page.NextCursor}}
		case page.More:
			query.Set("after", number(page.Revision))
			query.Set("wait_ms", "0")
		default:
			return all, nil
		}
	}
}

// newest returns the highest revision that c shows.
func (c fetched) newest() uint64 {
	revision := c.Revision
	for _, e := range c.Entries {
		revision = max(revision, e.Revision)
	}
	return revision
}

func number[T int64 | uint64](n T) string { return fmt.Sprint(n) }

func (f *follower) position() position {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.at
}

func (f *follower) loseContact() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.leader = false
}

func (f *follower) contact() (leader bool, staleness time.Duration, known bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.at.listing == 0:
		return false, 0, false
	case f.leader && time.Since(f.heard) < pollWait+pollSlack: // the open poll would have brought a change
		return true, f.heard.Sub(f.current), true
	}
	return false, time.Since(f.current), true
}

func (f *follower) fault() error {
	if leader, _, _ := f.contact(); leader {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return cmp.Or(f.failure, errNoContact)
}

// reach returns when apply has had a revision.
func (f *follower) reach(ctx context.Context, revision uint64) error {
	if f.position().revision >= revision {
		return nil
	}
	return f.catchUp(ctx, demand{revision: revision})
}

// catchUp joins the next round. It gives up when the contact is lost.
func (f *follower) catchUp(ctx context.Context, d demand) error {
	if leader, _, _ := f.contact(); !leader {
		return errNoContact
	}
	f.mu.Lock()
	if f.next == nil {
		f.next = &round{done: make(chan struct{})}
	}
	r := f.next
	r.demand = demand{r.leader || d.leader, r.linearizable || d.linearizable, max(r.revision, d.revision)}
	f.mu.Unlock()
	notify.Wake(f.wake)
	for {
		select {
		case <-r.done:
			return r.err
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(pollSlack / 4):
			if leader, _, _ := f.contact(); !leader {
				return errNoContact
			}
		}
	}
}

func (f *follower) serveRounds(ctx context.Context) {
	for await(ctx, f.wake) {
		f.mu.Lock()
		r := f.next
		f.next = nil
		f.mu.Unlock()
		if r == nil {
			continue
		}
		query := url.Values{"wait_ms": {"0"}}
		if r.revision > 0 {
			query.Set("min_revision", number(r.revision))
		}
		if r.linearizable {
			query.Set("consistency", "linearizable")
		} else if r.leader {
			query.Set("consistency", "leader")
		}
		r.err = f.pull(ctx, query)
		close(r.done)
	}
}
