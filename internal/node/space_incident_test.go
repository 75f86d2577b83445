package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
)

// shortageOver is longer than a leader holds the incident of a shortage that has ended.
const shortageOver = 80 * time.Second

func (c *cluster) verdictOf(r *runningNode, ns string) *wire.Verdict {
	var things wire.Things
	c.mustRequest(r, "GET", "/v1/things?ns="+ns, nil, 200).decodeInto(c.t, &things)
	return things.Verdict
}

// wantRefusalInVerdicts checks every node, in the namespace of the cluster's incidents and in another.
func (c *cluster) wantRefusalInVerdicts(refuses string) {
	c.t.Helper()
	for _, r := range c.nodes {
		for _, ns := range []string{wire.DefaultNS, "team"} {
			v := c.verdictOf(r, ns)
			if v.Level != wire.SeverityCritical || v.Shortage == nil || v.Shortage.Refuses != refuses {
				c.t.Errorf("%s in %s: got the verdict %+v with %+v, want a critical one that refuses %s", r.name, ns, v, v.Shortage, refuses)
			}
		}
	}
}

func (c *cluster) openIncidentsOf(r *runningNode) []wire.Incident {
	var list wire.Incidents
	c.mustRequest(r, "GET", "/v1/incidents?state=open", nil, 200).decodeInto(c.t, &list)
	return list.Incidents
}

func TestFullDisksAreOneIncidentThatSurvivesItsLeader(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		p := newPostbox(c, "webhook", "alertmanager")
		p.start(3, "n1", "n2", "n3")
		c.awaitReady()

		first := c.anyFollower()
		first.diskNearlyFull.Store(true)
		p.expect(spaceSeen, "rollcall warning: the cluster is low on space")
		c.grantLease(first, "accepted", time.Hour)
		warning := c.openIncidentsOf(first)

		// A new leader has no reports at first.
		c.mustRequest(first, "POST", "/v1/cluster/transfer", nil, 200)
		p.expect(shortageOver)

		for _, r := range c.nodes {
			r.diskNearlyFull.Store(true)
		}
		p.expect(spaceSeen, "rollcall critical: the cluster is out of space")
		c.wantRefusalInVerdicts(wire.RefusesGrants)
		p.expect(shortageOver) // the incident names the disks that reported first, until it is reworded

		var refusal wire.Problem
		c.mustRequest(c.awaitLeader(), "PUT", "/v1/leases/refused", nil, 503).decodeInto(t, &refusal)
		_, sentence, _ := strings.Cut(refusal.Detail, "registrations and messages are refused")
		open := c.openIncidentsOf(first)
		if len(open) != 1 || open[0].ID != warning[0].ID || !strings.Contains(sentence, "other files") || !strings.Contains(open[0].Summary, sentence) {
			t.Errorf("got the incidents %+v and the refusal %q, want incident %d with the same sentence about other files", open, refusal.Detail, warning[0].ID)
		}
		if posts := strings.Join(p.take("alertmanager"), ""); !strings.Contains(posts, "RollcallSpaceShortage") || !strings.Contains(posts, `"severity":"critical"`) {
			t.Errorf("Alertmanager got %s, want a critical RollcallSpaceShortage", posts)
		}

		// A brief relief is no news.
		for _, full := range []bool{false, true} {
			for _, r := range c.nodes {
				r.diskNearlyFull.Store(full)
			}
			p.expect(spaceSeen)
		}

		for _, r := range c.nodes {
			r.diskNearlyFull.Store(false)
		}
		p.expect(shortageOver, "the cluster accepts writes again")
		if v := c.verdictOf(first, wire.DefaultNS); v.Level != "ok" {
			t.Errorf("got the verdict %+v, want ok", v)
		}
	})
}

func TestOperatorsHandleIncidentsWhileGrantsAreRefused(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		p := newPostbox(c, "webhook")
		p.start(1, "n1")
		c.awaitReady()
		n1 := c.awaitLeader()
		c.grantLease(n1, "web-1", 30*time.Second)

		n1.diskNearlyFull.Store(true)
		p.expect(spaceSeen, "rollcall critical: the cluster is out of space")
		p.expect(spaceSeen, "rollcall warning: web is down")

		c.mustRequest(n1, "POST", "/v1/silences", wire.NewSilence{Name: "cluster", ForMS: 3_600_000}, 200)
		for _, in := range c.openIncidentsOf(n1) {
			c.mustRequest(n1, "POST", fmt.Sprintf("/v1/incidents/%d/dismiss", in.ID), map[string]any{}, 200)
		}
		sleep(shortageOver)

		if open := c.openIncidentsOf(n1); len(open) != 0 {
			t.Errorf("got the incidents %+v, want none after their dismissal", open)
		}
		c.wantRefusalInVerdicts(wire.RefusesGrants)
	})
}

func TestMailBytesIsAShortageButAMailboxIsNot(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		p := newPostbox(c, "webhook")
		cfg := config.Config{BootstrapExpect: 1, Notify: p.specs}
		cfg.Mail.Bytes = 450_000
		cfg.Mail.TotalBytes = 920_000
		c.startNodeWith("n1", "10.0.0.1", cfg, options{notifyTransport: p})
		c.awaitReady()
		n1 := c.awaitLeader()

		fill := func(box, wantRefusal string) {
			for {
				got, err := c.sendRequest(n1, "POST", "/v1/mailboxes/"+box+"/messages", largeMessage)
				if got.status == 201 {
					continue
				}
				if got.status != 429 || !strings.Contains(string(got.body), wantRefusal) {
					t.Fatalf("got %d %s (%v), want 429 with %q", got.status, got.body, err, wantRefusal)
				}
				return
			}
		}

		fill("a", "--mailbox-bytes")
		p.expect(spaceSeen)
		fill("b", "--mailbox-bytes")
		p.expect(spaceSeen, "rollcall warning: the cluster is low on space")
		fill("c", "the limit --mail-bytes")
		p.expect(spaceSeen, "rollcall critical: the cluster is out of space")
		c.wantRefusalInVerdicts(wire.RefusesMail)
	})
}
