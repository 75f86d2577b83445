package incident_test

import (
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
)

var (
	voter       = incident.Node{Voter: true, Reached: true}
	lostVoter   = incident.Node{Voter: true}
	spare       = incident.Node{Reached: true}
	formerVoter = incident.Node{Crashed: true, Replaced: true}
	unknownNode = incident.Node{Replaced: true} // as a leader sees it that started after its death
)

func TestLostVoter(t *testing.T) {
	p := newPlayer(t, "1h")
	p.Nodes = map[string]incident.Node{"n1": voter, "n2": lostVoter, "n3": lostVoter}
	p.playAll("0s; 29s; open:")
	p.Nodes["n2"] = voter
	p.playAll("0s; 2s; open: node n3 missing 0/1")
	p.FailOver()
	p.playAll("1m; news: node n3 missing")
	delete(p.Nodes, "n3")
	p.playAll("1s; news: node n3 withdrawn")
}

// playNode changes the node n3, and plays a script.
func (p *player) playNode(n incident.Node, script string) {
	p.Helper()
	p.Nodes = map[string]incident.Node{"n3": n}
	p.playAll("0s; " + script)
}

func (p *player) expectSeverity(want string) {
	p.Helper()
	if open := p.Snapshot().Open; len(open) != 1 || open[0].Severity() != want || open[0].IsGrave() != (want == wire.SeverityCritical) {
		p.Fatalf("want one incident with the severity %s, got %+v", want, open)
	}
}

func TestWarningOfAMovedVoteOutlastsLeadersThatMissedTheDeath(t *testing.T) {
	p := newPlayer(t, "1h")
	p.playNode(lostVoter, "5s; open:")
	p.FailOver()
	p.playNode(unknownNode, "24s; open:; 2s; news: node n3 missing")
	p.expectSeverity(wire.SeverityWarning)

	p.FailOver()
	p.playAll("10m; news:")
	p.expectSeverity(wire.SeverityWarning)
	p.playNode(spare, "2s; news: node n3 recovered")
}

func TestNodeWithoutAVoteNeedsACrashAndTheGrace(t *testing.T) {
	p := newPlayer(t, "1h")
	p.playNode(unknownNode, "10m; open:")
	p.playNode(formerVoter, "25s; open:")
	p.playNode(spare, "10m; news:")
}

func TestIncidentOfANodeEndsWhenItsVoteMoves(t *testing.T) {
	p := newPlayer(t, "1h")
	p.playNode(lostVoter, "1m; news: node n3 missing")
	p.expectSeverity(wire.SeverityCritical)

	p.playNode(formerVoter, "news: node n3 withdrawn; 1m; news: node n3 missing")
	p.expectSeverity(wire.SeverityWarning)

	p.FailOver() // n3 has returned and regained its vote, and is lost again
	p.playNode(lostVoter, "news: node n3 recovered; 1m; news: node n3 missing")
	p.expectSeverity(wire.SeverityCritical)
}
