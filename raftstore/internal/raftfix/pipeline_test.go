package raftfix

import (
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

// unbufferedPipeline accepts a request only when its response is read.
type unbufferedPipeline chan raft.AppendFuture

func (p unbufferedPipeline) Consumer() <-chan raft.AppendFuture { return p }
func (p unbufferedPipeline) Close() error                       { return nil }

func (p unbufferedPipeline) AppendEntries(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p <- nil
	return nil, nil
}

func TestRequestsDoNotBlockWhenRaftStopsReading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // which fails if a goroutine blocks forever
		p := DrainPipeline(make(unbufferedPipeline), func(raft.AppendFuture) {})
		for range 20 {
			_, err := p.AppendEntries(nil, nil)
			must(t, err)
		}
		if synctest.Wait(); len(p.Consumer()) != 20 {
			t.Errorf("%d responses are kept", len(p.Consumer()))
		}
		must(t, p.Close())
	})
}
