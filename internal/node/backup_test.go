package node

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/node/recovery"
	"github.com/rollcall/rollcall/raftstore/datadir"
	"github.com/rollcall/rollcall/registry"
)

// takeBackup returns a backup with everything that was acknowledged before.
func (c *cluster) takeBackup(r *runningNode) []byte {
	c.t.Helper()
	return c.mustRequest(r, "GET", wire.PathSnapshot+"?consistency=linearizable", nil, 200).body
}

// uploadBackup sends a backup to be restored.
func (c *cluster) uploadBackup(host, query string, backup []byte) (answer, error) {
	req, err := http.NewRequest("POST", "http://"+host+":7700"+wire.PathRestore+query, bytes.NewReader(backup))
	if err != nil {
		c.t.Fatal(err)
	}
	req.Header.Set("Content-Type", wire.TypeBackup)
	resp, err := c.client.Do(req)
	if err != nil {
		return answer{}, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return answer{resp.StatusCode, resp.Header, b}, err
}

func (c *cluster) restoreBackup(r *runningNode, query string, backup []byte) (got wire.Restored) {
	c.t.Helper()
	a, err := c.uploadBackup(r.host, query, backup)
	if err != nil || a.status != 200 {
		c.t.Fatalf("restore on %s: %d %s, %v", r.name, a.status, a.body, err)
	}
	a.decodeInto(c.t, &got)
	return got
}

// checkRefused sends a backup and checks that the node refuses it.
func (c *cluster) checkRefused(r *runningNode, backup []byte, status int, field string) {
	c.t.Helper()
	a, err := c.uploadBackup(r.host, "", backup)
	if err != nil {
		c.t.Fatal(err)
	}
	var p wire.Problem
	a.decodeInto(c.t, &p)
	if a.status != status || p.Field != field {
		c.t.Errorf("restore on %s: %d %+v, want %d with field %q", r.name, a.status, p, status, field)
	}
}

func (c *cluster) sendMessage(r *runningNode, to string) (m wire.Sent) {
	c.t.Helper()
	c.mustRequest(r, "POST", "/v1/mailboxes/"+to+"/messages", map[string]any{"body": "hello"}, 201).decodeInto(c.t, &m)
	return m
}

func (c *cluster) readRevision(r *runningNode) (revision uint64) {
	r.store.View(func(replica *registry.Replica, _ time.Duration) { revision = replica.Revision() })
	return revision
}

// awaitSameRevision waits until all nodes have the state of the leader, and compares them.
func (c *cluster) awaitSameRevision() {
	c.t.Helper()
	see := func(r *runningNode) (digest, index uint64) {
		r.store.View(func(replica *registry.Replica, _ time.Duration) { digest, index = replica.Digest(), replica.Index() })
		return digest, index
	}
	for range 100 {
		digest, index := see(c.awaitLeader())
		differ := false
		for _, r := range c.nodes {
			d, i := see(r)
			if i == index && d != digest {
				c.t.Fatalf("%s has another state at entry %d", r.name, i)
			}
			differ = differ || i != index
		}
		if !differ {
			return
		}
		sleep(20 * time.Millisecond)
	}
	c.t.Error("the nodes do not come to one index")
}

func TestABackupIsRestoredThroughAnyNode(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		const ttl = 4 * time.Second
		keeps, gone := c.grantLease(c.awaitLeader(), "keeps", ttl), c.grantLease(c.awaitLeader(), "gone", ttl)
		c.renewLease(c.awaitLeader(), "keeps", keeps.Epoch, 3)
		first := c.sendMessage(c.awaitLeader(), "keeps")
		backup := c.takeBackup(c.anyFollower())
		c.mustRequest(c.awaitLeader(), "DELETE", "/v1/leases/gone?evict=true", nil, 200)
		later := c.grantLease(c.awaitLeader(), "later", ttl)
		lost := c.sendMessage(c.awaitLeader(), "keeps")
		last, seq := uint64(0), uint64(4)
		for range 2 {
			via := c.anyFollower()
			c.awaitSameRevision()
			before := c.readRevision(via)
			waiting := make(chan answer, 1)
			go func() {
				a, _ := c.sendRequest(via, "GET", fmt.Sprintf("/v1/watch?wait_ms=15000&after=%d", before), nil)
				waiting <- a
			}()
			c.renewLease(via, "keeps", keeps.Epoch, seq)
			got := c.restoreBackup(via, "", backup)
			restored := time.Now()
			if floor := uint64(restored.Add(-time.Second).UnixMilli()) * 2048; got.Revision <= max(before, last) || got.Revision < floor {
				t.Errorf("revision %d after %d and %d, want at least %d", got.Revision, before, last, floor)
			}
			last = got.Revision
			if a := <-waiting; a.status != 410 {
				t.Errorf("a watch of before: %d %s", a.status, a.body)
			}
			c.mustRequest(via, "GET", fmt.Sprintf("/v1/watch?wait_ms=0&after=%d", before), nil, 410)
			if l := c.readLease(via, "gone"); l.State != "alive" || l.Epoch != gone.Epoch {
				t.Errorf("who was alive in the backup is %+v", l)
			}
			c.mustRequest(via, "POST", "/v1/leases/later/heartbeat", wire.Heartbeat{Epoch: later.Epoch, Seq: 1}, 404)
			var page wire.MessagesPage
			c.mustRequest(via, "GET", "/v1/mailboxes/keeps/messages", nil, 200).decodeInto(t, &page)
			if len(page.Messages) != 1 || page.Messages[0].ID != first.ID || page.Messages[0].Offset != first.Offset {
				t.Errorf("mail after the restore: %+v", page)
			}
			for time.Since(restored) < ttl-600*time.Millisecond {
				seq++
				if got := c.renewLease(via, "keeps", keeps.Epoch, seq); got.Duplicate {
					t.Errorf("a renewal of after the backup is a duplicate: %+v", got)
				}
				sleep(500 * time.Millisecond)
			}
			if l := c.readLease(c.awaitLeader(), "gone"); l.State != "alive" {
				t.Errorf("buried %v after the restore: %+v", time.Since(restored), l.Certificate)
			}
			sleep(ttl + 400*time.Millisecond - time.Since(restored))
			if l := c.readLease(c.awaitLeader(), "gone"); l.State != "expired" {
				t.Errorf("silent for longer than its TTL since the restore: %+v", l)
			}
			if l := c.readLease(c.awaitLeader(), "keeps"); l.State != "alive" {
				t.Errorf("who renewed all the time: %+v", l)
			}
			if m := c.sendMessage(via, "keeps"); m.Offset <= lost.Offset || m.Offset <= before {
				t.Errorf("offset %d was given before", m.Offset)
			}
			if g := c.grantLease(via, fmt.Sprint("new-", last), ttl); g.Epoch <= last {
				t.Errorf("epoch %d after revision %d", g.Epoch, last)
			}
			c.awaitSameRevision()
		}
	})
}

