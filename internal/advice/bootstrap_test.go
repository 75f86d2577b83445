package advice

import (
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestSoleVoterIsUnsafeOnlyBesideANodeThatCouldVote(t *testing.T) {
	for _, c := range []struct {
		role, gossip string
		want         int
	}{
		{"edge", "alive", 0},
		{"joining", "dead", 0}, // an edge that gossip does not know yet
		{"joining", "alive", 1},
		{"voter", "dead", 1},
	} {
		cluster := wire.Cluster{Nodes: []wire.Node{{ID: "n1", Role: "leader", BootstrapsAlone: true}, {ID: "n2", Role: c.role, Gossip: c.gossip}}}
		if got := UnsafeNodes(&cluster); len(got) != c.want {
			t.Errorf("beside a node that is %s and %s: got the unsafe nodes %q, want %d", c.role, c.gossip, got, c.want)
		}
	}
}
