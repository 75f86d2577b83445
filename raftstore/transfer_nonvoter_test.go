package raftstore

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// withSpare runs a test in a cluster of three voters, of which n1 leads, and the non-voter n4.
func withSpare(t *testing.T, test func(c *cluster, n1, n4 *member)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "n1", "n2", "n3", "n4")
		n1, n4 := c.nodes["n1"], c.nodes["n4"]
		must(t, n1.DemoteVoter(n4.id))
		time.Sleep(time.Second)
		test(c, n1, n4)
	})
}

// campaignUnchecked starts an election, as an earlier release does when it is asked to take over.
func (m *member) campaignUnchecked(t *testing.T) {
	m.gate.StartElection(t.Context(), headerOf(m.id), func() bool { return true })
}

func (c *cluster) expectVotingLeader() {
	c.t.Helper()
	time.Sleep(10 * time.Second)
	l := c.leader()
	if _, err := l.findVoter(l.id); err != nil {
		c.t.Errorf("%s leads: %v", l.id, err)
	}
}

func TestTransferRefusesANonvoter(t *testing.T) {
	withSpare(t, func(c *cluster, n1, n4 *member) {
		term := n1.Term()
		if err := n1.Transfer(n4.id); !errors.Is(err, errNoVote) || n1.Term() != term {
			c.t.Fatalf("got %v, and the term went from %d to %d", err, term, n1.Term())
		}

		must(c.t, n1.AddVoter(n4.id, "n4"))
		must(c.t, n1.Transfer(n4.id)) // the refusal has not used up the attempt of this term
	})
}

func TestNonvoterRefusesToTakeOver(t *testing.T) {
	withSpare(t, func(c *cluster, n1, n4 *member) {
		term := n1.Term()
		if err := n1.askUnchecked(n4); err == nil || n4.Term() != term {
			c.t.Fatalf("got %v, and the term went from %d to %d", err, term, n4.Term())
		}
		propose(c.t, n1.Store, grant("a"))
	})
}

func TestVotersRefuseACandidateThatKnowsItHasNoVote(t *testing.T) {
	withSpare(t, func(c *cluster, _, n4 *member) {
		n4.campaignUnchecked(c.t)
		c.expectVotingLeader()
	})
}

func TestTransferBesideEachChangeOfTheSuccessor(t *testing.T) {
	for name, change := range map[string]func(leader *member, id string) error{
		"demotion":  (*member).DemoteVoter,
		"removal":   (*member).Remove,
		"readdress": func(leader *member, id string) error { return leader.AddVoter(id, "n4") },
	} {
		for _, lead := range []time.Duration{-time.Second, -time.Millisecond, 0, 500 * time.Microsecond, 1500 * time.Microsecond, time.Second} {
			t.Run(name+" after "+lead.String(), func(t *testing.T) {
				withSpare(t, func(c *cluster, n1, n4 *member) {
					must(c.t, n1.AddVoter(n4.id, "n4"))
					time.AfterFunc(time.Second+lead, func() { _ = change(n1, n4.id) }) // either may fail
					time.Sleep(time.Second)
					_ = n1.Transfer(n4.id)

					c.expectVotingLeader()
					propose(c.t, c.leader().Store, grant("a"))
				})
			})
		}
	}
}

// Package membership relies on both ways out.
func TestLeaderWithoutAVoteCanStepDown(t *testing.T) {
	for name, stepDown := range map[string]func(c *cluster, n4 *member) error{
		"by a transfer":       func(c *cluster, n4 *member) error { return n4.Transfer(c.nodes["n2"].id) },
		"by its own demotion": func(_ *cluster, n4 *member) error { return n4.DemoteVoter(n4.id) },
	} {
		t.Run(name, func(t *testing.T) {
			withSpare(t, func(c *cluster, n1, n4 *member) {
				// With a longer log, n4 may know of a promotion that the voters have missed.
				n1.transport.Disconnect("n2")
				n1.transport.Disconnect("n3")
				n1.Propose(entry(grant("a")))
				time.Sleep(100 * time.Millisecond)
				n4.campaignUnchecked(c.t)
				time.Sleep(time.Second)
				if n4.raft.State() != raft.Leader {
					c.t.Fatal("n4 was not elected")
				}

				must(c.t, stepDown(c, n4))
				c.expectVotingLeader()
			})
		})
	}
}