// TestANodeThatWasAwayGetsTheRestoredState restarts the node with its old log, and with
// an empty disk.
func TestANodeThatWasAwayGetsTheRestoredState(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		c.grantLease(c.awaitLeader(), "old", time.Hour)
		backup := c.takeBackup(c.awaitLeader())
		away := c.anyFollower()
		c.grantLease(c.awaitLeader(), "new", time.Hour)
		sleep(time.Second)
		c.killNode(away)
		c.restoreBackup(c.anyFollower(), "", backup)
		c.grantLease(c.awaitLeader(), "after", time.Hour)
		again := c.startNode(int(away.name[1]-'0'), 3)
		c.awaitReady()
		c.awaitSameRevision()
		c.mustRequest(again, "GET", "/v1/leases/new", nil, 404)
		c.mustRequest(again, "GET", "/v1/leases/after", nil, 200)
		for _, r := range c.nodes {
			c.killNode(r)
		}
		c.startThreeNodes()
		c.awaitSameRevision()
		c.mustRequest(c.awaitLeader(), "GET", "/v1/leases/old", nil, 200)
	})
}

// TestARestoreAmidAFailover: whenever the leader fails, either all nodes restore the
// backup or none does, and they stay one cluster.
func TestARestoreAmidAFailover(t *testing.T) {
	for _, after := range []time.Duration{0, 2, 5, 10, 20, 40} {
		t.Run(fmt.Sprint(after), func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				c.startThreeNodes()
				c.grantLease(c.awaitLeader(), "old", time.Hour)
				backup := c.takeBackup(c.awaitLeader())
				c.grantLease(c.awaitLeader(), "new", time.Hour)
				via, leader := c.anyFollower(), c.awaitLeader()
				done := make(chan answer, 1)
				go func() {
					a, err := c.uploadBackup(via.host, "", backup)
					if err != nil {
						t.Error(err)
					}
					done <- a
				}()
				sleep(after * time.Millisecond)
				c.killNode(leader)
				a := <-done
				if a.status != 200 && a.status != 503 {
					t.Errorf("%d %s", a.status, a.body)
				}
				c.startNode(int(leader.name[1]-'0'), 3)
				c.awaitReady()
				c.awaitSameRevision()
				got := c.mustRequest(c.awaitLeader(), "GET", "/v1/leases/old", nil, 200)
				if n, _ := c.sendRequest(c.awaitLeader(), "GET", "/v1/leases/new", nil); a.status == 200 && n.status != 404 {
					t.Errorf("restored, and what came after the backup is there: %d %s", n.status, got.body)
				}
				c.restoreBackup(c.anyFollower(), "", backup)
				c.awaitSameRevision()
			})
		})
	}
}

