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
