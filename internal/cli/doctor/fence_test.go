package doctor

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func asksForJoin(f finding) bool { return f.Verdict != verdictOK && strings.Contains(f.Do, "--join") }

func TestDoctorAsksForJoinOnTheFirstNode(t *testing.T) {
	e := healthyCluster()
	c := e.clusterView()
	c.Nodes[0].BootstrapsAlone = true
	if found := e.findings(); !slices.ContainsFunc(found, asksForJoin) || doctorError(found, e) != nil {
		t.Errorf("three nodes: want a warning in %v", found)
	}
	c.Nodes = c.Nodes[:1]
	if found := e.findings(); slices.ContainsFunc(found, asksForJoin) {
		t.Errorf("a single node: %v", found)
	}
}

func TestDoctorNamesTheNodesThatWaitForTheFirstOne(t *testing.T) {
	e := healthyCluster()
	c := e.clusterView()
	c.Nodes[0].BootstrapsAlone, c.Nodes[0].AdmitsNoVoter = true, true
	c.Nodes[1].Role, c.Nodes[2].Role = "joining", "edge"

	got := fmt.Sprint(e.findings())
	if want := "wait to be admitted: " + c.Nodes[1].ID + " restart " + c.Nodes[0].ID; !strings.Contains(got, want) || strings.Contains(got, "spare") {
		t.Errorf("got %s, want %q and no spare", got, want)
	}

	waiting := e.nodes[c.Nodes[1].ID]
	waiting.unready = errors.New("no cluster")
	if found := e.checkServing(waiting.node); len(found) != 1 || !asksForJoin(found[0]) {
		t.Errorf("the waiting node: got %v, want only the advice on --join", found)
	}

	c.Nodes[1].Role = "edge"
	if found := e.findings(); slices.ContainsFunc(found, asksForJoin) {
		t.Errorf("a single node with edges: got %v, want no advice on --join", found)
	}
}

func TestDoctorExplainsAFencedDirectory(t *testing.T) {
	dir, record := t.TempDir(), []byte(`cluster "c2" implicit true fenced-by "node n2 of cluster c1"`)
	record = fmt.Appendf(record, " %08x\n", crc32.Checksum(record, crc32.MakeTable(crc32.Castagnoli)))
	if err := os.WriteFile(filepath.Join(dir, "origin"), record, 0o600); err != nil {
		t.Fatal(err)
	}
	if found := checkDataDir(dir); !slices.ContainsFunc(found, asksForJoin) {
		t.Errorf("no remedy in %v", found)
	}
}