// makeForeignBackup returns a backup of another cluster, and the one lease in it.
func (c *cluster) makeForeignBackup() (backup []byte, theirs wire.Grant) {
	other := c.startNodeAt("x1", "10.0.5.1", config.Config{BootstrapExpect: 1, Join: []string{"10.0.5.1:7702"}})
	c.awaitReady()
	theirs = c.grantLease(other, "theirs", time.Hour)
	backup = c.takeBackup(other)
	other.stopAndCheck(c.t)
	delete(c.nodes, other.name)
	return backup, theirs
}

func TestWhatMustNotBeRestored(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		foreign, theirs := c.makeForeignBackup()
		c.startThreeNodes()
		c.grantLease(c.awaitLeader(), "ours", time.Hour)
		backup := c.takeBackup(c.awaitLeader())
		before := c.readRevision(c.awaitLeader())
		bad := bytes.Clone(backup)
		bad[len(bad)/2] ^= 1
		for _, b := range [][]byte{nil, []byte("nothing"), backup[:len(backup)-1], bad, append(bytes.Clone(backup), 0)} {
			c.checkRefused(c.anyFollower(), b, 400, "body")
		}
		c.checkRefused(c.awaitLeader(), foreign, 400, "force")
		if after := c.readRevision(c.awaitLeader()); after != before {
			t.Errorf("revision %d after nothing was restored, want %d", after, before)
		}
		c.restoreBackup(c.anyFollower(), "?force=true", foreign)
		c.awaitSameRevision() // the answer says only that this follower has restored it
		for _, r := range c.nodes {
			if l := c.readLease(r, "theirs"); l.Epoch != theirs.Epoch || l.State != "alive" {
				t.Errorf("on %s: %+v", r.name, l)
			}
			c.mustRequest(r, "GET", "/v1/leases/ours", nil, 404)
		}
		c.renewLease(c.anyFollower(), "theirs", theirs.Epoch, 1)
	})
}

// TestANewClusterTakesAnyBackup: there is nothing to lose until the first registration.
func TestANewClusterTakesAnyBackup(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		foreign, theirs := c.makeForeignBackup()
		c.startThreeNodes()
		c.restoreBackup(c.anyFollower(), "", foreign)
		c.awaitSameRevision() // the response says only that this follower has restored it
		for _, r := range c.nodes {
			if l := c.readLease(r, "theirs"); l.Epoch != theirs.Epoch || l.State != "alive" {
				t.Errorf("on %s: %+v", r.name, l)
			}
		}
		c.checkRefused(c.anyFollower(), foreign, 400, "force")
	})
}

func TestAMinorityMakesBackupsAndRestoresNone(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		c.grantLease(c.awaitLeader(), "web-1", time.Hour)
		last := c.anyFollower()
		sleep(time.Second)
		for _, r := range c.nodes {
			if r != last {
				c.killNode(r)
			}
		}
		sleep(5 * time.Second)
		backup := c.mustRequest(last, "GET", wire.PathSnapshot, nil, 200).body
		c.mustRequest(last, "GET", wire.PathSnapshot+"?consistency=leader", nil, 503)
		c.checkRefused(last, backup, 503, "")
	})
}

