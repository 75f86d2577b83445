package node

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/node/config"
)

// expectFailing checks that the status and the metrics of a node list exactly these tasks.
func (c *cluster) expectFailing(r *runningNode, want ...string) {
	c.t.Helper()
	var info wire.NodeInfo
	c.mustRequest(r, "GET", wire.PathNode, nil, 200).decodeInto(c.t, &info)
	var got []string
	if info.Failing != nil {
		for _, task := range *info.Failing {
			if got = append(got, task.Task); task.Problem == "" || task.Cause == "" || task.Cure == "" {
				c.t.Errorf("%+v is incomplete", task)
			}
		}
	}
	if !slices.Equal(got, want) {
		c.t.Fatalf("%s lists %+v, want %v", r.name, info.Failing, want)
	}
	metrics := string(c.mustRequest(r, "GET", "/metrics", nil, 200).body)
	if series := strings.Count(metrics, "\nrollcall_task_failing_seconds{"); series != len(want) {
		c.t.Errorf("%s has %d series for %v", r.name, series, want)
	}
}

func TestFailingBackupsAreListedUntilOneSucceeds(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		obstacle := filepath.Join(c.t.TempDir(), "file")
		c.must(os.WriteFile(obstacle, nil, 0o600))
		r := c.startNodeAt("n1", testHost(1), config.Config{BootstrapExpect: 1, Backups: config.Backups{Dir: obstacle + "/backups", Interval: time.Minute, Keep: 2}})
		c.awaitReady()
		sleep(time.Minute)
		c.expectFailing(r, "backup")
		c.must(os.Remove(obstacle))
		sleep(2 * time.Minute)
		c.expectFailing(r)
	})
}

func TestFailingAuditLogIsListedAndRetried(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		dir := c.t.TempDir()
		r := c.startNodeAt("n1", testHost(1), config.Config{BootstrapExpect: 1, Security: config.Security{AuditLog: dir + "/audit"}})
		c.awaitReady()
		c.must(os.Rename(dir, dir+"-moved"))
		c.grantLease(r, "web-1", time.Hour)
		c.mustRequest(r, "DELETE", "/v1/leases/web-1?evict=true", nil, 200)
		sleep(time.Minute)
		c.expectFailing(r, "audit_log")
		c.must(os.Rename(dir+"-moved", dir))
		sleep(time.Minute)
		c.expectFailing(r)
		if records, _ := os.ReadFile(dir + "/audit"); !json.Valid(records) || !strings.Contains(string(records), `"action":"audit_resume"`) {
			c.t.Errorf("want one record that marks the gap, got %s", records)
		}
	})
}

func TestDroppedLogRecordsAreListedForAWhile(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		var dropped atomic.Uint64
		r := c.startNodeAt("n1", testHost(1), config.Config{BootstrapExpect: 1, LogDropped: dropped.Load})
		c.awaitReady()
		dropped.Add(1)
		sleep(2 * logCheckEvery)
		c.expectFailing(r, "log")
		sleep(taskLog.Expiry)
		c.expectFailing(r)
	})
}

func TestFailingSnapshotsAreListedUntilOneSucceeds(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startNodeAt("n1", testHost(1), config.Config{BootstrapExpect: 1})
		c.awaitReady()
		dir := filepath.Join(r.cfg.DataDir, "snapshots")
		c.must(os.Rename(dir, dir+"-moved"))
		c.must(os.WriteFile(dir, nil, 0o600))
		for _, id := range []string{"web-1", "web-2"} {
			c.grantLease(r, id, time.Hour)
			_ = r.store.Snapshot()
			sleep(time.Minute)
		}
		c.expectFailing(r, "snapshot")
		c.must(os.Remove(dir))
		c.must(os.Rename(dir+"-moved", dir))
		c.must(r.store.Snapshot())
		c.expectFailing(r)
	})
}

func TestUnreachableNewNodeIsListedByTheLeader(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		leader := c.startFirstNode()
		c.awaitReady()
		c.peers.Cut(testHost(1), testHost(2)) // gossip still passes
		deaf := c.startNode(2, 0)
		sleep(time.Minute)
		c.expectFailing(leader, "members")
		c.killNode(deaf)
		sleep(2 * time.Minute)
		c.expectFailing(leader)
	})
}

func TestBlockedUDPImpairsEveryNodeButFailsNone(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		for _, blocked := range []bool{true, false} {
			c.gossip.Lose(func(string, string) bool { return blocked })
			sleep(time.Minute)

			for _, r := range c.nodes {
				var info wire.NodeInfo
				c.mustRequest(r, "GET", wire.PathNode, nil, 200).decodeInto(c.t, &info)
				if listed := info.Impaired != nil && (*info.Impaired)[0].Task == "gossip_udp"; listed != blocked {
					c.t.Errorf("UDP is blocked: %v, but %s lists %v", blocked, r.name, info.Impaired)
				}
				c.expectFailing(r)
			}
		}
	})
}

func TestOnlyOperatorsSeeWhyATaskFails(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		s := c.startSecuredNodes(1)
		c.nodes["n1"].failing.Report(failing.Task{Name: "flush", Problem: "cannot flush", Cure: "fix it"}, os.ErrPermission)
		for _, test := range []struct {
			token       wire.NewToken
			task, cause bool
		}{
			{wire.NewToken{Role: wire.RoleOperator}, true, true},
			{wire.NewToken{Role: wire.RoleReader}, true, false},
			{wire.NewToken{Role: wire.RoleAdmin, Namespaces: []string{"shop"}}, false, false},
		} {
			body := string(s.admin.send(s.createToken(test.token).Token, "GET "+wire.PathNode, "").body)
			if strings.Contains(body, "cannot flush") != test.task || strings.Contains(body, os.ErrPermission.Error()) != test.cause {
				c.t.Errorf("%+v sees %s", test.token, body)
			}
		}
	})
}
