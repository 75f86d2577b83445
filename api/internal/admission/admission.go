// Package admission paces the costly steps of arriving clients by the scheduling delay of the process.
//
// Go has no priorities, so Raft's goroutines would wait behind the work for every client of a crowd.
// At a gate that work waits outside the run queues. Renewals and the peer port pass no gate.
package admission

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// A Gate makes its callers wait while the process is short of CPU time.
type Gate interface{ Wait() }

// Gates has a gate for each step of an arrival. One at the first step would not do: the later steps
// follow when the clients choose, and that may be all at once.
type Gates struct {
	Accept    Gate // a new connection, up to its first request or the hello of TLS
	Handshake Gate // the keys and the signature of TLS
	Upgrade   Gate // the start of a session
	Auth      Gate // the token or ticket in a session's first frame
	Request   Gate // each of a session's first requests, except heartbeats
	Close     Gate // the end of a session that its client has closed
}

// A step gets a few milliseconds of work at most per CPU and round. The steps that a holder needs before
// it can renew rest less, so load slows them less than the requests, which are most of the work.
var (
	acceptPace    = pace{32, briefRest} // connections wait in the node: the kernel's backlog drops them
	handshakePace = pace{2, briefRest}
	upgradePace   = pace{2, briefRest}
	authPace      = pace{4, briefRest} // faster than upgrades, so that few sessions are without a token
	closePace     = pace{16, briefRest}
	requestPace   = pace{16, longRest}
)

const (
	briefRest = 50 * time.Millisecond
	longRest  = 100 * time.Millisecond
)

// gateMetrics are the metrics of one step.
type gateMetrics struct {
	waiting prometheus.Gauge
	waits   prometheus.Observer
}

// maxDrain bounds how long a gate waits for a commit, because the cluster may have no leader.
const maxDrain = time.Second

// New returns the gates of a node. awaitCommit returns when this node has applied an entry that was
// proposed after the call. New fails if reg has the metrics of gates already.
func New(reg prometheus.Registerer, awaitCommit func(context.Context) error) (*Gates, error) {
	waiting := prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "rollcall_admission_waiting",
		Help: "Arriving clients that wait for CPU time, by step: accept (at most 1 per port; the others are in the kernel's backlog), handshake, upgrade, auth or request; close counts those that leave.",
	}, []string{"step"})
	waits := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "rollcall_admission_wait_seconds", Buckets: []float64{.001, .01, .1, 1, 3, 10},
		Help: "How long arriving clients waited for CPU time, by step. Steps that did not wait are not counted.",
	}, []string{"step"})
	gate := func(step string, p pace) *roundGate {
		return newGate(p, awaitRound, gateMetrics{waiting.WithLabelValues(step), waits.WithLabelValues(step)})
	}
	// The work for a session is done on every node, so its steps also wait for the cluster.
	sessionGate := func(step string, p pace) Gate {
		g := gate(step, p)
		g.drain = func() {
			ctx, cancel := context.WithTimeout(context.Background(), maxDrain)
			defer cancel()
			_ = awaitCommit(ctx) // the gate admits in any case
		}
		return g
	}
	return &Gates{
		Accept:    gate("accept", acceptPace),
		Handshake: gate("handshake", handshakePace),
		Upgrade:   sessionGate("upgrade", upgradePace),
		Auth:      sessionGate("auth", authPace),
		Request:   sessionGate("request", requestPace),
		Close:     gate("close", closePace),
	}, errors.Join(reg.Register(waiting), reg.Register(waits))
}
