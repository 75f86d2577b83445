package node

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// Each way brings back the state of n1, which has stopped. It begins with a cluster of the given nodes.
var waysToRestore = map[string]struct {
	nodes   []string
	restore func(p *postbox, backup []byte)
}{
	"online": {[]string{"n1"}, func(p *postbox, backup []byte) {
		p.start(1, "n1")
		p.awaitReady()
		p.restoreBackup(p.nodes["n1"], "", backup)
	}},
	"new cluster, and a failover": {[]string{"n1"}, func(p *postbox, backup []byte) {
		p.start(3, "n2", "n3", "n4")
		p.awaitReady()
		p.restoreBackup(p.anyFollower(), "", backup)
		p.transferLeadership()
	}},
	"recovery": {[]string{"n1", "n2", "n3"}, func(p *postbox, _ []byte) {
		r, err := p.openRecovery("n1")
		if err != nil {
			p.t.Fatal(err)
		}
		_, err = r.Commit()
		if err := errors.Join(err, r.Close()); err != nil {
			p.t.Fatal(err)
		}
		p.start(1, "n1")
		p.awaitReady()
	}},
}

func TestRestoreReportsOnlyTheRunsThatAreMissedAfterIt(t *testing.T) {
	for name, way := range waysToRestore {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				p := newPostbox(c, "webhook")
				p.start(len(way.nodes), way.nodes...)
				c.awaitReady()
				n, began := c.nodes["n1"], time.Now().Truncate(time.Hour)
				c.mustRequest(n, "POST", "/v1/leases/plain/ping?ttl=2m", nil, 201)
				c.mustRequest(n, "POST", "/v1/leases/timed/ping?ttl=2m&grace=30s", nil, 201)
				sleep(100 * time.Second)
				c.mustRequest(n, "POST", "/v1/jobs/backup/runs?schedule=*/5+*+*+*+*&grace=10s&max_duration=1m", wire.RunReport{ID: "a", Start: true, Heartbeat: true}, 200)

				saved := c.takeBackup(n)
				for _, r := range c.nodes {
					c.killNode(r)
				}
				sleep(time.Until(began.Add(72*time.Hour + time.Minute)))

				way.restore(p, saved)
				p.expect(110 * time.Second)
				var backup, plain wire.Job
				c.mustRequest(c.awaitLeader(), "GET", "/v1/jobs/backup", nil, 200).decodeInto(t, &backup)
				c.mustRequest(c.awaitLeader(), "GET", "/v1/jobs/plain", nil, 200).decodeInto(t, &plain)
				if len(backup.Runs) != 1 || backup.Runs[0].Result != wire.RunUnknown || backup.DueAt.Time().Before(time.Now()) {
					t.Errorf("the job that made the backup: %+v", backup)
				}
				if plain.DueAt.Time().Before(time.Now()) || plain.SucceededAt.Time().After(began.Add(time.Minute)) {
					t.Errorf("the job without a record: %+v", plain)
				}

				p.expect(30*time.Second, "rollcall critical: job plain is late")
				p.expect(time.Minute, "rollcall critical: job timed is late")
				p.expect(90*time.Second, "rollcall critical: job backup is late")
				c.awaitSameRevision()
			})
		})
	}
}

func TestRestoreBringsBackIncidentsSilencesAndDrains(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		p := newPostbox(c, "webhook")
		p.start(1, "n1")
		c.awaitReady()
		n := c.nodes["n1"]
		c.mustRequest(n, "PUT", "/v1/drains/old", nil, 200)
		c.mustRequest(n, "POST", wire.PathSilences, map[string]any{"name": "old", "for_ms": 3_600_000}, 200)
		c.mustRequest(n, "POST", wire.PathSilences, map[string]any{"name": "hushed", "for_ms": 30_000}, 200)
		c.mustRequest(n, "POST", "/v1/leases/hushed/ping?exit=1", nil, 200)
		c.mustRequest(n, "POST", "/v1/leases/told/ping?exit=1", nil, 200)
		p.expect(10*time.Second, "rollcall critical: job told has failed")
		web := c.grantLease(n, "web-1", 3*time.Minute)
		backup := c.takeBackup(n)

		c.mustRequest(n, "DELETE", fmt.Sprintf("/v1/leases/web-1?epoch=%d", web.Epoch), nil, 200)
		c.mustRequest(n, "DELETE", "/v1/drains/old", nil, 200)
		c.mustRequest(n, "PUT", "/v1/drains/new", nil, 200)
		c.mustRequest(n, "DELETE", wire.PathSilences+"?name=old", nil, 200)
		c.mustRequest(n, "POST", wire.PathSilences, map[string]any{"name": "new", "for_ms": 3_600_000}, 200)
		c.mustRequest(n, "POST", "/v1/leases/hushed/ping", nil, 201)
		c.mustRequest(n, "POST", "/v1/leases/told/ping", nil, 201)
		p.expect(time.Minute, "job told is ok again after 10s")

		c.restoreBackup(n, "", backup)
		p.expect(time.Minute, "rollcall critical: job hushed has failed") // its silence is over, and the receiver knows of the other
		var drains wire.Drains
		var silences wire.Silences
		c.mustRequest(n, "GET", wire.PathDrains, nil, 200).decodeInto(t, &drains)
		c.mustRequest(n, "GET", wire.PathSilences, nil, 200).decodeInto(t, &silences)
		if len(drains.Drains) != 1 || drains.Drains[0].ID != "old" || len(silences.Silences) != 1 || silences.Silences[0].Name != "old" {
			t.Errorf("drains %+v, silences %+v", drains, silences)
		}

		c.mustRequest(n, "POST", "/v1/leases/told/ping", nil, 201)
		p.expect(time.Minute, "job told is ok again after 2m10s")
		p.expect(70*time.Second, "rollcall warning: web is down") // that it has left is not known
	})
}

// The leader's first entry after a restore carries the time since its last one, which has passed before the restore.
func TestRestoreOnAnIdleClusterGivesAPingedLeaseAFullTTL(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startCalmNodes()
		c.mustRequest(c.awaitLeader(), "POST", "/v1/leases/job/ping?ttl=1m", nil, 201)
		sleep(30 * time.Second)
		backup := c.takeBackup(c.awaitLeader())
		sleep(time.Minute)

		for idle := 3 * time.Second; idle < checkEvery; idle += 3 * time.Second {
			sleep(idle)
			c.restoreBackup(c.awaitLeader(), "", backup)
			sleep(time.Second)
			if left := c.readJob().ExpiresInMS; left < 58_000 {
				t.Errorf("after %v without an entry: %d ms are left", idle, left)
			}
		}
	})
}
