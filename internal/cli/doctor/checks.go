package doctor

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/advice"
	"github.com/rollcall/rollcall/internal/cli/cluster"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/disk"
	"github.com/rollcall/rollcall/internal/membership"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// Up to these limits a check finds nothing wrong.
const (
	maxClockSkew   = 2 * time.Second // the header Date, by which clocks are compared, has whole seconds only
	maxStalenessMS = 1000            // of an answer
	maxLagMS       = 5000            // for which a node may lack an entry
	maxLagEntries  = 10_000          // log entries that a node may be behind the newest one
)

// findings runs all checks on the answers.
func (e *examination) findings() []finding {
	var out []finding
	for _, v := range e.reports {
		out = append(out, v.checkReachable())
	}
	if len(e.nodes) == 0 {
		return out
	}
	for _, name := range slices.Sorted(maps.Keys(e.nodes)) {
		out = append(out, e.checkServing(name)...)
		out = append(out, e.checkTasks(e.nodes[name])...)
		out = append(out, e.nodes[name].checkMetrics()...)
	}
	foreign := e.checkForeignNodes()
	if f := e.checkClusterID(); f.Verdict != verdictOK || len(foreign) == 0 {
		out = append(out, f)
	}
	out = append(append(out, foreign...), e.checkLeader())
	if c := e.clusterView(); c != nil && c.ClusterID != "" {
		out = append(out, e.checkQuorum(c), checkVersions(c), checkLag(c))
		out = append(out, checkRulesLevel(c)...)
		out = append(out, checkRulesHold(c)...)
		out = append(out, e.checkVotes(c)...)
		out = append(out, e.checkDisks(c)...)
		out = append(out, checkHistory(c.History)...)
		out = append(out, e.checkMembers(c)...)
		out = append(out, checkJoin(c)...)
		out = append(out, e.checkReceivers(c)...)
		out = append(out, e.checkTemplates(c)...)
		out = append(out, e.checkSettings(c)...)
	}
	out = append(out, e.checkAgents()...)
	out = append(out, e.checkClocks())
	return e.putCauseFirst(append(out, e.checkSecurity()...))
}

func (v *endpointReport) checkReachable() finding {
	if refused := command.ExplainRefusal(v.err); refused != nil {
		return v.checkRefusal(refused)
	}
	answer, fromProxy := errors.AsType[*transport.StatusError](v.err)
	switch {
	case v.starting != nil:
		return finding{
			verdictFail, "endpoint", fmt.Sprintf("the node at %s is starting: %v", v.addr, v.starting),
			"wait while it loads its data; if it waits for its name, correct --advertise or the DNS of its machine",
		}
	case fromProxy:
		return finding{verdictFail, "endpoint", fmt.Sprintf("a proxy responds at %s, not a node: %v", v.addr, v.err), command.AdviceForProxy(answer.Status)}
	case v.hasDeviceToken():
		found := fmt.Sprintf("the node at %s accepts token %s of a device, which may not examine the cluster", v.addr, v.access.Token.ID)
		return finding{verdictOK, "token", found, ""}
	case v.err != nil && v.access != nil:
		return finding{verdictFail, "token", fmt.Sprintf("the node at %s knows the token, but refuses the request: %v", v.addr, v.err), "name a namespace of the token with --ns or ROLLCALL_NS"}
	case command.ReasonOf(v.err) == wire.ReasonLocalOnly:
		return finding{
			verdictFail, "secret", fmt.Sprintf("the node at %s serves only its own machine: %v", v.addr, v.err),
			"give the node a secret or --insecure, or run doctor on its machine with a loopback address",
		}
	case errors.Is(v.err, wire.CodeForbidden):
		return finding{
			verdictFail, "endpoint", fmt.Sprintf("the node at %s refuses requests to this address: %v", v.addr, v.err),
			"add the host of that address to allowed-hosts of every node; if a proxy is in between, let it forward the client's Host header",
		}
	case v.err != nil && v.knownAs != "":
		return finding{
			verdictWarn, "endpoint", fmt.Sprintf("node %s does not respond to this machine at %s, the address that the cluster has for it: %v", v.knownAs, v.addr, connectError(v.err)),
			"nothing, if clients on this machine use other endpoints",
		}
	case v.err != nil:
		return finding{
			verdictFail, "endpoint", fmt.Sprintf("%s does not respond: %v", v.addr, connectError(v.err)),
			"if the node is down, " + command.AdviceStartNode + "; otherwise correct --addr or ROLLCALL_ADDR",
		}
	default:
		return finding{verdictOK, "endpoint", fmt.Sprintf("%s is %s, responded in %s", v.addr, v.node, render.Milliseconds(v.took.Milliseconds())), ""}
	}
}

