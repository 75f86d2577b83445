package policy_test

import (
	"fmt"
	"slices"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/policy"
)

func TestRemovedServersAreLimited(t *testing.T) {
	b := testbed.NewBench(t)
	b.WantCode(core.RulesTooOld, &RecordRemoval{Server: "0"})
	b.WantCode(core.OK, &SetRules{Level: core.RemovalRules})
	for i := range policy.MaxRemovedServers + 1 {
		b.WantCode(core.OK, &RecordRemoval{Server: fmt.Sprint(i)})
	}
	b.WantCode(core.Duplicate, &RecordRemoval{Server: "1"})
	if got := b.R.Policy().RemovedServers(); len(got) != policy.MaxRemovedServers || got[0] != "1" {
		t.Errorf("%d servers, from %s on", len(got), got[0])
	}
}

func TestRemovedServersBelongToTheCluster(t *testing.T) {
	removing := func(server string) *Replica {
		b := testbed.NewBench(t)
		b.WantCode(core.OK, &SetRules{Level: core.RemovalRules}, &RecordRemoval{Server: server})
		return b.R
	}
	restored, recovered := removing("in the backup"), removing("in the old cluster")
	restored.Restart(Restoration{At: Position{Index: 100, Term: 1}, Policy: removing("since").Policy().Snapshot()})
	recovered.Restart(Restoration{At: Position{Index: 100, Term: 1}})
	if a, b := restored.Policy().RemovedServers(), recovered.Policy().RemovedServers(); !slices.Equal(a, []string{"since"}) || b != nil {
		t.Errorf("after a restore %q, after a recovery %q", a, b)
	}
}
