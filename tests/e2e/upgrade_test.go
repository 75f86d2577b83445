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
	"github.com/rollcall/rollcall/clientsdk"
)

// TestRollingUpgradeUnderClients replaces each release by this one, one node after
// the other and the leader last, under clients of all kinds; before that it takes one
// node back and forth. No lease ends, what was acknowledged is there, watches have
// no gap, and the replicas are the same: also while builds are mixed, whoever leads.
func TestRollingUpgradeUnderClients(t *testing.T) {
	releases := releases(t)
	for _, from := range releases {
		oldBuild(t, from) // the compiler saturates the CPUs, so it runs before the parallel tests
	}
	t.Parallel()
	for _, from := range releases {
		t.Run(from, func(t *testing.T) {
			t.Parallel()
			upgradeUnderClients(t, from)
		})
	}
}

func upgradeUnderClients(t *testing.T, from string) {
	old, was := oldBuild(t, from)
	is := strings.Fields(cluster{}.must(t, "version"))[1]
	c := newCluster(t, 3, 3)
	for _, p := range c {
		p.binary = old
		p.start()
	}
	c.awaitReady(t, 30*time.Second)
	c.versions(t, was, c...)
	u := newUpgrade(t, c)
	var before wire.Cluster
	if a := get(c.leader(t).endpoint(), wire.PathCluster, &before); !a.ok() {
		t.Fatal(a)
	}

	last := c.leader(t)
	followers := c.others(last)
	u.replace(followers[0], rollcall)
	c.versions(t, is, followers[0])
	c.versions(t, was, last, followers[1])
	u.probe(followers[0], "an old leader, by a new follower")
	u.bury(followers[0])
	u.downgrade(followers[0], old)
	u.replace(followers[1], rollcall)

	c.lead(t, followers)
	u.probe(last, "a new leader, by an old follower")
	u.bury(last)
	u.replace(last, rollcall)
	c.versions(t, is, c...)
	u.probe(last, "new nodes only")
	c.awaitRules(t)
	u.check()
	if before.RulesLevel < latestRules {
		u.refuse(followers[0], old)
		return
	}
	u.replace(followers[0], old)
	u.probe(followers[0], "a node that went back at the same rules level")
}

// latestRules is the rules level of this build.
const latestRules = 6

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

// refuse starts the old build on data that follow the new rules.
func (u *upgrade) refuse(p *process, old string) {
	u.t.Helper()
	p.stop()
	p.binary = old
	p.start()
	eventually(u.t, 20*time.Second, "the old build refuses the data", p.hasEnded)
	if said := lastLine(p.log()); !strings.Contains(said, "not known to this program") && !strings.Contains(said, "written by a newer version") {
		u.t.Errorf("the old build did not say why it refuses: %s", said)
	}
}

// upgrade is a cluster under clients that live through all of it.
type upgrade struct {
	t *testing.T
	c cluster

	fleet    *fleet
	carried  []*carried
	clerk    *clerk
	mail     *exchange
	watchers []*viewer

	stop func() // ends the clerk and the mail
}

// newUpgrade starts the clients.
func newUpgrade(t *testing.T, c cluster) *upgrade {
	t.Helper()
	at := c.endpoints()
	u := &upgrade{
		t: t, c: c, fleet: launch(t, at, 100, 10*time.Second, time.Second),
		clerk: &clerk{endpoints: at, epochs: make(map[string]uint64), left: make(map[string]bool)}, mail: newExchange(at),
	}
	for i := range c {
		v := &viewer{endpoints: slices.Concat(at[i:], at[:i]), service: clerkService}
		v.begin(t)
		u.watchers = append(u.watchers, v)
	}
	for i := range 6 {
		u.carried = append(u.carried, carry(t, clientsdk.Config{Endpoints: at, Session: i%2 == 0}, fmt.Sprint("carried-", i)))
	}
	ctx, cancel := context.WithCancel(context.Background())
	var working sync.WaitGroup
	working.Go(func() { u.clerk.work(ctx) })
	u.mail.start(ctx, &working)
	u.stop = sync.OnceFunc(func() {
		cancel()
		working.Wait()
	})
	t.Cleanup(u.stop)
	return u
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
func (u *upgrade) downgrade(p *process, old string) {
	u.t.Helper()
	u.replace(p, old)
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
	for _, one := range u.carried {
		one.check(u.t)
	}
	u.stop()
	u.clerk.check(u.t, u.c, u.watchers)
	u.mail.check(u.t, u.c)
	u.c.compare(u.t)
	u.c.same(u.t)
	upTo := u.c.revision(u.t)
	events := u.events(u.c[0], upTo)
	for _, p := range u.c[1:] {
		if !slices.Equal(u.events(p, upTo), events) {
			u.t.Errorf("%s and %s tell other events", u.c[0].id, p.id)
		}
	}
	u.t.Logf("%d grants, %d of which left, %d messages, %d handled, %d events", len(u.clerk.epochs), len(u.clerk.left), len(u.mail.sent), len(u.mail.handled), len(events))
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
