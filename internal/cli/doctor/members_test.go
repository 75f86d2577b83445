package doctor

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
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
			[]string{"when a voter stops: n4, n5", "grow-after", "it has no vote", "rollcall cluster remove n2"},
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

func TestDoctorNamesTheNodeToRecoverFirst(t *testing.T) {
	serve := func(id, staleness, info, view string) string {
		fake := &clitest.FakeNode{Responses: map[string]string{
			"GET /readyz": `{"status":503,"code":"no_leader"}`, "GET /v1/node": info, "GET /v1/cluster": view,
		}}
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set(wire.HeaderNode, id)
			w.Header().Set(wire.HeaderStaleness, staleness)
			fake.ServeHTTP(w, r)
		}))
		t.Cleanup(server.Close)
		return server.URL
	}
	unknown := fmt.Sprint(wire.Unknown)
	addr := serve("n2", unknown, `{}`, `{}`) + "," + serve("n3", unknown, `{}`, `{}`) + "," +
		serve("n1", "12000", `{"failing":[{"task":"pre_vote","subject":"n2"}]}`, `{"cluster_id":"c1","nodes":[
			{"id":"n1","role":"voter","gossip":"alive"},
			{"id":"n2","role":"joining","gossip":"alive","lost_voter_data":true},
			{"id":"n3","role":"joining","gossip":"alive","lost_voter_data":true}]}`)
	out, _ := rollcall.Run(t, exit.NoQuorum, "doctor", "--addr", addr)
	if !regexp.MustCompile(`^fail +votes .*n2, n3\n.*recover n1, .*\nfail +quorum`).MatchString(out) ||
		strings.Count(out, "\nfail") != 2 || strings.Contains(out, "background tasks") {
		t.Errorf("want only the failures votes, quorum and leader:\n%s", out)
	}
}
