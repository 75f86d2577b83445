package replication

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// fakeFollower is a transport to a follower whose pipeline responds when the test says so.
type fakeFollower struct {
	raft.Transport
	responses chan raft.AppendFuture
}

type fakePipeline struct {
	raft.AppendPipeline
	responses chan raft.AppendFuture
}

func (p fakePipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

func (fakePipeline) Close() error { return nil }

func (f fakeFollower) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return fakePipeline{responses: f.responses}, nil
}

func (fakeFollower) AppendEntries(raft.ServerID, raft.ServerAddress, *raft.AppendEntriesRequest, *raft.AppendEntriesResponse) error {
	return nil
}

type fakeResponse struct {
	raft.AppendFuture
	sent    time.Time
	success bool
}

func (fakeResponse) Error() error { return nil }

func (r fakeResponse) Start() time.Time { return r.sent }

func (fakeResponse) Request() *raft.AppendEntriesRequest { return new(raft.AppendEntriesRequest) }

func (r fakeResponse) Response() *raft.AppendEntriesResponse {
	return &raft.AppendEntriesResponse{Success: r.success}
}

func (*syncedLog) Release(raft.ServerID) {}

func (votersOnly) NoteResponse(raft.ServerID, *raft.AppendEntriesRequest, *raft.AppendEntriesResponse, time.Time) {
}

func TestHeartbeatsWaitOnlyWhileThePipelineResponds(t *testing.T) {
	type leader struct {
		raft.Transport
		pipeline raft.AppendPipeline
		respond  func(roundTrip time.Duration, success bool)
	}
	const soon = 50 * time.Millisecond

	cases := []struct {
		name string
		then func(l leader) // runs while the heartbeat waits
		want time.Duration
	}{
		{"the pipeline falls silent", func(leader) {}, maxSilence},
		{"the pipeline responds five more times", func(l leader) {
			for range 5 {
				time.Sleep(idleRepeat)
				l.respond(0, true)
			}
		}, 5*idleRepeat + maxSilence},
		{"a response was long on its way", func(l leader) {
			time.Sleep(idleRepeat)
			l.respond(idleRepeat, true)
		}, maxSilence},
		{"the follower refuses a request", func(l leader) {
			time.Sleep(idleRepeat)
			l.respond(0, false)
		}, maxSilence},
		{"the pipeline closes", func(l leader) {
			time.Sleep(soon)
			l.pipeline.Close()
		}, soon},
	}
	for _, c := range cases {
		synctest.Test(t, func(t *testing.T) {
			follower := fakeFollower{responses: make(chan raft.AppendFuture)}
			l := leader{Transport: NewTransport(follower, Config{
				Log: new(syncedLog), Elector: votersOnly{}, Progress: new(Progress), HoldHeartbeats: true, OnAccepted: func(raft.ServerID) {},
			})}
			l.pipeline, _ = l.AppendEntriesPipeline("a", "")
			defer l.pipeline.Close()
			l.respond = func(roundTrip time.Duration, success bool) {
				follower.responses <- fakeResponse{sent: time.Now().Add(-roundTrip), success: success}
				synctest.Wait()
			}
			l.respond(0, true)

			began := time.Now()
			waited := make(chan time.Duration, 1)
			go func() {
				_ = l.AppendEntries("a", "", new(raft.AppendEntriesRequest), new(raft.AppendEntriesResponse))
				waited <- time.Since(began)
			}()
			c.then(l)

			if got := <-waited; got != c.want {
				t.Errorf("%s: got a heartbeat after %v, want %v", c.name, got, c.want)
			}
		})
	}
}
