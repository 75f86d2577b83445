//go:build e2e

package e2e_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/core"
)

// TestRollingUpgradeUnderClients replaces the last release by this build, one node after
// the other and the leader last, under clients of all kinds; before that it takes one
// node back and forth. No lease ends, what was acknowledged is there, watches have
// no gap, and the replicas are the same: also while builds are mixed, whoever leads.
func TestRollingUpgradeUnderClients(t *testing.T) {
	u := newUpgrade(t)
	c, old := u.c, u.old
	is := strings.Fields(cluster{}.must(t, "version"))[1]

	last := c.leader(t)
	followers := c.others(last)
	u.replace(followers[0], rollcall)
	c.versions(t, is, followers[0])
	c.versions(t, old.version, last, followers[1])
	u.probe(followers[0], "an old leader, by a new follower")
	u.bury(followers[0])
	u.downgrade(followers[0])
	u.replace(followers[1], rollcall)

	c.lead(t, followers)
	u.probe(last, "a new leader, by an old follower")
	u.bury(last)
	u.replace(last, rollcall)
	c.versions(t, is, c...)
	u.probe(last, "new nodes only")
	c.awaitRules(t)
	u.check()
	u.checkLateRollback(followers[0])
}

// latestRules is the rules level of this build.
const latestRules = core.LatestRules

// awaitRules waits until the cluster follows the rules that only the new build knows.
func (c cluster) awaitRules(t *testing.T) {
	t.Helper()
	eventually(t, 30*time.Second, "all nodes follow the new rules", func() bool {
		for _, p := range c {
			var view wire.Cluster
			if !get(p.endpoint(), wire.PathCluster, &view).ok() || view.RulesLevel < latestRules {
				return false
			}
		}
		return true
	})
}

// upgrade is a cluster under clients that live through all of it.
type upgrade struct {
	t *testing.T
	c cluster

	old      release
	oldRules uint32 // the rules level of old

	fleet    *fleet
	sdk      *sdkClients
	clerk    *clerk
	watchers []*viewer

	stopClerk func()
}

// newUpgrade starts three nodes of the last release with these variables, and their clients.
// It calls t.Parallel after it has built the programs.
func newUpgrade(t *testing.T, env ...string) *upgrade {
	t.Helper()
	old := lastRelease(t)
	sdkProgram := old.build(t, "sdkclients")
	t.Parallel()

	c := newCluster(t, 3, 3)
	for _, p := range c {
		p.binary = old.binary
		p.env = env
		p.start()
	}
	c.awaitReady(t, 30*time.Second)
	c.versions(t, old.version, c...)

	at := c.endpoints()
	u := &upgrade{
		t:     t,
		c:     c,
		old:   old,
		fleet: launch(t, at, 100, 10*time.Second, time.Second),
		sdk:   startSDKClients(t, sdkProgram, at),
		clerk: &clerk{endpoints: at, epochs: make(map[string]uint64), left: make(map[string]bool)},
	}
	// A new cluster has the latest level of its program before it grants a lease.
	u.oldRules = c.leader(t).view().RulesLevel

	for i := range c {
		v := &viewer{endpoints: slices.Concat(at[i:], at[:i]), service: clerkService}
		v.begin(t)
		u.watchers = append(u.watchers, v)
	}

	ctx, cancel := context.WithCancel(context.Background())
	var working sync.WaitGroup
	working.Go(func() { u.clerk.work(ctx) })
	u.stopClerk = func() {
		cancel()
		working.Wait()
	}
	t.Cleanup(u.stopClerk)
	return u
}

// raisesRules reports whether this build knows a higher rules level than the last release.
func (u *upgrade) raisesRules() bool { return u.oldRules < latestRules }

// checkLateRollback starts the last release on a node whose data has the latest rules level.
// The release must serve if it knows that level, and else say why it refuses the data.
func (u *upgrade) checkLateRollback(p *process) {
	u.t.Helper()
	if !u.raisesRules() {
		u.replace(p, u.old.binary)
		u.probe(p, "a node that went back at the same rules level")
		return
	}

	p.stop()
	p.binary = u.old.binary
	p.start()
	eventually(u.t, 20*time.Second, "the old build refuses the data", p.hasEnded)
	if said := lastLine(p.log()); !strings.Contains(said, "not known to this program") && !strings.Contains(said, "written by a newer version") {
		u.t.Errorf("the old build did not say why it refuses: %s", said)
	}
}

// replace stops a node gracefully and starts another build on its data.
func (u *upgrade) replace(p *process, binary string) {
	u.t.Helper()
	p.stop()
	firstCommit(u.t, u.c.others(p).endpoints())
	p.binary = binary
	p.start()
	u.c.awaitReady(u.t, 20*time.Second)
}

// downgrade returns a node of the new build to the old one, and then upgrades it again.
func (u *upgrade) downgrade(p *process) {
	u.t.Helper()
	u.replace(p, u.old.binary)
	u.probe(p, "an old leader, by a follower that went back")
	u.replace(p, rollcall)
}

// bury lets leases fall silent, none of which may end before its TTL, asked of one
// node.
func (u *upgrade) bury(p *process) {
	u.t.Helper()
	const ttl = 2 * time.Second
	for id, s := range silent(u.t, p.endpoint(), 20, ttl) {
		var lease wire.Lease
		eventually(u.t, 30*time.Second, id+" ends", func() bool {
			return get(p.endpoint(), wire.PathLeases+"/"+id, &lease).ok() && lease.Certificate != nil
		})
		if early := s.early(ttl, lease.Certificate); early > 0 || lease.State != "expired" {
			u.t.Errorf("%s is %s, %v early", id, lease.State, early)
		}
	}
}

