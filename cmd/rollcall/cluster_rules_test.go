package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestStatusAndDoctorExplainABlockedRulesLevel(t *testing.T) {
	c := &wire.Cluster{
		ClusterID: "c", Leader: "n1",
		RulesBlocked: &wire.RulesBlocked{LatestLevel: 2, Unreachable: []string{"e1"}, QuotasPending: true},
	}
	var status strings.Builder
	if err := printCluster(&status, c, false); err != nil {
		t.Fatal(err)
	}
	e := newExamination()
	e.addReport(&endpointReport{node: "n1", cluster: c})
	for command, got := range map[string]string{"status": status.String(), "doctor": fmt.Sprint(e.findings())} {
		for _, want := range []string{"level is 0 instead of 2", "quotas are not enforced", "e1 is unreachable", "rollcall cluster remove e1"} {
			if !strings.Contains(got, want) {
				t.Errorf("%s does not say %q:\n%s", command, want, got)
			}
		}
	}
}
