//go:build e2e

package e2e_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/advice"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// TestGrownClusterSurvivesTheDiskOfItsFirstNode follows "To grow" of the manual, with the new nodes started too early.
func TestGrownClusterSurvivesTheDiskOfItsFirstNode(t *testing.T) {
	if !testenv.Full() {
		t.Skip("needs FULL=1; internal/node follows the same steps in virtual time")
	}
	t.Parallel()

	first := newProcess(t, "n1", "--bootstrap-expect", "1")
	c := cluster{first, newProcess(t, "n2", "--join", first.goss), newProcess(t, "n3", "--join", first.goss)}
	for _, p := range c {
		p.start()
	}
	c[:1].awaitReady(t, 20*time.Second)

	started, holder := filepath.Join(t.TempDir(), "started"), clustertest.NewProcess(t, "holder")
	if err := holder.Start(c.clientCommand("lock", "job", "--ttl", "5m", "--", "sh", "-c", `touch "$0"; exec sleep 600`, started)); err != nil {
		t.Fatal(err)
	}
	eventually(t, 20*time.Second, "the lock is held", func() bool {
		_, err := os.Stat(started)
		return err == nil
	})

	cure := advice.BootstrapCure("n1")
	expectCure := func(p *process, args ...string) {
		eventually(t, 20*time.Second, strings.Join(args, " ")+" on "+p.id+" gives the flags", func() bool {
			out, _ := cluster{p}.command(args...)
			return strings.Contains(out, cure) && strings.Contains(p.log(), cure)
		})
	}
	expectCure(c[1], "healthcheck")
	for _, p := range c[:2] {
		expectCure(p, "cluster", "status")
		expectCure(p, "doctor")
	}

	first.stop()
	first.args = []string{"--join", c[1].goss + "," + c[2].goss}
	first.start()
	c.voters(t, 3)
	c.awaitReady(t, 20*time.Second)
	id := first.view().ClusterID

	first.kill()
	first.dir = t.TempDir()
	first.start()
	c[:1].awaitReady(t, 30*time.Second)
	if got := first.view().ClusterID; got != id {
		t.Errorf("got cluster %s, want %s", got, id)
	}
	if out, code := c[:1].command("lock", "job", "--wait", "0", "--", "true"); code != 75 {
		t.Errorf("a second contender: got exit code %d (%s), want 75", code, out)
	}
}
