package doctor

import (
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestNodeThatStaysAFewEntriesBehindIsNamed(t *testing.T) {
	for staleness, want := range map[int64]bool{50: false, 6000: true, wire.Unknown: false} {
		got := checkLag(&wire.Cluster{Nodes: []wire.Node{
			{ID: "n1", Gossip: "alive", Applied: 700},
			{ID: "n2", Gossip: "alive", Applied: 400, StalenessMS: &staleness},
		}})
		if (got.Verdict == verdictWarn) != want {
			t.Errorf("at a staleness of %d ms: %+v", staleness, got)
		}
	}
}