// connectError returns why a connection failed, without the address, which the
// finding names already.
func connectError(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Err
	}
	return err
}

// checkServing says whether a node is ready and keeps up, or else that it is not admitted yet.
func (e *examination) checkServing(name string) []finding {
	v := e.nodes[name]
	if c := e.clusterView(); c != nil && v.unready != nil {
		if waiting, first := advice.WaitingNodes(c); slices.Contains(waiting, name) {
			return []finding{{verdictFail, "ready", name + " is not ready, because " + first + " does not admit it", advice.BootstrapCure(first)}}
		}
	}
	return []finding{v.checkReady(), v.checkStaleness()}
}

func (v *endpointReport) checkReady() finding {
	if isFromProxy(v.unready) {
		return finding{verdictWarn, "ready", fmt.Sprintf("a proxy hides whether %s is ready: %v", v.node, v.unready), command.AskNodes}
	}
	if v.standsAside() {
		return finding{verdictFail, "ready", v.node + " is not ready, because it lacks disk space", "free or enlarge its disk"}
	}
	if v.unready != nil {
		return finding{verdictFail, "ready", fmt.Sprintf("%s is not ready: %v", v.node, v.unready), "read its log. It is ready once it has caught up with a leader. If it replaces a voter, it also needs that vote: rollcall cluster remove frees it at once"}
	}
	return finding{verdictOK, "ready", v.node + " is ready", ""}
}

// standsAside reports whether a node without a vote lacks disk space. v may be nil.
func (v *endpointReport) standsAside() bool {
	return v != nil && slices.ContainsFunc(v.failing, func(t wire.FailingTask) bool { return t.Task == "disk_space" })
}

func (v *endpointReport) checkStaleness() finding {
	switch {
	case v.staleness > maxStalenessMS && v.standsAside():
		return finding{verdictWarn, "staleness", v.node + " has stopped replicating", "free or enlarge its disk"}
	case v.staleness >= wire.Unknown:
		return finding{verdictFail, "staleness", v.node + " knows no leader", "check that the other voters run, and that this node reaches their Raft ports"}
	case v.staleness > maxStalenessMS:
		return finding{
			verdictWarn, "staleness", fmt.Sprintf("%s last heard from the leader %s ago", v.node, render.Milliseconds(v.staleness)),
			"check whether its disk or network is overloaded; readers can set max_stale_ms",
		}
	default:
		return finding{verdictOK, "staleness", fmt.Sprintf("%s last heard from the leader %s ago", v.node, render.Milliseconds(v.staleness)), ""}
	}
}

func (e *examination) checkClusterID() finding {
	ids := make(map[string]bool)
	var hidden error
	members := "all nodes"
	for _, v := range e.reports {
		if v.cluster != nil && v.cluster.ClusterID != "" {
			ids[v.cluster.ClusterID] = true
		} else if v.cluster != nil {
			members = "all nodes that have joined"
		}
		if isFromProxy(v.unseen) || clientsdk.IsDenied(v.unseen) {
			hidden = v.unseen
		}
	}
	names := slices.Sorted(maps.Keys(ids))
	switch {
	case len(names) == 0 && clientsdk.IsDenied(hidden):
		return finding{verdictWarn, "cluster", "the token may not see the state of the cluster", adviceOperatorToken}
	case len(names) == 0 && hidden != nil:
		return finding{verdictWarn, "cluster", fmt.Sprintf("a proxy hides the state of the cluster: %v", hidden), command.AskNodes}
	case len(names) == 0:
		return finding{verdictFail, "cluster", "no cluster has been bootstrapped yet", "start as many nodes as --bootstrap-expect says; each must reach another one of --join"}
	case len(names) == 1:
		return finding{verdictOK, "cluster", members + " belong to cluster " + names[0], ""}
	default:
		return finding{
			verdictFail, "cluster", "the endpoints belong to different clusters: " + strings.Join(names, ", "),
			"correct --addr or ROLLCALL_ADDR; if a node lost its disk and bootstrapped a second cluster, stop it, empty its data directory and start it with --join",
		}
	}
}

func (e *examination) checkLeader() finding {
	leaders := make(map[string]bool)
	for _, v := range e.reports {
		if v.leader != "" {
			leaders[v.leader] = true
		}
	}
	switch names := slices.Sorted(maps.Keys(leaders)); len(names) {
	case 0:
		return finding{verdictFail, "leader", "no leader is known: nothing can be written, and no lease ends", "start enough voters for a majority"}
	case 1:
		return finding{verdictOK, "leader", "the leader is " + names[0], ""}
	default:
		return finding{verdictWarn, "leader", "the nodes name different leaders: " + strings.Join(names, ", "), "run rollcall doctor again: this should end with the election"}
	}
}

