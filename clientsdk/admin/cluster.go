package admin

import (
	"context"
	"io"
	"net/http"
	"net/url"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// Cluster returns the state of the cluster, as the responding node sees it.
func (c *Client) Cluster(ctx context.Context) (*wire.Cluster, error) {
	return call.Get[wire.Cluster](ctx, c.caller, wire.PathCluster, nil, call.Options{})
}

// RemoveNode removes a node from the cluster.
func (c *Client) RemoveNode(ctx context.Context, id string) error {
	if id == "" {
		return call.ErrNoID
	}

	path := wire.PathCluster + "/nodes/" + url.PathEscape(id)
	return c.send(ctx, transport.Call{Method: http.MethodDelete, Path: path, Repeat: true})
}

const pathTransfer = wire.PathCluster + "/transfer"

// Transfer makes another voter the leader.
func (c *Client) Transfer(ctx context.Context) error {
	return c.send(ctx, transport.Call{Method: http.MethodPost, Path: pathTransfer})
}

// TransferTo makes the node with that id the leader. It fails if that node is no voter or does
// not respond.
func (c *Client) TransferTo(ctx context.Context, node string) error {
	if node == "" {
		return call.ErrNoID
	}
	return c.send(ctx, transport.Call{Method: http.MethodPost, Path: pathTransfer, Query: url.Values{"to": {node}}})
}

// Backup downloads a backup of the cluster, for rollcall restore. The caller reads and closes it.
// Only ctx limits how long that may take, but reading fails if the download is cut off or silent
// for 45 s.
func (c *Client) Backup(ctx context.Context) (io.ReadCloser, error) {
	backup, _, err := c.caller.Bulk(ctx, http.MethodGet, wire.PathSnapshot, nil, nil)
	return backup, err
}
