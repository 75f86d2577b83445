package doctor

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
)

const (
	maxAgentNamespaces = 100
	maxAgents          = 20_000
	namedAgents        = 5 // in one finding
)

// labelAdvice has the labels of containers under which an agent reports what they would settle.
var labelAdvice = map[string]string{
	"rollcall.network": "add the label rollcall.network=NAME with the network that their clients use",
	"rollcall.port":    "add the label rollcall.port=NUMBER with the port that their clients use; until then they have none",
	"rollcall.service": "add the label rollcall.service=NAME in each project; the same name confirms that they are one service",
	"rollcall.tag":     "move the first tag from rollcall.tags to a label rollcall.tag.NAME, together with the second if they belong together",
}

// agentReport is what the lease of an agent says about it.
type agentReport struct {
	name, version, refused, problems string

	closedPort  string            // why programs need writes that its port refuses
	ambiguities map[string]string // of its containers, by the label that settles them
}

// queryAgents lists the agents in the namespaces that the token covers. It returns an error if
// the list is incomplete.
func (c *doctorCommand) queryAgents(ctx context.Context, e *examination) error {
	i := slices.IndexFunc(e.reports, func(v *endpointReport) bool { return v.err == nil && v.leader != "" })
	if i < 0 {
		return nil
	}
	r, err := c.openEndpoint(e.reports[i].addr)
	if err != nil {
		return err
	}
	defer r.Close()
	namespaces := []string{c.Namespace()}
	// A proxy may refuse this route.
	if all, _, err := command.RequestJSON[wire.Namespaces](ctx, r, command.Request{Path: wire.PathNamespaces, Query: url.Values{"limit": {strconv.Itoa(maxAgentNamespaces)}}}); err == nil {
		for _, n := range all.Namespaces {
			if n.NS != c.Namespace() {
				namespaces = append(namespaces, n.NS)
			}
		}
		e.moreNamespaces = all.Total > len(all.Namespaces)
	}
	for _, ns := range namespaces {
		query := url.Values{"ns": {ns}, "service": {catalog.AgentService}, "fields": {"id,meta"}, "limit": {strconv.Itoa(wire.MaxLimit)}}
		for more := true; more; {
			if len(e.agents) >= maxAgents {
				return fmt.Errorf("doctor examines only the first %d", maxAgents)
			}
			page, _, err := command.RequestJSON[wire.AlivePage](ctx, r, command.Request{Path: wire.PathAlive, Query: query})
			if err != nil {
				return err
			}
			for _, l := range page.Alive {
				e.agents = append(e.agents, describeAgent(ns, l))
			}
			query.Set("cursor", page.NextCursor)
			more = page.NextCursor != ""
		}
	}
	return nil
}

func describeAgent(ns string, l wire.Lease) agentReport {
	a := agentReport{name: l.ID, version: l.Meta[catalog.MetaVersion], refused: l.Meta[catalog.MetaRefused], ambiguities: map[string]string{}}
	if ns != wire.DefaultNS {
		a.name += " in " + ns
	}
	var problems []string
	for _, key := range slices.Sorted(maps.Keys(l.Meta)) {
		if part, ok := strings.CutPrefix(key, catalog.MetaProblem); ok && labelAdvice[part] != "" {
			a.ambiguities[part] = l.Meta[key]
		} else if ok && part == catalog.PartClosedPort {
			a.closedPort = l.Meta[key]
		} else if ok {
			problems = append(problems, part+": "+l.Meta[key])
		}
	}
	a.problems = strings.Join(problems, ", ")
	return a
}

// checkAgents names the agents with refusals, with other problems, and with a version that no node has.
func (e *examination) checkAgents() (out []finding) {
	const listAll = "rollcall alive " + catalog.AgentService + " -o json lists all"
	versions := map[string]bool{}
	for _, v := range e.nodes {
		if v.version != "" {
			versions[v.version] = true
		}
	}
	var refused, closed, troubled, other []string
	ambiguous := map[string][]string{}
	for _, a := range e.agents {
		for label, text := range a.ambiguities {
			ambiguous[label] = append(ambiguous[label], a.name+", "+text)
		}
		if a.refused != "" {
			refused = append(refused, a.name+", "+a.refused)
		}
		if a.closedPort != "" {
			closed = append(closed, a.name+", "+a.closedPort)
		}
		if a.problems != "" {
			troubled = append(troubled, a.name+", "+a.problems)
		}
		if a.version == "" {
			other = append(other, a.name+", too old to report it")
		} else if len(versions) > 0 && !versions[a.version] {
			other = append(other, a.name+", "+a.version)
		}
	}
	warn := func(agents []string, found, do string) {
		if len(agents) == 0 {
			return
		}
		found = fmt.Sprintf(found, render.Count(uint64(len(agents)), "agent")) + ": " + strings.Join(agents[:min(len(agents), namedAgents)], "; ")
		if len(agents) > namedAgents {
			found, do = fmt.Sprintf("%s; and %d more", found, len(agents)-namedAgents), do+"; "+listAll
		}
		out = append(out, finding{verdictWarn, "agents", found, do})
	}
	warn(refused, "the cluster refuses services of %s", catalog.AdviceRefused)
	warn(closed, "programs cannot write to the Consul API of %s", catalog.AdviceClosedPort)
	warn(troubled, "a problem is reported by %s", "read the agent's log on that machine")
	for _, label := range slices.Sorted(maps.Keys(ambiguous)) {
		warn(ambiguous[label], "containers of %s are ambiguous", labelAdvice[label])
	}
	warn(other, "the nodes' version differs from the version of %s", "install the nodes' version on those machines, and restart their agents")
	switch found := render.Count(uint64(len(e.agents)), "agent") + " without refusals or problems"; {
	case e.agentsUnlisted != nil:
		out = append(out, finding{verdictWarn, "agents", "not all agents were examined: " + e.agentsUnlisted.Error(), listAll})
	case len(out) > 0 || len(e.agents) == 0:
	case e.moreNamespaces:
		out = append(out, finding{verdictOK, "agents", fmt.Sprintf("%s in the first %d namespaces; --ns adds another", found, maxAgentNamespaces), ""})
	default:
		out = append(out, finding{verdictOK, "agents", found, ""})
	}
	return out
}
