package bench

import (
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// unitCost is the measured cost of one operation or object on a node, in
// microseconds of processor time or in bytes.
type unitCost struct {
	name  string
	value float64
	unit  string
	about string // what the cost is for
}

// unitCosts are the costs that bench scale calculates with. Those of heartbeats and grants are
// the Go SDK's in internal/tools/peers/results.md.
var unitCosts = []unitCost{
	{"http_beat", 56, "µs", "a heartbeat over HTTP, on three nodes together"},
	{"session_beat", 37, "µs", "a heartbeat over a session, on three nodes together"},
	{"batch_beat", 1.3, "µs", "a heartbeat in a batch of 1,000, on three nodes together"},
	{"apply_beat", 0.25, "µs", "the part of a heartbeat that every node does: log and state machine"},
	{"http_grant", 151, "µs", "a grant over HTTP, on three nodes together; an end counts as much"},
	{"inform", 12, "µs", "one watcher informed of a change"},
	{"http_bytes", 780, "B", "a heartbeat over HTTP on the wire, both ways"},
	{"session_bytes", 290, "B", "a heartbeat over a session on the wire, both ways"},
	{"batch_bytes", 36, "B", "a heartbeat in a batch on the wire, both ways"},
	{"event_bytes", 560, "B", "a change on the wire to one watcher"},
	{"beat_bytes", 16, "B", "a heartbeat in the log, and on the wire to each other node"},
	{"change_bytes", 200, "B", "a grant or an end in the log, and on the wire to each other node"},
	{"entry_pages", 4500, "B", "written to the disk for a Raft entry beside its content"},
	{"syncs", 1, "", "fdatasyncs of a Raft entry"},
	{"lease_image", 172, "B", "a lease in state.db"},
	{"lease_memory", 412, "B", "a lease in memory"},
	{"session_memory", 15_800, "B", "an idle session, or HTTP connection, in memory"},
	{"watch_memory", 17_400, "B", "an idle watch in memory"},
	{"connections", 20_000, "", "sessions, or watches, that a node takes at most"},
}

// Properties of a node. beatsPerEntry repeats the default of collector.Config.MaxBatchBeats, and the
// sizes of the log repeat the bounds of raftstore's snapshot threshold.
const (
	beatsPerEntry   = 8000     // the most heartbeats in one Raft entry
	entriesPerS     = 100      // a cluster writes at least this many entries a second if there are heartbeats for them
	emptyNodeMemory = 40e6     // bytes of a node without leases
	minLogBytes     = 64 << 20 // the least log between two copies of state.db
	maxLogBytes     = 1 << 30  // the most log between two copies of state.db
)

// scalePlan holds the flags of bench scale: a cluster, and the load that it is to
// carry.
type scalePlan struct {
	leases, period, perConnection     float64
	services, watchers, churn         float64
	cores, gbit, syncMS, diskMB, ramG float64 // of each node
	headroom                          float64
	way                               string
	voters, edges, groups             int
	costs                             map[string]float64
}

func newScaleCmd() *cobra.Command {
	p := &scalePlan{costs: make(map[string]float64)}
	var overrides []string
	cmd := &cobra.Command{
		Use:   "scale",
		Short: "Calculate the capacity of a cluster of a given size, without running one",
		Long: "Calculate the load of each node, which resource runs out first, and how many leases fit. The command sends no request\n" +
			"to any node. It multiplies the load by these costs, which were measured under full load on the machine that\n" +
			"docs/internals/benchmarks.md describes, heartbeats and grants with the Go SDK:\n\n" +
			describeCosts() + "\n--cost replaces one of these costs. Latency and failures are not calculated.",
		Example: "  rollcall bench scale --leases 5e6 --edges 9 --way session\n  rollcall bench scale --cost http_beat=20 --sync 1.5",
		Args:    command.RequireArgs(0, 0, ""),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := p.setCosts(overrides); err != nil {
				return err
			}
			if err := p.checkFlags(); err != nil {
				return err
			}
			return p.printReport(cmd.OutOrStdout())
		},
	}
	f := cmd.Flags()
	f.Float64Var(&p.leases, "leases", 1e6, "how many leases; --services, --watchers and --churn do not grow with it. The estimate of how many leases fit scales all four together")
	f.Float64Var(&p.period, "period", 10, "seconds between two heartbeats of a lease; the SDKs take a third of the TTL")
	f.StringVar(&p.way, "way", "http", "how clients send heartbeats: http, session or batch")
	f.Float64Var(&p.perConnection, "per-connection", 100, "how many leases share a connection")
	f.Float64Var(&p.services, "services", 1000, "how many services the leases belong to")
	f.Float64Var(&p.watchers, "watchers", 2000, "how many watchers there are, each of one service")
	f.Float64Var(&p.churn, "churn", 200, "how many leases are registered per second; as many end")
	f.IntVar(&p.voters, "voters", 3, "how many voters the cluster has: 1, 3 or 5")
	f.IntVar(&p.edges, "edges", 0, "how many edges the cluster has, at most 1000; if there are any, they take all connections")
	f.IntVar(&p.groups, "groups", 1, "how many clusters of that size share the load, at most 1000")
	f.Float64Var(&p.cores, "cores", 8, "CPU cores of each node")
	f.Float64Var(&p.gbit, "nic", 10, "network of each node, in Gbit/s in each direction")
	f.Float64Var(&p.syncMS, "sync", 0.25, "median time of one fdatasync, in milliseconds")
	f.Float64Var(&p.diskMB, "disk", 400, "how fast the disk of each node writes, in MB/s")
	f.Float64Var(&p.ramG, "memory", 64, "memory of each node, in GB")
	f.Float64Var(&p.headroom, "headroom", 0.7, "how much of each resource may be used: 0.7 is 70 %, at most 1")
	f.StringArrayVar(&overrides, "cost", nil, "NAME=VALUE replaces one of the costs above; may be repeated")
	return cmd
}

