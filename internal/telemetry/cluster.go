package telemetry

import (
	"runtime"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/registry/core"
)

var (
	buildInfo    = describe("build_info", "Always 1; the labels name the versions of rollcall and Go.", "version", "go_version")
	clusterInfo  = describe("cluster_info", "Always 1; the labels name this node and its cluster. Absent until the node belongs to a cluster.", "cluster_id", "node")
	hasLeader    = describe("has_leader", "1 while this node knows a leader, else 0.")
	voters       = describe("voters", "Voters in Raft's configuration, as this node knows it.")
	healthy      = describe("voters_healthy", "Voters that have not announced a stop and have confirmed within 3 s that they are up to date, including the leader. Only the serving leader has it.")
	voterHealthy = describe("voter_healthy", "1 if the voter with this node name is healthy as in rollcall_voters_healthy, else 0. It includes two of five that have lost their votes while absent. Only the serving leader has it.", "voter")
	tolerance    = describe("failure_tolerance", "How many more voters may fail before the majority is lost; never below 0. Only the serving leader has it.")
	foreignNodes = describe("foreign_nodes", "Nodes of another cluster that are alive in gossip, or with which a peer connection was refused in the last minute. Nodes with another secret cannot be identified and do not count.")
	commitAge    = describe("last_commit_age_seconds", "Time since this node last applied a committed entry; an idle leader commits one every 10 s. "+
		"From a start until the node has caught up with a leader, the wall-clock age of the newest entry in its state, or its uptime if it has none.")
	rulesLevel     = describe("rules_level", "Rules level that this node's replica follows.")
	rulesSupported = describe("rules_level_supported", "Highest rules level that this node's version supports.")
)

// ClusterState is what a node knows of itself and its cluster.
type ClusterState struct {
	Node, Version string
	ClusterID     string // "" until the node belongs to a cluster
	HasLeader     bool
	Voters        int
	HealthyVoters int
	VoterHealth   map[string]bool // by node name
	KnowsHealth   bool            // HealthyVoters and VoterHealth are valid
	ForeignNodes  int
	CommitAge     time.Duration
	Rules         uint32
}

// Cluster is a collector that reads the ClusterState at each scrape.
type Cluster func() ClusterState

// Describe implements prometheus.Collector.
func (Cluster) Describe(ch chan<- *prometheus.Desc) {
	send(ch, buildInfo, clusterInfo, hasLeader, voters, healthy, voterHealthy, tolerance, foreignNodes, commitAge, rulesLevel, rulesSupported)
}

// Collect implements prometheus.Collector.
func (read Cluster) Collect(ch chan<- prometheus.Metric) {
	s := read()
	ch <- gauge(buildInfo, 1, s.Version, runtime.Version())
	if s.ClusterID != "" {
		ch <- gauge(clusterInfo, 1, s.ClusterID, s.Node)
	}
	ch <- gauge(hasLeader, oneIf(s.HasLeader))
	ch <- gauge(voters, s.Voters)
	if s.KnowsHealth {
		ch <- gauge(healthy, s.HealthyVoters)
		ch <- gauge(tolerance, max(0, s.HealthyVoters-(s.Voters/2+1)))
		for name, ok := range s.VoterHealth {
			ch <- gauge(voterHealthy, oneIf(ok), name)
		}
	}
	ch <- gauge(foreignNodes, s.ForeignNodes)
	ch <- gauge(commitAge, s.CommitAge.Seconds())
	ch <- gauge(rulesLevel, s.Rules)
	ch <- gauge(rulesSupported, uint32(core.LatestRules))
}

func oneIf(b bool) int {
	if b {
		return 1
	}
	return 0
}
