package gossip

import (
	"log/slog"
	"testing"
	"time"

	"github.com/rollcall/rollcall/gossip/gossiptest"
	"github.com/rollcall/rollcall/internal/lib/demote"
)

// TestAMistypedJoinNameIsReportedAfterTheStart: by then no node is missing, which alone would end
// the lookups.
func TestAMistypedJoinNameIsReportedAfterTheStart(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var j journal
		network, started := gossiptest.NewMemory(), time.Now()
		log := demote.New(j.logger(), func(slog.Record) string {
			if time.Since(started) < 20*time.Second {
				return "starting"
			}
			return ""
		})

		defer pass(time.Minute)
		for _, config := range []Config{
			{Local: Local{Node: "n1"}, Transport: network.Transport(addr(1))},
			{Local: Local{Node: "n2"}, Transport: network.Transport(addr(2)), Join: []string{addr(1), "typo.example"}, Resolver: &names{}, Logger: log},
		} {
			g, err := Open(config)
			if err != nil {
				t.Fatal(err)
			}
			defer g.Close()
		}

		const warning = `level=WARN msg="cannot resolve a join address`
		if pass(10 * time.Second); j.count(warning) != 0 {
			t.Error("warned during the start")
		}
		if pass(30 * time.Second); j.count(warning) != 1 {
			t.Errorf("warned %d times after the start, want once", j.count(warning))
		}
	})
}
