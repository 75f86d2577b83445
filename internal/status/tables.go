package status

import (
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/tables"
)

// followedTables are the tables on which jobs and machines depend. Package ledger reads those of incidents.
var followedTables = [...]uint8{tables.Jobs, tables.Expectations, tables.Drains}

// tablePositions says how far each of the followedTables has been read.
type tablePositions [len(followedTables)]tables.Position

// followTables marks the jobs and machines whose records have changed.
func (r *replay) followTables() {
	for i, number := range followedTables {
		var keys []tables.Key
		var all []tables.Record
		var complete bool
		r.read(func(replica *registry.Replica) {
			keys, r.positions[i], complete = replica.Tables().Changes(number, r.positions[i])
			if !complete {
				all = replica.Tables().List(number)
			}
		})

		for _, k := range keys {
			r.applyTableChange(k)
		}
		for _, record := range all {
			r.applyTableChange(record.Key)
		}
		if !complete { // any record may have been deleted
			r.markListed()
		}
	}
}

func (r *replay) applyTableChange(k tables.Key) {
	declared, isDeclaration := k.DeclaredID()

	switch {
	case k.Table == tables.Jobs:
		r.change(k.NS).mark(key{thing.Job, k.Name})
	case isDeclaration:
		r.change(k.NS).mark(key{thing.Job, declared})
	case k.Table == tables.Drains && catalog.MachineName(k.Name) != "":
		r.change(k.NS).mark(key{thing.Machine, catalog.MachineName(k.Name)})
	}
}

// markListed marks all jobs and machines that are listed.
func (r *replay) markListed() {
	for _, c := range r.listed {
		n := r.change(c.name)
		for _, j := range c.jobs {
			n.mark(key{thing.Job, j.id})
		}
		for _, m := range c.machines {
			n.mark(key{thing.Machine, m.Name})
		}
	}
}
