package registry_test

import (
	"runtime"
	"strings"
	"testing"
	"weak"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/tables"
)

func writeJobRecord(value string) *registry.WriteIncidents {
	key := tables.Key{Table: tables.Jobs, NS: "shop", Name: "backup"}
	return &registry.WriteIncidents{Records: []tables.Record{{Key: key, Value: value}}}
}

func TestReplacedReplicaInvalidatesPositionsInTables(t *testing.T) {
	for name, replace := range map[string]func(*testbed.Bench){
		"snapshot": (*testbed.Bench).Reload,
		"restore":  func(b *testbed.Bench) { b.Restart(b.Saved(), registry.Restoration{ClusterID: "c"}) },
	} {
		t.Run(name, func(t *testing.T) {
			b := testbed.NewBenchAt(t, &registry.SetRules{Level: core.LatestRules})
			_, position, _ := b.R.Tables().Changes(tables.Jobs, tables.Position{})
			b.Entry(writeJobRecord("first"))
			old := weak.Make(b.R.Tables())

			replace(b)
			b.Entry(writeJobRecord("second")) // both replicas have had one change

			runtime.GC()
			if old.Value() != nil {
				t.Error("got the tables of the old replica still alive, want them collected")
			}
			if keys, _, complete := b.R.Tables().Changes(tables.Jobs, position); complete {
				t.Errorf("got the complete changes %v, want none", keys)
			}
		})
	}
}

func TestChangesOfTablesKeepNoEntryAlive(t *testing.T) {
	b := testbed.NewBenchAt(t, &registry.SetRules{Level: core.LatestRules})
	data := (&registry.Entry{Commands: []registry.Command{writeJobRecord(strings.Repeat("x", 1<<20))}}).Append(nil)
	buffer := weak.Make(&data[0])

	entry, err := registry.DecodeEntry(data)
	if err != nil {
		t.Fatal(err)
	}
	b.Entry(entry.Commands...)
	b.Entry(writeJobRecord(""))

	runtime.GC()
	if buffer.Value() != nil {
		t.Error("got the entry of a deleted record still alive, want it collected")
	}
	runtime.KeepAlive(b)
}
