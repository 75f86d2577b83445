package raftstore

import (
	"testing"
	"testing/synctest"
	"time"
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
