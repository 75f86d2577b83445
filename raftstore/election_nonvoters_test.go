package raftstore

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestLeaderIsElectedAfterADemotionThatReachedNoOtherVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2", "n3", "n4")
		time.Sleep(time.Second)
		n1 := c.nodes["n1"]
		n1.transport.Disconnect("n2")
		n1.transport.Disconnect("n3")
		if n1.DemoteVoter(c.nodes["n4"].id) == nil {
			t.Fatal("the demotion was committed")
		}
		c.stop("n1")
		c.leader()
	})
}

// Raft reads the server's address without its lock to log an error of a pipeline.
func TestPipelineDropsAHeldRequestWithoutAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2", "n3")
		peer, deposed := c.leader(), c.follower()
		p, err := deposed.raftTransport().AppendEntriesPipeline("spare", peer.transport.LocalAddr())
		must(t, err)
		defer p.Close()
		held := &raft.AppendEntriesRequest{Entries: []*raft.Log{{Index: 100, Type: raft.LogNoop}}}
		if future, err := p.AppendEntries(held, nil); future != nil || err != nil {
			t.Errorf("got %v, %v", future, err)
		}
	})
}
