package node

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/node/config"
)

func TestScheduledBackupsNeedAQuorum(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		shared := t.TempDir()
		for i := 1; i <= 3; i++ {
			c.startNodeAt(testNodeID(i), testHost(i), config.Config{BootstrapExpect: 3, Backups: config.Backups{Dir: shared, Interval: 9 * time.Second, Keep: 2}})
		}
		c.awaitReady()
		filesOf := func(r *runningNode) []string {
			names, _ := filepath.Glob(filepath.Join(shared, "rollcall-*-"+r.name+"-*.backup"))
			return names
		}
		sleep(26 * time.Second)
		times := make(map[string]bool)
		for _, r := range c.nodes {
			if len(filesOf(r)) != 2 {
				t.Fatalf("%s keeps %v, want two files", r.name, filesOf(r))
			}
			for _, name := range filesOf(r) {
				times[name[strings.LastIndex(name, "-"):]] = true
			}
		}
		if len(times) != 6 {
			t.Errorf("nodes made backups in the same second: %v", times)
		}

		cut := c.awaitLeader()
		c.isolateNode(cut)
		sleep(time.Second)
		before := filesOf(cut)
		sleep(25 * time.Second)
		if got := filesOf(cut); !slices.Equal(got, before) {
			t.Errorf("without a quorum, the files changed from %v to %v", before, got)
		}
		if metrics := c.mustRequest(cut, "GET", "/metrics", nil, 200).body; !strings.Contains(string(metrics), "\nrollcall_backup_failing 1\n") {
			t.Error("the metrics do not show the failure")
		}
		c.reconnectNode(cut)
		c.awaitReady()
		sleep(10 * time.Second)
		if slices.Equal(filesOf(cut), before) {
			t.Error("backups did not resume with the quorum")
		}
	})
}
