//go:build linux

package main

import (
	"bytes"
	"context"
	"os"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/membership"
)

// checkLeaderVotes checks that the present leader is a voter. A leader hands over before its own removal, so that
// is no exception.
func (r *testRun) checkLeaderVotes(ctx context.Context) {
	for _, n := range r.cluster.Nodes {
		// A node's list of voters may be a tick old.
		votes := backoff.Poll(ctx, pollEvery, time.Second, func() bool {
			return !leadsWithoutVote(n.ID, r.cluster.caller.ask(ctx, "http://"+n.HTTP, get("/metrics", time.Second)).body)
		})
		if !votes && ctx.Err() == nil {
			r.ledger.addFinding(voteless, "%s leads without a vote", n.ID)
		}
	}
}

// leadsWithoutVote reads the metrics of a node. Only a leader lists the voters there.
func leadsWithoutVote(node string, metrics []byte) bool {
	const series = "\nrollcall_voter_healthy{voter=\""
	return bytes.Contains(metrics, []byte(series)) && !bytes.Contains(metrics, []byte(series+node+`"`))
}

// checkPastLeaders finds the leaders without a vote that stepped down before checkLeaderVotes could see them.
func (r *testRun) checkPastLeaders() {
	for _, n := range r.cluster.Nodes {
		if log, err := os.ReadFile(n.LogFile); err != nil {
			r.ledger.addFinding(stuck, "%v", err)
		} else if bytes.Contains(log, []byte(membership.LeadsWithoutVote)) {
			r.ledger.addFinding(voteless, "%s has led without a vote; see its log", n.ID)
		}
	}
}
