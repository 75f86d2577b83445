package incidents

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/registry/lease"
)

const (
	// maxHostPages limits the pages of each list that readHosts reads.
	maxHostPages = 20
	// maxNamed is how many jobs and commands a note names.
	maxNamed = 10
)

// onHost is what the silence of a machine covers through the name of its host.
type onHost struct {
	host      string   // "" if nothing runs there
	covered   []string // sorted
	otherJobs bool     // the namespace has jobs that it does not cover
}

func (o onHost) describe() string {
	list := strings.Join(o.covered[:min(len(o.covered), maxNamed)], ", ")
	if more := len(o.covered) - maxNamed; more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}

	const advice = "; silence a job whose pings name no host by its id, service or tag"
	switch {
	case list == "" && o.otherJobs:
		return "no job or command names that machine as its host" + advice
	case list == "":
		return ""
	case o.otherJobs:
		list += advice
	}
	return "on that machine, the silence covers " + list
}

// findOnHost finds the jobs and commands on the hosts that a silence matches. With an error it returns those so far.
func findOnHost(ctx context.Context, r *command.Client, s *wire.Silence, open []wire.Incident) (o onHost, _ error) {
	if s.Match != wire.MatchAny && s.Match != wire.MatchMachine {
		return o, nil
	}
	covers := func(host string) bool {
		return incident.Covers(*s, &wire.Incident{NS: s.NS, Failures: []wire.Failure{{Host: host}}})
	}
	hosts, agents, err := readHosts(ctx, r, open)
	addEndedAgents(ctx, r, agents, s.Name, open, covers)

	// A host is also known by the name of its agent, unless agents share it.
	var alias string
	for node, host := range agents {
		if covers(node) {
			alias = host
		}
	}
	for node, host := range agents {
		if !covers(node) && hostname.Same(host, alias) {
			alias = ""
		}
	}

	byName := func(a, b tenant) int {
		return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.contender, b.contender))
	}
	for _, t := range slices.SortedFunc(maps.Keys(hosts), byName) {
		if host := hosts[t]; covers(host) || alias != "" && hostname.Same(host, alias) {
			o.host, o.covered = cmp.Or(o.host, host), append(o.covered, t.name)
		} else if strings.HasPrefix(t.name, jobPrefix) {
			o.otherJobs = true
		}
	}
	o.covered = slices.Compact(o.covered)
	return o, err
}

// addEndedAgents adds the hosts of the covered agents that have no lease, from their end records.
func addEndedAgents(ctx context.Context, r *command.Client, agents map[string]string, name string, open []wire.Incident, covers func(string) bool) {
	nodes := []string{name}
	for _, in := range open { // which spell the name as the agent did
		if in.Subject.Kind == wire.SubjectMachine && covers(in.Subject.Name) {
			nodes = append(nodes, in.Subject.Name)
		}
	}

	for _, node := range nodes {
		if agents[node] != "" {
			continue
		}
		l, err := fetch[wire.Lease](ctx, r, command.LeasePath(catalog.MachineID(node), ""), nil, io.Discard)
		if err == nil && l.Certificate != nil && l.Certificate.Meta != nil {
			agents[node] = strings.ToLower(cmp.Or((*l.Certificate.Meta)[hostname.MetaKey], node))
		}
	}
}

// tenant is a job, a lock or a command on a host. A lock can have contenders on several hosts.
type tenant struct{ name, contender string }

const jobPrefix = wire.SubjectJob + " "

// readHosts returns the hosts of jobs and leases, and those of agents by their nodes. The cluster has no index of
// hosts, so it reads lists.
func readHosts(ctx context.Context, r *command.Client, open []wire.Incident) (hosts map[tenant]string, agents map[string]string, _ error) {
	hosts, agents = map[tenant]string{}, map[string]string{}
	for offset, more := 0, true; more && offset < maxHostPages*wire.MaxLimit; offset += wire.MaxLimit {
		page, err := fetch[wire.Jobs](ctx, r, wire.PathJobs, url.Values{"offset": {strconv.Itoa(offset)}, "limit": {strconv.Itoa(wire.MaxLimit)}}, io.Discard)
		if err != nil {
			return hosts, agents, err
		}
		for _, j := range page.Jobs {
			hosts[tenant{name: jobPrefix + j.ID}] = cmp.Or(j.LastRun, &wire.Run{}).Host
		}
		more = len(page.Jobs) == wire.MaxLimit
	}

	// A job that is down has no lease to name its host.
	for _, in := range open {
		if n := len(in.Failures); in.Subject.Kind == wire.SubjectJob && n > 0 {
			job := tenant{name: jobPrefix + in.Subject.Name}
			hosts[job] = cmp.Or(in.Failures[n-1].Host, hosts[job])
		}
	}

	query := url.Values{"limit": {strconv.Itoa(wire.MaxLimit)}}
	for range maxHostPages {
		page, err := fetch[wire.AlivePage](ctx, r, wire.PathAlive, query, io.Discard)
		if err != nil {
			return hosts, agents, err
		}
		for _, l := range page.Alive {
			kind := incident.KindOfWire(&l)
			host := incident.HostOf(l.ID, incident.Lease{Kind: kind}, l.Meta[hostname.MetaKey])
			switch node := catalog.MachineName(l.ID); {
			case kind == lease.Machine:
				agents[node] = cmp.Or(host, strings.ToLower(node))
			case host == "":
			case l.Pinged:
				hosts[tenant{name: jobPrefix + l.ID}] = host
			case kind == lease.Contender:
				key := l.ID[:max(0, strings.LastIndexByte(l.ID, ':'))]
				hosts[tenant{name: wire.SubjectLock + " " + cmp.Or(l.Meta[lockname.MetaKey], key), contender: l.ID}] = host
			default:
				hosts[tenant{name: l.ID}] = host
			}
		}
		if page.NextCursor == "" {
			return hosts, agents, nil
		}
		query.Set("cursor", page.NextCursor)
	}
	return hosts, agents, fmt.Errorf("none of the first %d leases runs on a host of that name", maxHostPages*wire.MaxLimit)
}