func isVoter(n *wire.Node) bool { return n.Role == "leader" || n.Role == "voter" }

// recentContact is up to how long ago a node has heard from another one that runs.
const recentContact = time.Second

// isRunning reports whether a node runs: gossip sees it, Raft has heard from it just now, or
// it has answered. Raft's last contact proves nothing once the node has announced its departure.
func (e *examination) isRunning(n *wire.Node) bool {
	return n.Gossip == "alive" || e.nodes[n.ID] != nil || n.Gossip != "left" && n.LastContactMS > 0 && n.LastContactMS < recentContact.Milliseconds()
}

func (e *examination) checkQuorum(c *wire.Cluster) finding {
	voters, alive := 0, 0
	for i := range c.Nodes {
		if n := &c.Nodes[i]; isVoter(n) || n.LostVoterData {
			voters++
			if isVoter(n) && e.isRunning(n) {
				alive++
			}
		}
	}
	need := voters/2 + 1
	found := fmt.Sprintf("%d of %s alive, %d needed", alive, render.Count(uint64(voters), "voter"), need)
	switch {
	case alive < need:
		return finding{verdictFail, "quorum", found, "start the missing voters; " + e.adviseRecovery(c)}
	case alive == need && voters > 1:
		return finding{verdictWarn, "quorum", found + ": if another one fails, nothing can be written", "start the missing voters, or add one"}
	case voters == 1:
		return finding{verdictOK, "quorum", found + " (a single node: fine for development)", ""}
	default:
		return finding{verdictOK, "quorum", found, ""}
	}
}

// checkDisks reports what lacks space, and the disks that are slow.
func (e *examination) checkDisks(c *wire.Cluster) []finding {
	var slow []string
	for _, n := range c.Nodes {
		if n.DiskSlow {
			slow = append(slow, n.ID)
		}
	}

	out := checkShortages(c)
	if len(slow) > 0 {
		out = append(out, finding{
			verdictWarn, "disk", "writes to the disk take more than 200 ms on " + strings.Join(slow, ", "),
			"check what else uses the disk, or give the node a faster one",
		})
	}
	if len(out) == 0 && !slices.ContainsFunc(e.reports, (*endpointReport).standsAside) {
		out = append(out, finding{verdictOK, "disk", "the disks of all nodes have space and are fast enough", ""})
	}
	return out
}

// checkMembers names the nodes that gossip does not see as alive.
func (e *examination) checkMembers(c *wire.Cluster) (out []finding) {
	for i := range c.Nodes {
		n := &c.Nodes[i]
		if n.Gossip == "alive" {
			continue
		}
		found := fmt.Sprintf("gossip sees %s (%s) as %s", n.ID, n.Role, n.Gossip)
		switch {
		case e.refused[n.ID]:
			out = append(out, finding{verdictWarn, "node", found, "check that it has the secret of the others, and the right time"})
		case e.isRunning(n):
			out = append(out, finding{verdictWarn, "node", found + ", but it runs", "open its gossip port for both TCP and UDP"})
		case n.Role == "joining":
			out = append(out, finding{verdictWarn, "node", found + "; it has no vote", "start it again; if it was replaced, the leader removes it after dead-node-after, or now: rollcall cluster remove " + n.ID})
		case e.lacksLeader(): // without a quorum no node can be removed
			out = append(out, finding{verdictWarn, "node", found, "start it again"})
		default:
			out = append(out, finding{verdictWarn, "node", found, "start it again, or if it will not come back: rollcall cluster remove " + n.ID})
		}
	}
	return out
}

// checkJoin names the nodes that could split the cluster after losing their disks.
func checkJoin(c *wire.Cluster) (out []finding) {
	for _, id := range advice.UnsafeNodes(c) {
		out = append(out, finding{verdictWarn, "join", advice.UnsafeNode(c, id), advice.BootstrapCure(id)})
	}
	return out
}

func checkVersions(c *wire.Cluster) finding {
	nodes := make(map[string][]string) // by version
	for _, n := range c.Nodes {
		if n.Gossip == "alive" {
			nodes[n.Version] = append(nodes[n.Version], n.ID)
		}
	}
	if len(nodes) > 1 {
		return finding{verdictWarn, "version", "versions differ: " + listByValue(nodes), cluster.AdviseUpgrade(c)}
	}
	return finding{verdictOK, "version", listByValue(nodes), ""}
}

