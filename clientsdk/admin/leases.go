package admin

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// Services returns the number of live leases of each service.
func (c *Client) Services(ctx context.Context, how ...clientsdk.ReadOption) ([]wire.Service, error) {
	items := func(p *wire.ServicesPage) ([]wire.Service, string) { return p.Services, p.NextCursor }
	return call.Collect(call.Pages(ctx, c.caller, wire.PathServices, pageOf(wire.MaxLimit), call.Apply(how), items))
}

// Locks returns the locks that have holders, waiters or blocked slots, by name.
func (c *Client) Locks(ctx context.Context, how ...clientsdk.ReadOption) ([]wire.LockSummary, error) {
	items := func(p *wire.LocksPage) ([]wire.LockSummary, string) { return p.Locks, p.NextCursor }
	return call.Collect(call.Pages(ctx, c.caller, wire.PathLocks, pageOf(wire.MaxLimit), call.Apply(how), items))
}

// pageOf returns the query for a first page of at most limit items.
func pageOf(limit int) url.Values { return url.Values{"limit": {strconv.Itoa(limit)}} }

// History returns the events of an id over all its epochs, the newest first. It returns at
// most limit events; 0 means 100.
func (c *Client) History(ctx context.Context, id string, limit int, how ...clientsdk.ReadOption) ([]wire.Event, error) {
	if limit <= 0 {
		limit = wire.DefaultLimit
	}

	var events []wire.Event
	query := url.Values{}
	for {
		query.Set("limit", strconv.Itoa(min(limit-len(events), wire.MaxLimit)))
		page, err := call.Get[wire.HistoryPage](ctx, c.caller, call.LeasePath(id)+"/history", query, call.Apply(how))
		if err != nil {
			return nil, err
		}

		events = append(events, page.Events...)
		if page.NextCursor == "" || len(events) >= limit {
			return events, nil
		}
		query.Set("cursor", page.NextCursor)
	}
}

// Patch changes the fields that the patch sets in the lease with patch.Epoch, and returns the
// lease. A program changes its own lease with [clientsdk.Lease.Update].
func (c *Client) Patch(ctx context.Context, id string, patch wire.Patch) (*wire.Lease, error) {
	return c.caller.Patch(ctx, id, patch)
}

// Drain marks the lease with this epoch as draining, so that it gets no new requests.
func (c *Client) Drain(ctx context.Context, id string, epoch uint64) (*wire.Lease, error) {
	return c.Patch(ctx, id, wire.Patch{Epoch: epoch, State: new("draining")})
}

// Evict ends the lease of an id, whatever its epoch, and returns its end record. A request whose
// result is unknown is not sent again, because it could end a newer epoch.
func (c *Client) Evict(ctx context.Context, id string) (*wire.Certificate, error) {
	k := transport.Call{Method: http.MethodDelete, Path: call.LeasePath(id), Query: url.Values{"evict": {"true"}}}
	return call.JSON[wire.Certificate](ctx, c.caller, k, nil, call.Options{})
}

// ReleaseHeld ends the hold on the overdue leases of a service, or of the namespace if service
// is "", so that they expire like others. For a while, no leases are held there again.
func (c *Client) ReleaseHeld(ctx context.Context, service string) (*wire.Released, error) {
	k := transport.Call{Method: http.MethodPost, Path: wire.PathRelease, Repeat: true}
	if service != "" {
		k.Query = url.Values{"service": {service}}
	}
	return call.JSON[wire.Released](ctx, c.caller, k, nil, call.Options{})
}
