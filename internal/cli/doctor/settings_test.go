package doctor

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/node/config"
)

func TestDoctorWarnsOfUnequalSettings(t *testing.T) {
	e := healthyCluster()
	e.reports[0].cluster.Nodes[2].Role = "edge"
	e.nodes["n1"].settings = map[string]string{"node-id": "n1", "raft-multiplier": "10", "max-ttl": "1h", "mail-bytes": "5", "grow-after": "1m"}
	e.nodes["n2"].settings = map[string]string{"node-id": "n2", "raft-multiplier": "1", "max-ttl": "1h", "mail-bytes": "5"}
	e.nodes["n3"].settings = map[string]string{"node-id": "n3", "raft-multiplier": "2", "max-ttl": "2h", "mail-bytes": "6"}
	var got []string
	for _, f := range e.findings() {
		if f.Check == "settings" {
			got = append(got, f.Found)
		}
	}
	if fmt.Sprint(got) != "[raft-multiplier differs: 1 on n2; 10 on n1 max-ttl differs: 1h on n1, n2; 2h on n3]" {
		t.Error(got)
	}
	if err := doctorError(e.findings(), e); err != nil {
		t.Error(err)
	}
}

func TestDoctorComparesTheSettingsThatHelpWantsEqual(t *testing.T) {
	compared := slices.Concat(leaderSettings, requestSettings, []string{"notify"})
	for _, s := range new(config.Config).Settings() {
		if i := slices.Index(compared, s.Name); i >= 0 {
			compared = slices.Delete(compared, i, i+1)
		} else if strings.Contains(s.Help, "the same on") {
			t.Errorf("%s is not compared", s.Name)
		}
	}
	if len(compared) > 0 {
		t.Errorf("no such settings: %v", compared)
	}
}
