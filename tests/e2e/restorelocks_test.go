//go:build e2e

package e2e_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestRestoreStartsNoSecondHolder(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	leader := c.leader(t)
	away, backup := c.others(leader)[0], filepath.Join(t.TempDir(), "backup")
	c.must(t, "cluster", "backup", backup)
	away.kill() // it has to find the holder by replaying the log
	holder, a := register(leader.endpoint(), "job:a", wire.Registration{Lock: "job", TTLMS: 3_600_000})
	if _, b := register(leader.endpoint(), "brief:a", wire.Registration{Lock: "brief", TTLMS: 1000}); !a.ok() || !b.ok() {
		t.Fatal(a, b)
	}
	cluster{leader}.must(t, "cluster", "restore", "--yes", backup)
	wantBlocked := func(p *process) {
		t.Helper()
		if out, code := (cluster{p}).command("lock", "job", "--wait", "0", "--", "true"); code != 75 {
			t.Fatalf("a second contender exits with %d: %s", code, out)
		}
		if out := (cluster{p}).must(t, "locks", "job"); !strings.Contains(out, "job:a") {
			t.Fatalf("the slot is not listed: %s", out)
		}
	}
	wantBlocked(leader)
	c.must(t, "lock", "brief", "--wait", patience.String(), "--", "true")

	leader.kill()
	away.start()
	leader.start()
	c.awaitReady(t, patience)
	for _, p := range c {
		wantBlocked(p)
	}
	insist("DELETE", away.endpoint(), fmt.Sprint("/v1/leases/job:a?epoch=", holder.Epoch), nil, nil)
	c.must(t, "lock", "job", "--wait", "0", "--", "true")
}
