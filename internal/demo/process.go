package demo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/rollcall/rollcall/clientsdk"
)

var errNodeKilled = errors.New("the node is killed")

// process stands for one run of a program: an SDK client with connections of its own.
// Goroutines cannot be stopped from outside, so a frozen process is one whose requests and
// answers wait. Like a stopped program it is silent, and remembers its lease.
type process struct {
	sdk       *clientsdk.Client
	nodes     *cluster
	transport http.Transport
	thawed    atomic.Pointer[chan struct{}] // set while frozen; thaw closes it

	ctx    context.Context // ends with kill
	cancel context.CancelFunc
	tasks  sync.WaitGroup
}

// newProcess returns a process whose list of endpoints begins at the node with index first.
// ticket may be nil.
func newProcess(nodes *cluster, first int, ticket func(context.Context) (string, error)) (*process, error) {
	p := &process{nodes: nodes}
	var endpoints []string
	for i := range nodeCount {
		endpoints = append(endpoints, "http://"+nodes.members[(first+i)%nodeCount].id)
	}

	quiet := slog.New(slog.DiscardHandler) // the faults are the point of the demo
	var err error
	if p.sdk, err = clientsdk.New(clientsdk.Config{Endpoints: endpoints, Transport: p, Ticket: ticket, Logger: quiet}); err != nil {
		return nil, fmt.Errorf("make a client: %w", err)
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p, nil
}

// RoundTrip sends a request to the current address of the node whose id is the URL's host.
func (p *process) RoundTrip(r *http.Request) (*http.Response, error) {
	err := p.waitWhileFrozen(r.Context())
	run := p.nodes.find(r.URL.Hostname()).running()
	if err == nil && run == nil {
		err = &net.OpError{Op: "dial", Net: "tcp", Err: errNodeKilled}
	}
	if err != nil {
		if r.Body != nil {
			r.Body.Close()
		}
		return nil, err
	}
	r = r.Clone(r.Context())
	r.Host, r.URL.Host = "", run.node.HTTPAddr()
	answer, err := p.transport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if err := p.waitWhileFrozen(r.Context()); err != nil {
		answer.Body.Close()
		return nil, err
	}
	return answer, nil
}

// waitWhileFrozen returns an error if the request ends or the process is killed, which
// keeps the SDK from tidying up after a kill.
func (p *process) waitWhileFrozen(request context.Context) error {
	if thawed := p.thawed.Load(); thawed != nil {
		select {
		case <-*thawed:
		case <-request.Done():
			return request.Err()
		case <-p.ctx.Done():
		}
	}
	return p.ctx.Err()
}

func (p *process) freeze() { p.thawed.CompareAndSwap(nil, new(make(chan struct{}))) }

func (p *process) thaw() {
	if thawed := p.thawed.Swap(nil); thawed != nil {
		close(*thawed)
	}
}

// ackMail acknowledges the mail of a lease until the lease or the process ends.
func (p *process) ackMail(lease *clientsdk.Lease) {
	p.tasks.Go(func() {
		// The error only says which of the two has ended.
		_ = p.sdk.Inbox(p.ctx, lease, clientsdk.InboxConfig{}, func(context.Context, clientsdk.Received) error { return nil })
	})
}

// kill closes the connections and gives nothing back.
func (p *process) kill() {
	p.cancel()
	p.sdk.Close()
	p.tasks.Wait()
	p.transport.CloseIdleConnections()
}
