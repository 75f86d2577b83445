package clientsdk

import (
	"cmp"
	"context"
	"iter"
	"net/url"
	"strconv"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/transport"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/lockname"
)

// LockState returns who holds a lock, and the first 100 who wait for it.
func (c *Client) LockState(ctx context.Context, name string, how ...ReadOption) (*wire.Lock, error) {
	return c.readLock(ctx, name, url.Values{}, how)
}

func (c *Client) readLock(ctx context.Context, name string, query url.Values, how []ReadOption) (*wire.Lock, error) {
	if err := checkLockName(name); err != nil {
		return nil, err
	}
	return readJSON[wire.Lock](ctx, c, wire.PathLocks+"/"+url.PathEscape(lockname.Key(name)), query, how)
}

// WatchLock delivers the state of a lock, and then the newest state after each change. It skips
// states that come and go while the caller is busy, and never goes back to an older one. It keeps
// trying while the cluster is unreachable or has no quorum, so a holder that it has delivered may
// have stopped. The last value has the error that ended the watch:
// the cause of ctx's end, or a refusal that no retry can change.
func (c *Client) WatchLock(ctx context.Context, name string) iter.Seq2[*wire.Lock, error] {
	return func(yield func(*wire.Lock, error) bool) {
		if err := c.checkUsable(); err != nil {
			yield(nil, err)
			return
		}
		ctx, cancel := c.untilClosed(ctx)
		defer cancel(context.Canceled)
		var from Origin
		query := url.Values{}
		for failures := 0; ; {
			lock, err := c.readLock(ctx, name, query, []ReadOption{AtLeast(from.Revision), From(&from)})
			if err != nil {
				if ctx.Err() != nil || transport.IsDefinite(err) && !(query.Has(transport.ParamWait) && c.transport.AwaitsToken(err)) {
					yield(nil, cmp.Or(context.Cause(ctx), err))
					return
				}
				if failures++; failures == 1 {
					c.log.Warn("the watch of a lock has no connection; retrying", "lock", name, "error", err)
				}
				backoff.Sleep(ctx, c.transport.Retry.PauseBefore(failures))
				continue
			}
			version := strconv.FormatUint(lock.Version, 10)
			if version != query.Get("version") && !yield(lock, nil) {
				return
			}
			failures = 0
			query.Set("version", version)
			query.Set(transport.ParamWait, strconv.FormatInt(wire.DefaultWait.Milliseconds(), 10))
		}
	}
}

// Locks returns the locks that have holders, waiters or blocked slots, by name.
func (c *Client) Locks(ctx context.Context, how ...ReadOption) ([]wire.LockSummary, error) {
	return collect(readPages(ctx, c, wire.PathLocks, Query{}, how, func(p *wire.LocksPage) ([]wire.LockSummary, string) {
		return p.Locks, p.NextCursor
	}))
}
