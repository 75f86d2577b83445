package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestDoctorExplainsVotesAndHolds(t *testing.T) {
	alive := func(id, role string) wire.Node { return wire.Node{ID: id, Role: role, Gossip: "alive"} }
	emptied := func(id string) wire.Node {
		return wire.Node{ID: id, Role: "joining", Gossip: "alive", LostVoterData: true}
	}
	for name, test := range map[string]struct {
		cluster wire.Cluster
		want    []string
	}{
		"two volumes of three are lost": {
			wire.Cluster{Nodes: []wire.Node{alive("n1", "voter"), emptied("n2"), emptied("n3")}},
			[]string{"fail quorum 1 of 3 voters alive", "without their data, and cannot vote: n2, n3", "rollcall cluster recover"},
		},
		"one volume is lost": {
			wire.Cluster{Leader: "n1", Nodes: []wire.Node{alive("n1", "leader"), alive("n2", "voter"), emptied("n3")}},
			[]string{"warn quorum 2 of 3 voters alive", "the leader replaces them"},
		},
		"a group replaces machines": {
			wire.Cluster{Leader: "n1", Nodes: []wire.Node{alive("n1", "leader"), {ID: "n2", Role: "joining", Gossip: "left"}, alive("n4", "joining"), alive("n5", "joining")}},
			[]string{"a voter that stops: n4, n5", "grow-after", "it has no vote", "rollcall cluster remove n2"},
		},
		"the level is held": {
			wire.Cluster{Leader: "n1", RulesLevel: 3, RulesHeld: &wire.RulesHeld{LatestLevel: 4, By: []string{"n1"}}},
			[]string{"warn rules the rules level is held at 3 instead of 4 by --hold-rules on n1", "rollcall cluster raise-rules"},
		},
	} {
		test.cluster.ClusterID = "c"
		e := newExamination()
		e.addReport(&endpointReport{node: "n3", cluster: &wire.Cluster{}}) // a node without data knows no cluster
		e.addReport(&endpointReport{node: "n1", leader: test.cluster.Leader, cluster: &test.cluster})
		got := fmt.Sprint(e.findings())
		for _, want := range test.want {
			if !strings.Contains(got, want) {
				t.Errorf("%s: doctor does not say %q:\n%s", name, want, got)
			}
		}
	}
}