// probe asks one node for a bit of all: writes that it forwards, and reads of each
// consistency.
func (u *upgrade) probe(p *process, what string) {
	u.t.Helper()
	at, id := p.endpoint(), "probe-"+strings.ReplaceAll(strings.ReplaceAll(what, ",", ""), " ", "-")
	fail := func(step string, a answer) {
		u.t.Helper()
		u.t.Errorf("%s: %s: %s", what, step, a)
	}
	g, a := register(at, id, wire.Registration{Service: "probe", TTLMS: 600_000})
	if !a.ok() {
		fail("grant", a)
	}
	if _, a := renew(at, id, g.Epoch, 1); !a.ok() {
		fail("heartbeat", a)
	}
	var several wire.HeartbeatsResult
	if a := insist("POST", at, wire.PathHeartbeats, map[string]any{"beats": [][2]uint64{{g.Epoch, 2}}}, &several); !a.ok() || several.Accepted != 1 {
		fail("heartbeats", a)
	}
	for _, consistency := range []string{"local", "leader", "linearizable"} {
		var lease wire.Lease
		path := fmt.Sprintf("%s/%s?consistency=%s&min_revision=%d", wire.PathLeases, id, consistency, g.Revision)
		if a := insist("GET", at, path, nil, &lease); !a.ok() && consistency != "leader" || a.ok() && lease.Epoch != g.Epoch {
			fail("read "+consistency, a)
		}
	}
	var s wire.Sent
	if a := insist("POST", at, mailPath(id, "/messages"), message(1), &s); !a.ok() || s.Offset == 0 {
		fail("send", a)
	}
	if a := insist("POST", at, mailPath(id, "/ack"), wire.Ack{UpTo: 1}, nil); !a.ok() {
		fail("ack", a)
	}
	if a := insist("DELETE", at, fmt.Sprintf("%s/%s?epoch=%d", wire.PathLeases, id, g.Epoch), nil, nil); !a.ok() {
		fail("leave", a)
	}
}

// versions waits until every node says that these have that version.
func (c cluster) versions(t *testing.T, want string, of ...*process) {
	t.Helper()
	eventually(t, 15*time.Second, fmt.Sprintf("%d nodes are of version %s", len(of), want), func() bool {
		for _, p := range c {
			var view wire.Cluster
			if !get(p.endpoint(), wire.PathCluster, &view).ok() {
				return false
			}
			for _, o := range of {
				i := slices.IndexFunc(view.Nodes, func(n wire.Node) bool { return n.ID == o.id })
				if i < 0 || view.Nodes[i].Version != want {
					return false
				}
			}
		}
		return true
	})
}

// lead transfers the leadership until one of these has it.
func (c cluster) lead(t *testing.T, of cluster) {
	t.Helper()
	eventually(t, 20*time.Second, "the leader is another", func() bool {
		if slices.Contains(of, c.leader(t)) {
			return true
		}
		ask("POST", c[0].endpoint(), wire.PathCluster+"/transfer", nil, nil, 5*time.Second)
		return false
	})
}

// check stops the clients and compares what they were told with what is there.
func (u *upgrade) check() {
	u.t.Helper()
	u.fleet.checkAlive(u.t)
	u.sdk.check(u.t, u.c)
	u.stopClerk()
	u.clerk.check(u.t, u.c, u.watchers)
	u.c.compare(u.t)
	u.c.same(u.t)
	upTo := u.c.revision(u.t)
	events := u.events(u.c[0], upTo)
	for _, p := range u.c[1:] {
		if !slices.Equal(u.events(p, upTo), events) {
			u.t.Errorf("%s and %s tell other events", u.c[0].id, p.id)
		}
	}
	u.t.Logf("%d grants, %d of which left, %d events", len(u.clerk.epochs), len(u.clerk.left), len(events))
}

// compare makes the replicas compare their digests: the leader has them do so when a
// message expires. A node whose state differs ends itself.
func (c cluster) compare(t *testing.T) {
	t.Helper()
	m := message(0)
	m.TTLMS = 1
	c.post(t, "digest", m)
	for _, p := range c {
		eventually(t, 15*time.Second, "the message expires on "+p.id, func() bool {
			var s wire.MessageStatus
			return get(p.endpoint(), mailPath("digest", "/messages/"+m.ID), &s).ok() && s.State == "expired"
		})
	}
	throughout(t, 2*time.Second, "no node ends itself", func() bool {
		return !slices.ContainsFunc(c, (*process).hasEnded)
	})
}

// events returns all events of the clerk's service that a node has, of up to that
// revision.
func (u *upgrade) events(p *process, upTo uint64) (list []string) {
	u.t.Helper()
	for after := uint64(0); after < upTo; {
		var page wire.EventPage
		path := fmt.Sprintf("%s?service=%s&wait_ms=0&after=%d", wire.PathWatch, clerkService, after)
		if a := get(p.endpoint(), path, &page); !a.ok() || page.Next <= after {
			u.t.Fatalf("events of %s after %d: %s, next %d", p.id, after, a, page.Next)
		}
		for _, e := range page.Events {
			text, err := json.Marshal(e)
			if err != nil {
				u.t.Fatal(err)
			}
			list = append(list, string(text))
		}
		after = page.Next
	}
	return list
}
