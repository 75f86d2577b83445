package node

import (
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
)

// startWithSpare starts the voters n1 to n3, and then the spare n4. n1 leads.
func (p *postbox) startWithSpare() {
	p.start(3, "n1", "n2", "n3")
	p.awaitReady()
	p.start(3, "n4")
	p.awaitReady()
	sleep(2 * time.Second)
	p.must(p.awaitLeader().Transfer(p.t.Context(), "n1"))
}

func (p *postbox) expectWarning(text string) {
	p.t.Helper()
	open := p.awaitLeader().incidents.Snapshot().Open
	if len(open) != 1 {
		p.t.Fatalf("%d incidents are open", len(open))
	}
	if in := open[0].Wire(); in.Severity != wire.SeverityWarning || !strings.Contains(in.Summary, text) {
		p.t.Fatalf("got the %s %q, want a warning with %q", in.Severity, in.Summary, text)
	}
}

func TestReceiversHearOfACrashedLeaderWhoseVoteHasMoved(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		p := newPostbox(c, "webhook", "alertmanager", "slack")
		p.startWithSpare()
		c.killNode(c.nodes["n1"])
		p.expect(45*time.Second, "rollcall warning: node n1 is unreachable")
		p.expectWarning("its vote has moved to a spare, and no spare is left")
		if post := p.take("alertmanager")[0]; !strings.Contains(post, "RollcallVoterLost") || !strings.Contains(post, `"severity":"warning"`) {
			c.t.Errorf("Alertmanager got %s", post)
		}
		if post := p.take("slack")[0]; !strings.Contains(post, "rollcall cluster remove n1") {
			c.t.Errorf("Slack got %s", post)
		}

		c.must(c.awaitLeader().Transfer(c.t.Context(), ""))
		p.start(3, "n5")
		p.expect(35 * time.Second)
		p.expectWarning("still has 1 spare")

		c.must(c.awaitLeader().RemoveNode(c.t.Context(), "n1"))
		p.expect(10*time.Second, "node n1 is no longer expected")
	})
}

func TestReceiversHearOfACrashedSpareButNotOfEdgesOrGracefulStops(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		p := newPostbox(c, "webhook")
		p.startWithSpare()
		p.start(3, "n5")
		c.startNodeWith("n6", "10.0.0.6", config.Config{Edge: true}, options{})
		c.awaitReady()
		c.stopTogether(c.nodes["n1"])
		c.killNode(c.nodes["n6"])
		c.killNode(c.nodes["n5"])
		p.expect(55*time.Second, "rollcall warning: node n5 is unreachable")
		p.expectWarning("it was a spare, and no spare is left")

		p.start(3, "n5")
		sleep(15 * time.Second)
		if posts := p.take("webhook"); len(posts) != 1 || !strings.Contains(posts[0], "node n5 is back") {
			c.t.Errorf("got %q", posts)
		}
	})
}
