// Package query reads across the topics of the registry: it lists leases now and at an earlier
// revision, searches live and ended ids, and counts services. It has no state of its own.
//
// Work that grows with the state is done in bounded steps, between which the replica may apply entries.
package query

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/presence"
)

// Reader runs the queries of one replica. Its methods may run concurrently.
type Reader struct {
	core     *core.State
	leases   *lease.Reader
	history  *history.Reader
	presence *presence.Reader
	expiry   *expiry.Tracker
}

// NewReader returns a reader of the topics of one replica.
func NewReader(shared *core.State, leases *lease.Reader, past *history.Reader, owners *presence.Reader, tracker *expiry.Tracker) *Reader {
	return &Reader{core: shared, leases: leases, history: past, presence: owners, expiry: tracker}
}
