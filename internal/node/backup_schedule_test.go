package node

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestScheduledBackupsNeedAQuorum(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		shared := t.TempDir()
		for i := 1; i <= 3; i++ {
			c.startNodeAt(testNodeID(i), testHost(i), Config{BootstrapExpect: 3, Backups: Backups{Dir: shared, Interval: 9 * time.Second, Keep: 2}})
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

func TestBackupSettingsAreChecked(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	for _, c := range []struct {
		backups Backups
		want    string
	}{
		{Backups{Dir: data + "-backups", Keep: 3}, ""},
		{Backups{Dir: filepath.Dir(data)}, ""},
		{Backups{Dir: data}, "inside data-dir"},
		{Backups{Dir: data + "/../data/backups"}, "inside data-dir"},
	} {
		err := CheckConfig(Config{NodeID: "n1", DataDir: data, Backups: c.backups})
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got %v, want %q", c.backups, err, c.want)
		}
	}
}
