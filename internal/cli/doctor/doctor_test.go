package doctor

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/sdk/transport"
	"github.com/rollcall/rollcall/raftstore/datadir"
)

var rollcall = clitest.Of(Commands)

// healthyCluster returns the answers of three healthy nodes.
func healthyCluster() *examination {
	cluster := func() *wire.Cluster {
		c := &wire.Cluster{ClusterID: "c1", Leader: "n1", Term: 2}
		for _, id := range []string{"n1", "n2", "n3"} {
			c.Nodes = append(c.Nodes, wire.Node{ID: id, Role: "voter", Gossip: "alive", Applied: 100, Version: "v1"})
		}
		c.Nodes[0].Role = "leader"
		return c
	}
	e := newExamination()
	for _, id := range []string{"n1", "n2", "n3"} {
		e.addReport(&endpointReport{addr: "http://" + id, node: id, leader: "n1", staleness: 12, cluster: cluster()})
	}
	return e
}

// kill makes a node dead: no other one sees it, and it does not answer.
func (e *examination) kill(i int) {
	n := &e.reports[0].cluster.Nodes[i]
	n.Gossip, n.LastContactMS = "dead", 60_000
	delete(e.nodes, n.ID)
}

func TestDoctorCountsAVoterThatJustStoppedAsDown(t *testing.T) {
	for gossip, lastContactMS := range map[string]int64{"left": 500, "suspect": 2000, "dead": 4000} {
		e := healthyCluster()
		e.kill(2)
		c := e.reports[0].cluster
		c.Nodes[2].Gossip, c.Nodes[2].LastContactMS = gossip, lastContactMS
		if got := fmt.Sprint(e.findings()); !strings.Contains(got, "2 of 3 voters") || strings.Contains(got, "but it runs") {
			t.Error(got)
		}
	}
}

// TestDoctorAdvisesWhatCanBeDone: a node that runs must not be removed, and without a quorum
// none can be.
func TestDoctorAdvisesWhatCanBeDone(t *testing.T) {
	advice := func(harm func(*examination)) (text string) {
		e := healthyCluster()
		harm(e)
		for _, f := range e.findings() {
			text += f.Do + "\n"
		}
		return text
	}
	if text := advice(func(e *examination) { e.kill(2) }); !strings.Contains(text, "rollcall cluster remove n3") {
		t.Errorf("a dead node of three: %s", text)
	}
	if text := advice(func(e *examination) { e.reports[0].cluster.Nodes[2].Gossip = "dead" }); strings.Contains(text, "remove") {
		t.Errorf("a node that gossip alone does not reach: %s", text)
	}
	text := advice(func(e *examination) {
		e.kill(1)
		e.kill(2)
		for _, v := range e.reports {
			v.leader, v.cluster.Leader = "", ""
		}
	})
	if strings.Contains(text, "cluster remove") || !strings.Contains(text, "rollcall cluster recover") {
		t.Errorf("no quorum: %s", text)
	}
}

func TestDoctorPassesAHealthyCluster(t *testing.T) {
	e := healthyCluster()
	for _, f := range e.findings() {
		if f.Verdict != verdictOK || f.Do != "" {
			t.Errorf("%+v", f)
		}
	}
	if err := doctorError(e.findings(), e); err != nil {
		t.Error(err)
	}
}

