package doctor

import (
	"errors"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestSpareWithoutDiskSpaceGetsAdviceOnItsDisk(t *testing.T) {
	c := &wire.Cluster{Leader: "n1", Nodes: []wire.Node{{ID: "n4", Role: "joining", Gossip: "alive"}}}
	spare := &endpointReport{node: "n4", leader: "n1", cluster: c, unready: errors.New("aside"), staleness: 9000, failing: []wire.FailingTask{{Task: "disk_space"}}}
	e := &examination{reports: []*endpointReport{spare}, nodes: map[string]*endpointReport{"n4": spare}}
	for _, f := range []finding{spare.checkReady(), spare.checkStaleness()} {
		if !strings.Contains(f.Do, "enlarge its disk") {
			t.Errorf("got %+v", f)
		}
	}
	if got := append(e.checkVotes(c), e.checkDisks(c)...); len(got) > 0 {
		t.Errorf("the spare counts as healthy: %+v", got)
	}
	spare.failing = nil
	if got := append(e.checkVotes(c), e.checkDisks(c)...); len(got) != 2 {
		t.Errorf("with disk space: %+v", got)
	}
}