func (c *cluster) dataDir(name string) string { return filepath.Join(c.dir, name) }

func (c *cluster) openRecovery(name string) (*recovery.Recovery, error) {
	return recovery.Open(c.t.Context(), c.dataDir(name), c.peers.Host("10.0.9.8"))
}

// TestALostMajorityIsRecovered: one of three disks is left. Its node serves alone, and
// the two others join with empty disks under their old names.
func TestALostMajorityIsRecovered(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		g := c.grantLease(c.awaitLeader(), "web-1", 30*time.Second) // a node that is cut off may take 5 s to be killed
		m := c.sendMessage(c.awaitLeader(), "web-1")
		sleep(time.Second)
		before := c.readRevision(c.awaitLeader())
		var old wire.Cluster
		c.mustRequest(c.awaitLeader(), "GET", wire.PathCluster, nil, 200).decodeInto(t, &old)
		for _, r := range c.nodes {
			c.killNode(r)
		}
		for _, lost := range []string{"n2", "n3"} {
			if err := os.RemoveAll(c.dataDir(lost)); err != nil {
				t.Fatal(err)
			}
		}
		sleep(time.Minute)
		r, err := c.openRecovery("n1")
		if err != nil {
			t.Fatal(err)
		}
		if len(r.Voters) != 3 || len(r.Answers) != 0 || r.Info().Leases != 1 || r.Info().Messages != 1 {
			t.Errorf("it says %+v %v %v", r.Info(), r.Voters, r.Answers)
		}
		id, err := r.Commit()
		if err := errors.Join(err, r.Close()); err != nil {
			t.Fatal(err)
		}
		n1 := c.startNode(1, 3)
		c.awaitReady()
		began := time.Now()
		var now wire.Cluster
		c.mustRequest(n1, "GET", wire.PathCluster, nil, 200).decodeInto(t, &now)
		if now.ClusterID != id || now.ClusterID == old.ClusterID || len(now.Nodes) != 1 || now.Revision <= before {
			t.Errorf("recovered: %+v, was %+v", now, old)
		}
		c.mustRequest(n1, "GET", fmt.Sprintf("/v1/watch?wait_ms=0&after=%d", before), nil, 410)
		c.renewLease(n1, "web-1", g.Epoch, 1)
		if again := c.sendMessage(n1, "web-1"); again.Offset <= m.Offset || again.Offset <= before {
			t.Errorf("offset %d again", again.Offset)
		}
		c.startNode(2, 3)
		c.awaitReady()
		sleep(10 * time.Second)
		if n1.countVoters() != 1 {
			t.Error("the second node votes, so its failure would stop the cluster again")
		}
		c.startNode(3, 3)
		c.awaitReady()
		for i := range 20 {
			c.renewLease(c.awaitLeader(), "web-1", g.Epoch, uint64(i)+2)
			sleep(time.Second)
			if n1.countVoters() == 3 {
				break
			}
		}
		if n1.countVoters() != 3 {
			t.Errorf("%d voters %v after the recovery", n1.countVoters(), time.Since(began))
		}
		c.awaitReady()
		c.awaitSameRevision()
		c.killNode(c.awaitLeader())
		if l := c.readLease(c.awaitLeader(), "web-1"); l.State != "alive" || l.Epoch != g.Epoch {
			t.Errorf("after a failover: %+v", l)
		}
	})
}

// TestRecoveryIsRefusedWhereItIsNotNeeded: while a majority answers, on the only
// voter, and on a node that does not vote.
func TestRecoveryIsRefusedWhereItIsNotNeeded(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		edge := c.startNodeAt("edge", "10.0.0.8", config.Config{BootstrapExpect: 3, Edge: true})
		c.awaitReady()
		c.grantLease(edge, "web-1", time.Hour)
		if _, err := c.openRecovery("n2"); !errors.Is(err, datadir.ErrInUse) {
			t.Errorf("while it runs: %v", err)
		}
		stopped := c.anyFollower()
		for stopped.name == "edge" {
			stopped = c.anyFollower()
		}
		sleep(time.Second)
		c.killNode(edge)
		c.killNode(stopped)
		for _, name := range []string{stopped.name, "edge"} {
			if _, err := c.openRecovery(name); !errors.Is(err, recovery.ErrNotRecovered) {
				t.Errorf("%s: %v", name, err)
			}
		}
		c.startNodeAt(stopped.name, stopped.host, config.Config{BootstrapExpect: 3}) // a refusal changes nothing
		c.awaitReady()

		only := c.startNodeAt("x1", "10.0.5.1", config.Config{BootstrapExpect: 1, Join: []string{"10.0.5.1:7702"}})
		c.awaitReady()
		only.stopAndCheck(t)
		delete(c.nodes, only.name)
		if _, err := c.openRecovery("x1"); !errors.Is(err, recovery.ErrNotRecovered) {
			t.Errorf("the only voter: %v", err)
		}
	})
}

