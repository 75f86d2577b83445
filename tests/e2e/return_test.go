//go:build e2e

package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// TestNobodyLeavesWhileACrowdReturns takes the nodes away from under ROLLCALL_PEOPLE people, who then all
// connect again over TLS. It needs the whole machine, so only `make test-crowd` runs it.
func TestNobodyLeavesWhileACrowdReturns(t *testing.T) {
	size := int(fromEnv(t, "ROLLCALL_PEOPLE", 0))
	if size == 0 {
		t.Skip("make test-crowd runs this test")
	}

	t.Run("restart", func(t *testing.T) { restartUnder(t, size, startProcess) })
	t.Run("restart on half a core", func(t *testing.T) { restartUnder(t, size, startOnHalfACore) })
	t.Run("follower", func(t *testing.T) { killFollowerUnder(t, size, startProcess) })
	t.Run("follower on half a core", func(t *testing.T) { killFollowerUnder(t, size, startOnHalfACore) })
}

// restartUnder spreads the people over all nodes, kills the nodes and starts them again.
func restartUnder(t *testing.T, size int, start func(*process)) {
	s := newSecret(t)
	c := startClusterWith(t, s, start)
	client := chatClient(t, c)
	crowd := invitePeople(t, client, s, size, c.endpoints(), "")
	dead := abandonLeases(t, client)

	for _, p := range c {
		p.kill()
	}
	for _, p := range c {
		p.start()
	}
	checkReturn(t, c, crowd, dead)
}

// killFollowerUnder connects all people to one follower, and kills that node.
func killFollowerUnder(t *testing.T, size int, start func(*process)) {
	s := newSecret(t)
	c := startClusterWith(t, s, start)
	follower := c.others(c.leader(t))[0]
	client := chatClient(t, c.others(follower))
	crowd := invitePeople(t, client, s, size, c.others(follower).endpoints(), follower.http)
	dead := abandonLeases(t, client)

	follower.kill()
	checkReturn(t, c, crowd, dead)
}

// checkReturn waits until the people are back, and the abandoned leases have expired. Nothing else may have.
func checkReturn(t *testing.T, c cluster, crowd *people, dead *abandoned) {
	began := time.Now()
	eventually(t, time.Minute, "somebody notices the outage", func() bool { return crowd.report().Connected < crowd.size })
	for crowd.report().Connected < crowd.size {
		if time.Since(began) > 5*time.Minute {
			t.Fatalf("after five minutes: got %+v, want %d connected", crowd.report(), crowd.size)
		}
		pass(t.Context(), time.Second)
	}
	t.Logf("all %d people were back after %.0f s", crowd.size, time.Since(began).Seconds())

	for _, id := range dead.ids {
		end := dead.awaitEnd(t, id)
		after := time.UnixMilli(int64(end.At)).Sub(began)
		t.Logf("%s expired after %.1f s, in term %d, %d ms overdue, after a stall of %d ms",
			id, after.Seconds(), end.Term, end.OverdueMS, end.JudgeStallMS)
	}

	if left := crowd.report().Left; left != 0 {
		t.Errorf("%d people were seen to leave, want none", left)
	}
	if expired := countExpired(t, c.leader(t)); expired != len(dead.ids) {
		t.Errorf("%d leases expired, want the %d abandoned ones", expired, len(dead.ids))
	}
}

func countExpired(t *testing.T, p *process) int {
	page := download(t, p.endpoint()+wire.PathMetrics)
	found := regexp.MustCompile(`(?m)^rollcall_leases_expired_total (\d+)$`).FindStringSubmatch(page)
	if found == nil {
		t.Fatal("the metrics lack rollcall_leases_expired_total")
	}

	count, _ := strconv.Atoi(found[1])
	return count
}

// abandoned are leases that nobody renews.
type abandoned struct {
	client *clientsdk.Client
	ids    []string
}

func abandonLeases(t *testing.T, client *clientsdk.Client) *abandoned {
	dead := &abandoned{client: client}
	grant := func(id string, reg wire.Registration) {
		if _, err := client.Grant(t.Context(), id, reg, clientsdk.GrantOptions{}); err != nil {
			t.Fatal(err)
		}
		dead.ids = append(dead.ids, id)
	}

	grant("report:host", wire.Registration{Lock: "report", TTLMS: 10_000})
	grant("instance", wire.Registration{Service: "web", TTLMS: 10_000})
	grant("phone", wire.Registration{Owner: "gone", TTLMS: 30_000})
	return dead
}

func (a *abandoned) awaitEnd(t *testing.T, id string) (end *wire.Certificate) {
	eventually(t, 2*time.Minute, id+" expires", func() bool {
		events, err := admin.New(a.client).History(t.Context(), id, 1)
		if err == nil && len(events) == 1 {
			end = events[0].Certificate
		}
		return end != nil
	})
	return end
}

func startClusterWith(t *testing.T, s secretFile, start func(*process)) cluster {
	c := newCluster(t, 3, 3)
	c.useSecret(t, s)
	for _, p := range c {
		p.env = []string{"ROLLCALL_SECRET_FILE=" + s.path}
		start(p)
	}

	c.awaitReady(t, 30*time.Second)
	c.awaitRules(t)
	return c
}

func startProcess(p *process) { p.start() }

// startOnHalfACore starts a node in a control group of its own, as do its later starts.
func startOnHalfACore(p *process) {
	root, file, quota := "/sys/fs/cgroup", "cpu.max", "50000 100000"
	if _, err := os.Stat("/sys/fs/cgroup/cpu/cpu.cfs_quota_us"); !errors.Is(err, os.ErrNotExist) {
		root, file, quota = "/sys/fs/cgroup/cpu", "cpu.cfs_quota_us", "50000" // version 1
	}

	group := filepath.Join(root, fmt.Sprintf("rollcall-e2e-%d-%s", os.Getpid(), p.id))
	err := makeGroup(p.t, group)
	if err == nil {
		err = os.WriteFile(filepath.Join(group, file), []byte(quota), 0o600)
	}
	if err != nil {
		testenv.Missing(p.t, "control groups of CPU: %v", err)
	}
	p.startIn(group)
}
