package backend

import (
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

// Renewer is the part of a Node that renews leases.
type Renewer interface {
	// Renew begins a renewal, and does not block. It calls done exactly once and within 2 s, from
	// any goroutine and possibly before it returns. done must neither block nor call the Node.
	Renew(r Renewal, done func(RenewalResult))
}

// Renewal is a request to renew one lease, or a batch of leases, in a namespace.
type Renewal struct {
	NS string

	// ID, Epoch and Seq are those of a single heartbeat.
	ID         string
	Epoch, Seq uint64

	// Batch, unless it is nil, has many heartbeats instead. The node may keep it after the result.
	Batch registry.Beats

	Wait Wait
	// Token comes back in the result, so that many renewals can share one callback.
	Token uint64
}

// Wait says whether the node may delay a renewal, so that more of them share an entry of the log.
// Only a renewal that holds up no other request should wait.
type Wait uint8

// The values of Wait.
const (
	NoWait         Wait = iota
	ReportedWait        // the client has asked for it, and learns how long it was
	UnreportedWait      // the client does not learn of it, so it is at most 100 ms
)

// RenewalResult is the outcome of a Renewal. If a single heartbeat was refused, this node has
// applied the command that is the reason.
type RenewalResult struct {
	Beats    []registry.BeatResult // one for each heartbeat, unless Err is set; read-only
	Revision uint64                // of the registry
	Waited   time.Duration         // the length of a ReportedWait
	Token    uint64
	Err      error
}

// Accepted reports whether a single heartbeat has renewed its lease, or repeats one that did.
func (r *RenewalResult) Accepted() bool {
	if r.Err != nil {
		return false
	}

	code := r.Beats[0].Code
	return code == core.OK || code == core.Duplicate
}

// RenewalWaiter lets one caller at a time block until a renewal has its result. Only its first renewal
// allocates. The zero value is ready.
type RenewalWaiter struct {
	results chan RenewalResult // capacity 1
	send    func(RenewalResult)
}

// RenewAndWait is Renew for a caller that waits for the result. It returns within 2 s.
func (w *RenewalWaiter) RenewAndWait(node Renewer, r Renewal) RenewalResult {
	if w.results == nil {
		results := make(chan RenewalResult, 1)
		w.results = results
		w.send = func(result RenewalResult) { results <- result }
	}

	node.Renew(r, w.send)
	return <-w.results
}