// TestTheLostDoNotComeBack: if the lost disks turn up again, their nodes must not join
// the cluster that was recovered without them.
func TestTheLostDoNotComeBack(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		g := c.grantLease(c.awaitLeader(), "web-1", time.Hour)
		sleep(time.Second)
		for _, r := range c.nodes {
			c.killNode(r)
		}
		r, err := c.openRecovery("n1")
		if err != nil {
			t.Fatal(err)
		}
		_, err = r.Commit()
		if err := errors.Join(err, r.Close()); err != nil {
			t.Fatal(err)
		}
		n1 := c.startNode(1, 3)
		c.awaitReady()
		n2 := c.startNode(2, 3)
		sleep(time.Minute)
		if n1.countVoters() != 1 || n2.Status().Ready == nil {
			t.Errorf("%d voters; the lost one is ready: %v", n1.countVoters(), n2.Status().Ready)
		}
		if l := c.readLease(n1, "web-1"); l.Epoch != g.Epoch {
			t.Errorf("%+v", l)
		}
		c.mustRequest(n2, "PUT", "/v1/leases/web-2", wire.Registration{}, 503)
	})
}

func TestOnlyVoterRecoversFromADamagedSnapshot(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startNode(1, 1)
		c.awaitReady()
		c.grantLease(r, "before", time.Minute)
		if err := r.store.Snapshot(); err != nil {
			t.Fatal(err)
		}
		g := c.grantLease(r, "after", time.Minute)
		c.killNode(r)
		files, err := filepath.Glob(filepath.Join(c.dataDir("n1"), "snapshots", "*", "state.bin"))
		if err != nil || len(files) != 1 {
			t.Fatalf("snapshots %v, %v", files, err)
		}
		content, err := os.ReadFile(files[0])
		if err != nil {
			t.Fatal(err)
		}
		content[len(content)/2] ^= 1
		if err := os.WriteFile(files[0], content, 0o600); err != nil {
			t.Fatal(err)
		}

		recovery, err := c.openRecovery("n1")
		if err != nil {
			t.Fatal(err)
		}
		_, err = recovery.Commit()
		if err := errors.Join(err, recovery.Close()); err != nil {
			t.Fatal(err)
		}
		r = c.startNode(1, 1)
		c.awaitReady()
		if l := c.readLease(r, "after"); l.State != "alive" || l.Epoch != g.Epoch {
			t.Errorf("after the recovery: %+v", l)
		}
	})
}

func TestLeaderThatLosesItsQuorumRestoresNothing(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		leader := c.awaitLeader()
		backup := c.takeBackup(leader)
		c.grantLease(leader, "later", time.Hour)
		c.isolateNode(leader)
		c.client.Timeout = 5 * time.Minute
		c.checkRefused(leader, backup, 503, "")
		c.reconnectNode(leader)
		c.awaitReady()
		c.awaitSameRevision()
		c.readLease(leader, "later")
	})
}

func TestResponseSaysWhyAPieceWasNotApplied(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		const piece = `"AAAA"`
		for r, want := range map[*runningNode]string{c.anyFollower(): "not_leader", c.awaitLeader(): "refused"} {
			got, err := r.backups.HandlePiece(c.t.Context(), []byte(piece))
			if err != nil || !strings.Contains(fmt.Sprintf("%+v", got), "Failure:"+want) {
				c.t.Errorf("%s: got %+v, %v, want %s", r.name, got, err, want)
			}
		}
		if _, err := c.awaitLeader().backups.HandlePiece(c.t.Context(), []byte("{")); err == nil {
			c.t.Error("a malformed piece was accepted")
		}
	})
}
