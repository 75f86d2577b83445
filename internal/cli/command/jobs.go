package command

import (
	"context"
	"net/url"

	"github.com/rollcall/rollcall/api/wire"
)

// JobOf returns the job of a pinged lease. It returns the zero value for nil and for other leases, and if
// the job cannot be read.
func (r *Client) JobOf(ctx context.Context, l *wire.Lease) wire.Job {
	if l == nil || !l.Pinged && (l.Certificate == nil || !l.Certificate.Pinged) {
		return wire.Job{}
	}
	job, _, err := RequestJSON[wire.Job](ctx, r, Request{Path: wire.PathJobs + "/" + url.PathEscape(l.ID)})
	if err != nil {
		return wire.Job{}
	}
	return *job
}