func describeCosts() string {
	var b strings.Builder
	for _, c := range unitCosts {
		fmt.Fprintf(&b, "  %-15s %7s %-2s  %s\n", c.name, strconv.FormatFloat(c.value, 'f', -1, 64), c.unit, c.about)
	}
	return b.String()
}

// setCosts fills p.costs from unitCosts and from the values of --cost.
func (p *scalePlan) setCosts(overrides []string) error {
	for _, c := range unitCosts {
		p.costs[c.name] = c.value
	}
	for _, text := range overrides {
		name, value, _ := strings.Cut(text, "=")
		v, err := strconv.ParseFloat(value, 64)
		if err != nil || !(v > 0) || v > 1e12 {
			return exit.Usagef("--cost %q: want NAME=VALUE with a value above 0", text)
		}
		if _, known := p.costs[name]; !known {
			return exit.Usagef("--cost %q: no unit cost has that name; --help lists them", text)
		}
		p.costs[name] = v
	}
	return nil
}

func (p *scalePlan) checkFlags() error {
	for _, f := range []struct {
		flag  string
		value float64
	}{
		{"leases", p.leases},
		{"period", p.period},
		{"per-connection", p.perConnection},
		{"services", p.services},
		{"cores", p.cores},
		{"nic", p.gbit},
		{"sync", p.syncMS},
		{"disk", p.diskMB},
		{"memory", p.ramG},
		{"headroom", p.headroom},
		{"groups", float64(p.groups)},
	} {
		if !(f.value > 0) || f.value > 1e15 {
			return exit.Usagef("--%s: want more than 0", f.flag)
		}
	}
	switch {
	case p.voters != 1 && p.voters != 3 && p.voters != 5:
		return exit.Usagef("%d voters: want 1, 3 or 5", p.voters)
	case p.edges < 0 || p.edges > 1000 || p.groups > 1000:
		return exit.Usagef("--edges, --groups: at most 1,000")
	case p.way != "http" && p.way != "session" && p.way != "batch":
		return exit.Usagef("--way %q: want http, session or batch", p.way)
	case !(p.watchers >= 0) || !(p.churn >= 0) || p.watchers > 1e15 || p.churn > 1e15 || p.headroom > 1:
		return exit.Usagef("--watchers, --churn: want 0 or more; --headroom: at most 1")
	}
	return nil
}

// nodeLoad is what one node uses of each resource.
type nodeLoad struct {
	role        string
	cores       float64
	gbit        float64 // of the busier direction
	syncs       float64 // fdatasyncs a second
	diskMB      float64 // written a second
	ramG        float64
	connections float64 // sessions, or watches: whichever are more
}

