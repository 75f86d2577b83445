package cluster

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/clitest"
)

func TestRemoveNotesThatNoFailureIsTolerated(t *testing.T) {
	// The nodes are n0, n1 and so on, and n0 is removed.
	for nodes, want := range map[string]string{
		"voter leader voter":            "2 of 2 voters alive and 2 needed, the cluster tolerates no failure",
		"voter leader edge edge":        "1 of 1 voter alive and 1 needed",
		"voter leader voter voter dead": "3 of 4 voters alive and 3 needed",
		"dead leader voter voter":       "",
		"voter leader voter joining":    "",
		"edge leader":                   "",
		"":                              "", // the node does not list the members
	} {
		t.Run(nodes, func(t *testing.T) {
			responses := map[string]string{"DELETE /v1/cluster/nodes/n0": "{}"}
			var c wire.Cluster
			for i, role := range strings.Fields(nodes) {
				n := wire.Node{ID: fmt.Sprint("n", i), Role: role, Gossip: "alive"}
				if role == "dead" {
					n.Role, n.Gossip = "voter", "dead"
				}
				c.Nodes = append(c.Nodes, n)
			}
			if body, err := json.Marshal(c); err == nil && nodes != "" {
				responses["GET /v1/cluster"] = string(body)
			}
			clitest.StartFake(t, responses)
			out, note := rollcall.Run(t, 0, "cluster", "remove", "n0")
			if out != "n0 is removed.\n" || !strings.Contains(note, want) || (note == "") != (want == "") {
				t.Errorf("stdout %q, stderr %q, want the note %q", out, note, want)
			}
		})
	}
}
