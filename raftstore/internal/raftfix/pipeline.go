package raftfix

import (
	"context"

	"github.com/hashicorp/raft"
)

// unreadResponses is how many responses a pipeline keeps for Raft. After its last read, Raft
// sends only a few more requests.
const unreadResponses = 256

// drainedPipeline keeps reading the responses of a pipeline. Raft stops reading them after a
// refusal, but closes the pipeline only when the current request has been sent. With unread
// responses that request could block forever, and with it the follower's replication and the
// shutdown of Raft.
type drainedPipeline struct {
	raft.AppendPipeline
	responses chan raft.AppendFuture
	stop      context.CancelFunc
	stopped   chan struct{}
}

// DrainPipeline returns a pipeline whose responses are read even if Raft does not read them. It starts
// a goroutine that ends with Close, and calls observe before Raft gets a response.
func DrainPipeline(inner raft.AppendPipeline, observe func(raft.AppendFuture)) raft.AppendPipeline {
	ctx, stop := context.WithCancel(context.Background())
	p := &drainedPipeline{AppendPipeline: inner, responses: make(chan raft.AppendFuture, unreadResponses), stop: stop, stopped: make(chan struct{})}
	go p.drain(ctx, inner.Consumer(), observe)
	return p
}

func (p *drainedPipeline) drain(ctx context.Context, from <-chan raft.AppendFuture, observe func(raft.AppendFuture)) {
	defer close(p.stopped)
	for {
		select {
		case response := <-from:
			observe(response)
			select {
			case p.responses <- response:
			case <-ctx.Done():
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// Consumer returns the responses, in the order of their requests.
func (p *drainedPipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

// Close closes the pipeline, and waits for its goroutine.
func (p *drainedPipeline) Close() error {
	p.stop()
	<-p.stopped
	return p.AppendPipeline.Close()
}
