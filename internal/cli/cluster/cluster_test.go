package cluster

import (
	"io"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

var rollcall = clitest.Of(Commands)

// TestTransferPrintsWhyTheLeaderStays: there is a leader, so "no leader" would
// mislead.
func TestTransferPrintsWhyTheLeaderStays(t *testing.T) {
	clitest.StartFake(t, map[string]string{
		"POST /v1/cluster/transfer": `{"status":503,"code":"no_leader","detail":"n1 remains the leader: n2 has a nearly full disk"}`,
	})
	if _, said := rollcall.Run(t, exit.NoQuorum, "cluster", "transfer"); said != "rollcall: n1 remains the leader: n2 has a nearly full disk\n" {
		t.Errorf("said %q", said)
	}
}

// TestTransferNamesTheNode: the command and the SDK send the id of the node that is to
// lead.
func TestTransferNamesTheNode(t *testing.T) {
	f := clitest.StartFake(t, map[string]string{"POST /v1/cluster/transfer": `{"leader":"n2"}`})
	if said, _ := rollcall.Run(t, 0, "cluster", "transfer", "n2"); said != "n2 leads now.\n" {
		t.Errorf("said %q", said)
	}
	c, err := clientsdk.New(clientsdk.ConfigFromEnv())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := admin.New(c).TransferTo(t.Context(), "n2"); err != nil {
		t.Error(err)
	}
	if want := "POST /v1/cluster/transfer to=n2"; len(f.RequestLines()) != 2 || f.RequestLines()[0] != want || f.RequestLines()[1] != want {
		t.Errorf("asked %q", f.RequestLines())
	}
}

func TestClusterTable(t *testing.T) {
	cluster := &wire.Cluster{
		ClusterID: "c1", Leader: "n1", Term: 3, Revision: 4711,
		Nodes: []wire.Node{
			{ID: "n1", HTTPAddr: "n1:7700", RaftAddr: "n1:7701", Role: "leader", Gossip: "alive", Applied: 4800, Version: "v1"},
			{ID: "n2", HTTPAddr: "n2:7700", RaftAddr: "n2:7701", Role: "voter", Gossip: "dead", Applied: 4700, LastContactMS: 65_000, Version: "v1", DiskFull: true},
			{ID: "e1", HTTPAddr: "e1:7700", RaftAddr: "e1:7701", Role: "edge", Gossip: "alive", LastContactMS: wire.Unknown, DiskSlow: true},
		},
		Shortages: []wire.Shortage{{Node: "n1", Resource: wire.ResourceMemory, SizeBytes: 1 << 30, TakenBy: wire.TakenByLeases, TakenBytes: 1 << 29}},
	}
	clitest.CheckText(t, func(w io.Writer) error { return printCluster(w, cluster, true) }, `
cluster c1, leader n1, term 3, revision 4711

NODE  ROLE    GOSSIP  HTTP     RAFT     APPLIED  LAST CONTACT  VERSION
n1    leader  alive   n1:7700  n1:7701  4800     0s ago        v1
n2    voter   dead    n2:7700  n2:7701  4700     1m5s ago      v1
e1    edge    alive   e1:7700  e1:7701  0        unknown       -

n2: its disk is nearly full

e1: its disk is slow, writes take more than 200 ms

the memory of n1 (1.0 GiB) is running out of space, and the largest part is leases (512 MiB): end unused leases, or give the node more memory
`)
}

func TestStatusExplainsNodesWithoutAVote(t *testing.T) {
	for node, want := range map[string]string{
		`"role":"joining","gossip":"alive"`:                                    "n4 has no vote: it is a spare",
		`"role":"joining","gossip":"dead"`:                                     "has lost its vote while away",
		`"role":"edge","gossip":"alive","disk_full":true,"staleness_ms":60000`: "n4 has stopped replicating and refuses clients",
		`"role":"edge","gossip":"alive","disk_full":true,"staleness_ms":50`:    "",
		`"role":"voter","gossip":"dead"`:                                       "",
	} {
		clitest.StartFake(t, map[string]string{"GET /v1/cluster": `{"cluster_id":"c1","leader":"n1","nodes":[{"id":"n4",` + node + `}]}`})
		if out, note := rollcall.RunOnTerminal(t, 0, "cluster", "status"); !strings.Contains(note, want) || want == "" && note != "" || strings.Contains(out, "rollcall:") {
			t.Errorf("%s: stdout %q, stderr %q", node, out, note)
		}
		isFault := want != "" && !strings.Contains(want, "is a spare")
		if _, note := rollcall.Run(t, 0, "cluster", "status"); (note != "") != isFault {
			t.Errorf("%s in a pipe: stderr %q", node, note)
		}
		if _, note := rollcall.RunOnTerminal(t, 0, "cluster", "status", "-o", "json"); note != "" {
			t.Errorf("%s as JSON: stderr %q", node, note)
		}
	}
}

func TestStatusLeavesTheRevisionOut(t *testing.T) {
	clitest.CheckText(t, func(w io.Writer) error {
		return printCluster(w, &wire.Cluster{ClusterID: "c1", Leader: "n1", Term: 3, Revision: 4711}, false)
	}, `
cluster c1, leader n1, term 3

NODE  ROLE  GOSSIP  HTTP  RAFT  APPLIED  LAST CONTACT  VERSION
`)
}

func TestClusterStatusShowsHeldLeases(t *testing.T) {
	holds := []wire.Held{
		{NS: "default", Service: "web", Held: 40, Reason: "40 of 100 fell silent", SinceMS: 12_000, EndsMS: 108_000},
		{NS: "acme", Held: 3, Reason: "3 of 9 fell silent", SinceMS: 125_000},
	}
	clitest.CheckText(t, func(w io.Writer) error { return printHolds(w, holds) }, `

Leases that are held instead of ended, because too many fell silent at once (rollcall cluster release ends them):

NAMESPACE  SERVICE  HELD  SINCE     ENDS IN  REASON
default    web      40    12s ago   1m48s    40 of 100 fell silent
acme       -        3     2m5s ago  0s       3 of 9 fell silent
`)
	clitest.CheckText(t, func(w io.Writer) error { return printHolds(w, nil) }, "")
}

func TestStatusPrefersANodeThatBelongsToACluster(t *testing.T) {
	serve := func(view string) string {
		server := httptest.NewServer(&clitest.FakeNode{Responses: map[string]string{"GET /v1/cluster": view}})
		t.Cleanup(server.Close)
		return server.URL
	}
	const blank = `{"nodes":[{"id":"n1","role":"joining"},{"id":"n2","role":"joining"}]}`
	emptied := serve(blank) + "," + serve(blank)
	member := serve(`{"cluster_id":"c1","nodes":[{"id":"n1","role":"voter"},{"id":"n2","role":"joining","lost_voter_data":true}]}`)
	for range 20 { // the client starts at a random endpoint
		out, _ := rollcall.Run(t, exit.NoQuorum, "cluster", "status", "--addr", emptied+","+member)
		if !strings.HasPrefix(out, "cluster c1") || !strings.Contains(out, "n2: it was a voter") {
			t.Fatalf("with a member:\n%s", out)
		}
	}
	if out, _ := rollcall.Run(t, exit.NoQuorum, "cluster", "status", "--addr", emptied); !strings.Contains(out, "before you empty") {
		t.Errorf("without a member:\n%s", out)
	}
}