// nodeLoads calculates what each kind of node uses. Every node keeps all leases and
// applies all changes. Connections are spread over the edges, or over the voters if
// there are no edges.
func (p *scalePlan) nodeLoads() []nodeLoad {
	c, groups := p.costs, float64(p.groups)
	leases, changes, watchers := p.leases/groups, 2*p.churn/groups, p.watchers/groups
	beats := leases / p.period
	logged := beats*c["beat_bytes"] + changes*c["change_bytes"]
	entries := max(beats/beatsPerEntry, min(beats, entriesPerS))
	image := leases * c["lease_image"]
	copied := logged * image / min(max(image/2, minLogBytes), maxLogBytes)
	replica := nodeLoad{
		cores:  (beats*c["apply_beat"] + changes*c["http_grant"]/3) / 1e6,
		gbit:   logged * 8 / 1e9,
		syncs:  entries * c["syncs"],
		diskMB: (logged + copied + entries*c["entry_pages"]) / 1e6,
		ramG:   (emptyNodeMemory + leases*c["lease_memory"]) / 1e9,
	}

	connections, informed := leases/p.perConnection, changes/p.services*p.watchers
	front := replica
	fronts := float64(p.voters)
	if p.edges > 0 {
		fronts = float64(p.edges)
	}
	front.cores += (beats*max(0, c[p.way+"_beat"]-3*c["apply_beat"]) + informed*c["inform"]) / fronts / 1e6
	front.gbit += (beats*c[p.way+"_bytes"]/2 + informed*c["event_bytes"]) / fronts * 8 / 1e9
	front.ramG += (connections*c["session_memory"] + watchers*c["watch_memory"]) / fronts / 1e9
	front.connections = watchers / fronts
	if p.way == "session" {
		front.connections = max(connections, watchers) / fronts
	}

	voter := front
	if p.edges > 0 {
		voter = replica
	}
	leader := voter
	leader.gbit += logged * float64(p.voters+p.edges-2) * 8 / 1e9 // it sends the log to all others, and receives none
	leader.role, voter.role, front.role = "leader", "follower", "edge"
	nodes := []nodeLoad{leader}
	if p.voters > 1 {
		nodes = append(nodes, voter)
	}
	if p.edges > 0 {
		nodes = append(nodes, front)
	}
	return nodes
}

// mostUsed returns the resource of which the greatest part is used; 1 is all of it.
func (p *scalePlan) mostUsed() (resource string, part float64) {
	applying := p.leases / float64(p.groups) / p.period * p.costs["apply_beat"] / 1e6
	resource, part = "one core that applies heartbeats", applying
	for _, n := range p.nodeLoads() {
		for _, r := range []struct {
			name string
			part float64
		}{
			{"processor", n.cores / p.cores},
			{"network", n.gbit / p.gbit},
			{"disk", max(n.syncs*p.syncMS/1000, n.diskMB/p.diskMB)},
			{"memory", n.ramG / p.ramG},
			{"connections", n.connections / p.costs["connections"]},
		} {
			if r.part > part {
				resource, part = r.name+" of the "+n.role, r.part
			}
		}
	}
	return resource, part
}

// mostLeases returns how many leases fit into the headroom, and which resource
// limits them. Here services, watchers and churn grow with the leases.
func (p *scalePlan) mostLeases() (leases float64, resource string) {
	grown := func(factor float64) *scalePlan {
		g := *p
		g.leases, g.services, g.watchers, g.churn = p.leases*factor, p.services*factor, p.watchers*factor, p.churn*factor
		return &g
	}
	low, high := 0., 1e12/p.leases
	for range 100 {
		middle := (low + high) / 2
		if _, part := grown(middle).mostUsed(); part > p.headroom {
			high = middle
		} else {
			low = middle
		}
	}
	resource, _ = grown(high).mostUsed()
	return p.leases * low, resource
}

func (p *scalePlan) printReport(w io.Writer) error {
	fmt.Fprintf(w, "%s leases renewed every %g s (%s), %d voters and %d edges of %g cores", formatRounded(p.leases), p.period, p.way, p.voters, p.edges, p.cores)
	if p.groups > 1 {
		fmt.Fprintf(w, " in each of %d clusters", p.groups)
	}
	fmt.Fprint(w, "\n\n")
	t := render.NewTable(w, "NODE", "CORES", "GBIT/S", "FDATASYNCS/S", "MB/S WRITTEN", "MEMORY", "SESSIONS OR WATCHES")
	for _, n := range p.nodeLoads() {
		t.AddRow(n.role, fmt.Sprintf("%.2f", n.cores), fmt.Sprintf("%.3f", n.gbit), formatRounded(n.syncs), fmt.Sprintf("%.1f", n.diskMB),
			fmt.Sprintf("%.2f GB", n.ramG), formatRounded(n.connections))
	}
	if err := t.Print(); err != nil {
		return err
	}
	resource, part := p.mostUsed()
	most, bound := p.mostLeases()
	_, err := fmt.Fprintf(w, "\nmost used: %s, %.0f %%\nwith at most %.0f %% of everything used, %s leases fit; the limit is: %s\n",
		resource, part*100, p.headroom*100, formatRounded(most), bound)
	return err
}

// formatRounded formats a figure rounded to three significant digits.
func formatRounded(v float64) string {
	switch {
	case v < 1:
		return "0"
	case v > 1e15:
		return fmt.Sprintf("%.2g", v)
	}
	unit := math.Pow(10, max(0, math.Floor(math.Log10(v))-2))
	return num(math.Round(v/unit) * unit)
}
