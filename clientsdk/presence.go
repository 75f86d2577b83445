package clientsdk

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"net/url"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

var errNoOwner = call.InvalidField("owner", "no owner is named")

func ownerPath(owner string) string { return wire.PathOwners + "/" + url.PathEscape(owner) }

// Owner returns an owner's presence and devices. An unknown owner is offline.
func (c *Client) Owner(ctx context.Context, owner string, how ...ReadOption) (*wire.Owner, error) {
	if owner == "" {
		return nil, errNoOwner
	}
	return readJSON[wire.Owner](ctx, c, ownerPath(owner), url.Values{}, how)
}

// Lookup reads up to 1,000 owners and live leases at one revision.
func (c *Client) Lookup(ctx context.Context, names wire.Lookup, how ...ReadOption) (*wire.Found, error) {
	k := transport.Call{Method: http.MethodPost, Path: wire.PathLookup, Query: url.Values{}, Repeat: true, Priority: transport.ForRead}
	return callJSON[wire.Found](ctx, c, k, names, how...)
}

// Follow delivers the presence of 1 to 1,000 owners, and again whenever one comes online or goes
// offline. It resumes and ends like [Client.Watch].
func (c *Client) Follow(ctx context.Context, owners ...string) iter.Seq2[wire.Presence, error] {
	return c.follow(ctx, wire.ViewOwners, owners)
}

// FollowStatus is [Client.Follow] with Presence.Status and its changes.
func (c *Client) FollowStatus(ctx context.Context, owners ...string) iter.Seq2[wire.Presence, error] {
	return c.follow(ctx, wire.ViewStatus, owners)
}

func (c *Client) follow(ctx context.Context, view string, owners []string) iter.Seq2[wire.Presence, error] {
	return stream(ctx, c, func(ctx context.Context, yield func(wire.Presence) bool) error {
		if len(owners) == 0 {
			return errNoOwner
		}

		// After a gap in the events comes a new snapshot, of which only the differences are delivered.
		known := map[string]wire.Presence{}
		return watchView(ctx, c, WatchQuery{Owners: owners}, view, func(event wire.OwnersEvent) bool {
			for _, p := range event.Owners {
				if view == wire.ViewOwners {
					p.Status = "" // it would go stale, and make a new snapshot look like a change
				}
				if known[p.Owner] != p && !yield(p) {
					return false
				}
				known[p.Owner] = p
			}
			return true
		})
	})
}

// WatchCount follows the numbers of leases and owners in a service, or in the namespace for "".
func (c *Client) WatchCount(ctx context.Context, service string) iter.Seq2[wire.CountEvent, error] {
	return stream(ctx, c, func(ctx context.Context, yield func(wire.CountEvent) bool) error {
		last := wire.CountEvent{Leases: -1}
		return watchView(ctx, c, WatchQuery{Service: service}, wire.ViewCount, func(count wire.CountEvent) bool {
			same := count.Leases == last.Leases && count.Owners == last.Owners
			last = count
			return same || yield(count)
		})
	})
}

// watchView delivers the events of a view other than that of leases, decoded as a T.
func watchView[T any](ctx context.Context, c *Client, q WatchQuery, view string, yield func(T) bool) (failure error) {
	w := newWatcher(c, q)
	w.query.Set(paramView, view)
	err := w.followNodes(ctx, func(change Change) bool {
		var event T
		switch {
		case change.Type == wire.EventSnapshot:
			failure = fmt.Errorf("the node sent leases instead of the view %q", view)
		case change.data == nil:
			return true // an event of a newer node
		default:
			failure = json.Unmarshal(change.data, &event)
		}
		return failure == nil && yield(event)
	})
	return cmp.Or(failure, err)
}

// ChooseStatus returns a patch for a device's [Lease.Update] that sets its owner's status, such as
// wire.StatusBusy, for all devices and later visits.
func ChooseStatus(status string) wire.Patch {
	// A new registration of the device does not repeat the choice, because the person may have chosen another elsewhere.
	return wire.Patch{Choice: &wire.StatusChoice{Status: status}}
}

// pendingChoice is a choice of a status that the cluster has not acknowledged. The zero value is none.
type pendingChoice struct {
	choice wire.StatusChoice
	at     bootclock.Instant
}

// newChoice dates a choice, and numbers it unless the caller has. The numbers follow the wall clock, so
// that they also rise across restarts of a program with a fixed id.
func (c *Client) newChoice(choice wire.StatusChoice) pendingChoice {
	if choice.Status == "" {
		return pendingChoice{}
	}
	now := c.clock.Now()
	for choice.Seq == 0 {
		last := c.choiceSeq.Load()
		if next := max(last+1, uint64(now.At.UnixMilli())); c.choiceSeq.CompareAndSwap(last, next) {
			choice.Seq = next
		}
	}
	return pendingChoice{choice, now}
}

// toWire returns the choice with its present age, or nil.
func (p pendingChoice) toWire(c bootclock.Clock) *wire.StatusChoice {
	if p.choice.Status == "" {
		return nil
	}
	p.choice.AgeMS += c.Since(p.at).Milliseconds()
	return &p.choice
}