func checkLag(c *wire.Cluster) finding {
	newest := uint64(0)
	for _, n := range c.Nodes {
		newest = max(newest, n.Applied)
	}
	var behind []string
	for _, n := range c.Nodes {
		stale := n.StalenessMS != nil && *n.StalenessMS > maxLagMS && *n.StalenessMS != wire.Unknown
		if n.Gossip == "alive" && (n.Applied+maxLagEntries < newest || stale && n.Applied < newest) {
			behind = append(behind, fmt.Sprintf("%s by %d entries", n.ID, newest-n.Applied))
		}
	}
	if len(behind) > 0 {
		return finding{verdictWarn, "replication", "behind: " + strings.Join(behind, ", "), "wait; if a node does not catch up, check its disk and network"}
	}
	return finding{verdictOK, "replication", "all nodes keep up", ""}
}

// checkClocks compares the clocks of the nodes. No lease depends on them, but the
// times in answers do.
func (e *examination) checkClocks() finding {
	var least, most *endpointReport
	for _, v := range e.nodes {
		if least == nil || v.skew < least.skew {
			least = v
		}
		if most == nil || v.skew > most.skew {
			most = v
		}
	}
	if apart := most.skew - least.skew; apart > maxClockSkew {
		return finding{
			verdictWarn, "clocks", fmt.Sprintf("the clock of %s is about %s ahead of the clock of %s", most.node, apart.Round(time.Second), least.node),
			"synchronize them with NTP; no lease depends on them, but the times in responses, TLS certificates and the expiry of tokens do",
		}
	}
	return finding{verdictOK, "clocks", "the nodes' clocks agree", ""}
}

// dataFiles are the files that every data directory has, unless it is empty.
var dataFiles = []string{"node.json", "raft.db", "state.db", "snapshots"}

func checkDataDir(dir string) []finding {
	entries, err := os.ReadDir(dir)
	if os.IsNotExist(err) || (err == nil && len(entries) == 0) {
		return []finding{{verdictOK, "data", dir + " is missing or empty: a node with this directory joins as a new one", ""}}
	}
	if err != nil {
		return []finding{{verdictFail, "data", fmt.Sprintf("%s cannot be read: %v", dir, err), "make the user that runs the node its owner"}}
	}
	files := checkFiles(dir)
	if owners := checkOwners(dir); owners != nil {
		files = append(slices.DeleteFunc(files, func(f finding) bool { return f.Verdict == verdictOK }), owners...)
	}
	return slices.Concat(files, checkFence(dir), []finding{checkSpace(dir)})
}

func checkFence(dir string) []finding {
	switch by, err := membership.FencedBy(dir); {
	case errors.Is(err, os.ErrPermission):
		return []finding{{verdictWarn, "data", err.Error(), "run rollcall doctor as the user that runs the node"}}
	case err != nil:
		return []finding{{verdictFail, "data", err.Error(), ""}}
	case by != "":
		return []finding{{verdictFail, "data", fmt.Sprintf("%s holds a second cluster, so its node refuses to start: %s lists that node", dir, by), membership.FenceRemedy}}
	}
	return nil
}

func checkFiles(dir string) (out []finding) {
	for _, name := range dataFiles {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			out = append(out, finding{
				verdictFail, "data", fmt.Sprintf("%s lacks %s", dir, name),
				"restore the missing file, or empty the whole directory so that the node joins as a new one",
			})
		}
	}
	if len(out) > 0 {
		return out
	}
	return checkContents(dir)
}

func checkSpace(dir string) finding {
	free, total, err := disk.Space(dir)
	if err != nil || total == 0 {
		return finding{verdictWarn, "disk", fmt.Sprintf("the free space of %s is not known: %v", dir, err), ""}
	}

	// A running node also counts the space for a copy of its state, and reports that as a shortage.
	found := fmt.Sprintf("%s of %s are free on the disk of %s", humanize.IBytes(free), humanize.IBytes(total), dir)
	switch {
	case free < min(total/20, 64<<20):
		return finding{verdictFail, "disk", found + ", which is too little for a node", "free some space"}
	case disk.IsLow(free, total):
		return finding{verdictWarn, "disk", found, "free some space: if most voters lack it, grants are refused"}
	default:
		return finding{verdictOK, "disk", found, ""}
	}
}

// checkRulesLevel warns of nodes that hold the rules level down.
func checkRulesLevel(c *wire.Cluster) []finding {
	if c.RulesBlocked == nil {
		return nil
	}
	problem, advice := cluster.ExplainBlockedRules(c)
	return []finding{{verdictWarn, "rules", problem, advice}}
}