func TestDoctorFindsProblems(t *testing.T) {
	for name, test := range map[string]struct {
		harm    func(*examination)
		verdict string
		found   string
		code    int
	}{
		"endpoint down": {
			func(e *examination) { e.addReport(&endpointReport{addr: "http://n4", err: errors.New("refused")}) },
			verdictFail, "http://n4 does not respond", exit.Failed,
		},
		"node known from others only": {
			func(e *examination) {
				e.addReport(&endpointReport{addr: "http://n4:7700", knownAs: "n4", err: errors.New("refused")})
			},
			verdictWarn, "node n4 does not respond", exit.Done,
		},
		"host refused": {
			func(e *examination) {
				e.addReport(&endpointReport{addr: "http://proxy", err: wire.NewProblem(wire.CodeForbidden, "the Host is unknown")})
			},
			verdictFail, "refuses requests to this address", exit.Failed,
		},
		"token missing": {
			func(e *examination) {
				e.addReport(&endpointReport{addr: "http://proxy", err: &transport.StatusError{Status: 401}})
			},
			verdictFail, "a proxy responds at http://proxy", exit.Failed,
		},
		"readiness hidden": {
			func(e *examination) { e.reports[1].unready = &transport.StatusError{Status: 404} },
			verdictWarn, "a proxy hides whether n2 is ready", exit.Done,
		},
		"cluster hidden": {
			func(e *examination) {
				for _, v := range e.reports {
					v.cluster, v.unseen = nil, &transport.StatusError{Status: 404}
				}
			},
			verdictWarn, "a proxy hides the state of the cluster", exit.Done,
		},
		"not ready": {
			func(e *examination) { e.reports[1].unready = errors.New("catching up") },
			verdictFail, "n2 is not ready", exit.Failed,
		},
		"stale": {
			func(e *examination) { e.reports[2].staleness = 5_000 },
			verdictWarn, "n3 last heard from the leader 5s ago", exit.Done,
		},
		"no leader": {func(e *examination) {
			for _, v := range e.reports {
				v.leader, v.cluster.Leader, v.staleness = "", "", wire.Unknown
			}
		}, verdictFail, "no leader is known", exit.NoQuorum},
		"leaders differ": {
			func(e *examination) { e.reports[2].leader = "n2" },
			verdictWarn, "different leaders: n1, n2", exit.Done,
		},
		"clusters differ": {
			func(e *examination) { e.reports[2].cluster.ClusterID = "c2" },
			verdictFail, "different clusters: c1, c2", exit.Failed,
		},
		"one voter dead": {
			func(e *examination) { e.kill(2) },
			verdictWarn, "2 of 3 voters alive, 2 needed: if another one fails, nothing can be written", exit.Done,
		},
		"two voters dead": {func(e *examination) {
			e.kill(1)
			e.kill(2)
		}, verdictFail, "1 of 3 voters alive", exit.Failed},
		"gossip blocked": {
			func(e *examination) { e.reports[0].cluster.Nodes[2].Gossip = "dead" },
			verdictWarn, "gossip sees n3 (voter) as dead, but it runs", exit.Done,
		},
		"a full disk": {
			func(e *examination) { e.reports[0].cluster.Nodes[1].DiskFull = true },
			verdictWarn, "the disk is nearly full on n2", exit.Done,
		},
		"a shortage that refuses nothing": {
			func(e *examination) {
				e.reports[0].cluster.Shortages = []wire.Shortage{{Node: "n2", Resource: wire.ResourceMemory}}
			},
			verdictWarn, "the memory of n2 (0 B) is running out of space", exit.Done,
		},
		"a shortage that refuses mail": {
			func(e *examination) {
				e.reports[0].cluster.Shortages = []wire.Shortage{{Resource: wire.ResourceMailBytes, Refuses: wire.RefusesMail}}
			},
			verdictFail, "messages are refused, because the limit --mail-bytes", exit.Failed,
		},
		"a slow disk": {
			func(e *examination) { e.reports[0].cluster.Nodes[2].DiskSlow = true },
			verdictWarn, "more than 200 ms on n3", exit.Done,
		},
		"full disks of most voters": {func(e *examination) {
			e.reports[0].cluster.Nodes[0].DiskFull, e.reports[0].cluster.Nodes[1].DiskFull = true, true
			e.reports[0].cluster.Shortages = []wire.Shortage{
				{Node: "n1", Resource: wire.ResourceDisk, Refuses: wire.RefusesGrants},
				{Node: "n2", Resource: wire.ResourceDisk, Refuses: wire.RefusesGrants},
			}
		}, verdictFail, "registrations and messages are refused, because the disk of n2", exit.Failed},
		"versions differ": {
			func(e *examination) { e.reports[0].cluster.Nodes[2].Version = "v2" },
			verdictWarn, "v1 on n1, n2; v2 on n3", exit.Done,
		},
		"lagging": {
			func(e *examination) { e.reports[0].cluster.Nodes[0].Applied = 100_000 },
			verdictWarn, "n2 by 99900 entries, n3 by 99900 entries", exit.Done,
		},
		"clocks differ": {
			func(e *examination) { e.reports[1].skew = time.Minute },
			verdictWarn, "the clock of n2 is about 1m0s ahead", exit.Done,
		},
	} {
		t.Run(name, func(t *testing.T) {
			e := healthyCluster()
			test.harm(e)
			found := false
			for _, f := range e.findings() {
				found = found || f.Verdict == test.verdict && strings.Contains(f.Found, test.found) && f.Do != ""
			}
			if !found {
				t.Errorf("no %s of %q in %+v", test.verdict, test.found, e.findings())
			}
			if code := exit.Code(doctorError(e.findings(), e)); code != test.code {
				t.Errorf("exit code %d, want %d", code, test.code)
			}
		})
	}
}

func TestDoctorVerifiesTheLogOfAStoppedNode(t *testing.T) {
	dir := t.TempDir()
	d, err := datadir.Open(dir, "n1")
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	if f := checkFiles(dir); f[0].Verdict != verdictOK {
		t.Errorf("sound: %+v", f)
	}
	if err := os.Truncate(filepath.Join(dir, "raft.db"), 5000); err != nil {
		t.Fatal(err)
	}
	if f := checkFiles(dir); f[0].Verdict != verdictFail || !strings.Contains(f[0].Found, "raft.db: damaged") {
		t.Errorf("truncated: %+v", f)
	}
}

func TestDoctorChecksADataDirectory(t *testing.T) {
	dir := t.TempDir()
	if f := checkDataDir(dir); len(f) != 1 || f[0].Verdict != verdictOK {
		t.Errorf("empty: %+v", f)
	}
	for _, name := range []string{"node.json", "raft.db", "snapshots"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if f := checkDataDir(dir); f[0].Verdict != verdictFail || !strings.Contains(f[0].Found, "lacks state.db") {
		t.Errorf("incomplete: %+v", f)
	}
}

func TestDoctorCountsNoWaitingNodeAsAMember(t *testing.T) {
	e := healthyCluster()
	e.reports = append(e.reports, &endpointReport{node: "n4", cluster: &wire.Cluster{}})

	const want = "all nodes that have joined belong to cluster"
	if got := e.checkClusterID().Found; !strings.Contains(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestDoctorDoesNotQuoteAPasswordInAnAddress(t *testing.T) {
	const password = "swordfish"
	t.Setenv("ROLLCALL_ADDR", "http://ann:"+password+",x@127.0.0.1:1")

	out, errOut := rollcall.Run(t, exit.Usage, "doctor")
	if got := out + errOut; strings.Contains(got, password) {
		t.Errorf("got %q, want an error without the password", got)
	}
}
