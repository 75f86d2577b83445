package status

import (
	"runtime"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// readHosts returns the hosts of the live and the former agents.
func (n *namespace) readHosts() *incident.AgentHosts {
	hosts := new(incident.AgentHosts)
	scan := &query.IDScan{Selection: query.Selection{NS: n.name, Service: new(catalog.AgentService)}}
	var found []query.Brief
	for more := n.hasMachines; more; runtime.Gosched() { // renewals go first
		n.read(func(r *registry.Replica) {
			found, more = r.Query().ScanIDs(scan, found[:0])
			for i := range found {
				var end lease.EndRecord
				id := found[i].ID
				if r.Leases().EpochOf(n.name, id) == 0 {
					end, _ = r.History().EndRecord(n.name, id)
				}
				if spec, _ := r.Query().LatestSpec(n.name, id); catalog.MachineName(id) != "" {
					hosts.Add(n.name, catalog.MachineName(id), spec.MetaValue(hostname.MetaKey), end.At)
				}
			}
		})
		n.work.Add(int64(len(found)))
	}
	return hosts
}

// findByHost returns the machine whose agent runs on a host.
func (n *namespace) findByHost(host string) (wire.Thing, bool) {
	if name := n.hosts().MachineOn(n.name, host, int64(n.now)); name != "" {
		return n.find(key{thing.Machine, name})
	}
	return wire.Thing{}, false
}

// adviseAgent returns the reason of an expected machine that the cluster does not know.
func adviseAgent(ns, machine string) string {
	command := "rollcall agent --node " + machine
	if ns != wire.DefaultNS {
		command += " --ns " + ns
	}
	return "it needs an agent: run " + command + " on it"
}

// locate completes the jobs of a page, and gives its machines their addresses. It gives each instance the notice of its
// check, and replaces its host with the name of its machine. It runs for each page, because doing this for every
// thing of a snapshot would take too long.
func (s *Snapshot) locate(things []wire.Thing) {
	for i := range things {
		switch t := &things[i]; t.Kind {
		case thing.Machine:
			record := catalog.DecodeRecord(new(s.namespace(t.NS).catalogRecord(t.Name)))
			if record != nil && record.Node != nil {
				t.Address = record.Node.Address // an agent's own lease has none
			}
		case thing.Job:
			s.namespace(t.NS).completeJob(t)
		case thing.Instance:
			s.namespace(t.NS).noteOwnCheck(t)
			if t.Machine != "" {
				s.namespace(t.NS).nameMachine(t)
			}
		}
	}
}

func (n *namespace) nameMachine(instance *wire.Thing) {
	var spec lease.Spec
	n.read(func(r *registry.Replica) { spec, _ = r.Query().LatestSpec(n.name, instance.Name) })
	if catalog.MachineName(spec.Parent.ID) != "" {
		return
	}

	if name := n.hosts().MachineOn(n.name, spec.MetaValue(hostname.MetaKey), int64(n.now)); name != "" {
		instance.Machine = name
	}
}
