package doctor

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/cluster"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/registry/core"
)

func TestStatusAndDoctorExplainABlockedRulesLevel(t *testing.T) {
	c := &wire.Cluster{
		ClusterID: "c", Leader: "n1",
		RulesBlocked: &wire.RulesBlocked{LatestLevel: 2, Unreachable: []string{"e1"}},
	}
	body, err := json.Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	clitest.StartFake(t, map[string]string{"GET /v1/cluster": string(body)})
	status, _ := clitest.Of(cluster.Commands).Run(t, exit.Done, "cluster", "status")
	e := newExamination()
	e.addReport(&endpointReport{node: "n1", cluster: c})
	for command, got := range map[string]string{"status": status, "doctor": fmt.Sprint(e.findings())} {
		for _, want := range []string{"level is 0 instead of 2", "newer features are off", "e1 is unreachable", "rollcall cluster remove e1"} {
			if !strings.Contains(got, want) {
				t.Errorf("%s does not say %q:\n%s", command, want, got)
			}
		}
	}
}

func TestDoctorAdvisesOnlyAnUpgradeThatWorks(t *testing.T) {
	const minimum = core.MinServingRules
	for _, tc := range []struct {
		name    string
		cluster wire.Cluster
		want    string
	}{
		{"the last release", wire.Cluster{RulesLevel: minimum}, "finish the upgrade"},
		{"held too low", wire.Cluster{RulesLevel: minimum - 1, RulesHeld: &wire.RulesHeld{LatestLevel: minimum}}, "run rollcall cluster raise-rules"},
		{"an older release", wire.Cluster{RulesLevel: minimum - 2}, "the old version is too old"},
		{"an older release, held", wire.Cluster{RulesLevel: minimum - 2, RulesHeld: &wire.RulesHeld{LatestLevel: minimum - 1}}, "the old version is too old"},
	} {
		tc.cluster.Nodes = []wire.Node{{ID: "n1", Gossip: "alive", Version: "old"}, {ID: "n2", Gossip: "alive", Version: "new"}}
		if got := checkVersions(&tc.cluster).Do; !strings.HasPrefix(got, tc.want) {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}
}
