package registry

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/policy"
)

func TestRemovedServersAreLimited(t *testing.T) {
	b := newBench(t)
	b.wantCode(core.RulesTooOld, &RecordRemoval{Server: "0"})
	b.wantCode(core.OK, &SetRules{Level: core.RemovalRules})
	for i := range policy.MaxRemovedServers + 1 {
		b.wantCode(core.OK, &RecordRemoval{Server: fmt.Sprint(i)})
	}
	b.wantCode(core.Duplicate, &RecordRemoval{Server: "1"})
	if got := b.r.Policy().RemovedServers(); len(got) != policy.MaxRemovedServers || got[0] != "1" {
		t.Errorf("%d servers, from %s on", len(got), got[0])
	}
}

func TestRemovedServersBelongToTheCluster(t *testing.T) {
	removing := func(server string) *Replica {
		b := newBench(t)
		b.wantCode(core.OK, &SetRules{Level: core.RemovalRules}, &RecordRemoval{Server: server})
		return b.r
	}
	restored, recovered := removing("in the backup"), removing("in the old cluster")
	restored.Restart(Restoration{At: Position{100, 1}, Policy: removing("since").Policy().Snapshot()})
	recovered.Restart(Restoration{At: Position{100, 1}})
	if a, b := restored.Policy().RemovedServers(), recovered.Policy().RemovedServers(); !slices.Equal(a, []string{"since"}) || b != nil {
		t.Errorf("after a restore %q, after a recovery %q", a, b)
	}
}
