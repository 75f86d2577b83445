package incident

import (
	"cmp"
	"strings"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/registry/lease"
)

const (
	// maxHostBytes limits a host name from a client.
	maxHostBytes = 253
	// maxAgents limits the agents whose hosts the engine remembers.
	maxAgents = 100_000
	// formerAgentMS is how long after its end an agent still competes with others for its host name.
	formerAgentMS = 24 * 60 * 60_000
)

// Locate sets Machine and Host of the details of a lease. The machine is that of the agent which registered
// the lease. Otherwise it is the host in the lease's meta or in a contender's id, under the name of that
// host's agent if there is one.
func (e *Engine) Locate(ns, id string, l Lease, d *Details) {
	d.Machine = machineOf(d.Parent)
	if d.Machine != "" || machineOf(id) != "" {
		d.Host = ""
		return
	}

	d.Host = HostOf(id, l, d.Host)
	d.Machine = cmp.Or(e.agentHosts.nodeOf(ns, d.Host, e.now), d.Host)
}

// HostOf returns the host that a lease names, in lower case, or "". inMeta is its value of hostname.MetaKey.
func HostOf(id string, l Lease, inMeta string) string {
	if inMeta == "" && l.Kind == lease.Contender {
		inMeta = contenderHost(id)
	}
	if len(inMeta) > maxHostBytes {
		return ""
	}
	return strings.ToLower(inMeta)
}

// locateChange is Locate for a change. It also learns the hosts of agents.
func (e *Engine) locateChange(c *Change) {
	l := c.After
	if l.State == Absent {
		l = c.Before
	}

	if l.Kind == lease.Machine && l.Service == catalog.AgentService {
		node := machineOf(c.ID)
		a := agentHost{name: strings.ToLower(cmp.Or(c.Details.Host, node))}
		if c.After.State == Absent {
			a.endedAt = e.now
		}
		e.agentHosts.put(c.NS, node, a)
	}
	e.Locate(c.NS, c.ID, l, &c.Details)
}

// Member returns the member with these details, which Locate has completed.
func (d *Details) Member(id, service string) Member {
	m := NewMember(id, service, "", d.Tags)
	m.Machine, m.Host = strings.Clone(d.Machine), strings.Clone(d.Host)
	return m
}

// contenderHost returns the host in an id such as scheduler:db1-abcdefghij, or "".
func contenderHost(id string) string {
	const unknown = "host" // what a client without a host name sends
	if host := lockname.Host(id); host != unknown {
		return host
	}
	return ""
}

// AgentHosts applies the rule of Locate outside an engine. All its times are milliseconds of one clock.
type AgentHosts struct{ known agentHosts }

// Add notes the host of an agent. endedAt is 0 while it has a lease.
func (h *AgentHosts) Add(ns, node, host string, endedAt int64) {
	h.known.put(ns, node, agentHost{name: strings.ToLower(cmp.Or(host, node)), endedAt: endedAt})
}

// MachineOn returns the name of the only agent on a host, or "".
func (h *AgentHosts) MachineOn(ns, host string, now int64) string {
	return h.known.nodeOf(ns, strings.ToLower(host), now)
}

// agentHosts remembers the host of each agent, also after its end: a job misses its run when its machine is down.
type agentHosts struct {
	byNode  map[key]agentHost
	byLabel map[key]map[string]bool // the nodes, by hostname.Label of their hosts
}

type agentHost struct {
	name    string
	endedAt int64 // 0 while it has a lease
}

func (h *agentHosts) put(ns, node string, a agentHost) {
	if h.byNode == nil {
		h.byNode, h.byLabel = map[key]agentHost{}, map[key]map[string]bool{}
	}
	k := key{ns: ns, name: node}
	if old, known := h.byNode[k]; known && old == a {
		return
	}
	h.remove(k)
	if len(h.byNode) >= maxAgents && !h.removeEnded() {
		return
	}

	k, a.name = k.clone(), strings.Clone(a.name) // the strings may share the memory of an event
	label := key{ns: k.ns, name: hostname.Label(a.name)}
	if h.byLabel[label] == nil {
		h.byLabel[label] = map[string]bool{}
	}
	h.byNode[k], h.byLabel[label][k.name] = a, true
}

func (h *agentHosts) remove(k key) {
	label := key{ns: k.ns, name: hostname.Label(h.byNode[k].name)}
	delete(h.byNode, k)
	delete(h.byLabel[label], k.name)
	if len(h.byLabel[label]) == 0 {
		delete(h.byLabel, label)
	}
}

// removeEnded forgets one agent that has ended, and reports whether there was one.
func (h *agentHosts) removeEnded() bool {
	for k, a := range h.byNode {
		if a.endedAt != 0 {
			h.remove(k)
			return true
		}
	}
	return false
}

// nodeOf returns the name of the agent on a host. It returns "" if there is none, or if there are several,
// as in a fleet whose machines are all called raspberrypi.
func (h *agentHosts) nodeOf(ns, host string, now int64) string {
	if host == "" {
		return ""
	}

	var current, former string
	var formerEnd int64
	label := hostname.Label(host)
	for node := range h.byLabel[key{ns: ns, name: label}] {
		switch a := h.byNode[key{ns: ns, name: node}]; {
		case host != label && !hostname.Same(a.name, host):
		case a.endedAt != 0 && now-a.endedAt > formerAgentMS:
			if a.endedAt > formerEnd || a.endedAt == formerEnd && node < former {
				former, formerEnd = node, a.endedAt
			}
		case current != "":
			return ""
		default:
			current = node
		}
	}
	return cmp.Or(current, former)
}
