//go:build linux

package main

import "testing"

func TestLeaderMustListItselfAsAVoter(t *testing.T) {
	const leader = `# TYPE rollcall_voter_healthy gauge
rollcall_voter_healthy{voter="n1"} 1
rollcall_voter_healthy{voter="n40"} 0
`
	if leadsWithoutVote("n1", []byte(leader)) || leadsWithoutVote("n4", []byte("rollcall_voters 3\n")) {
		t.Error("a voter or a follower was reported")
	}
	if !leadsWithoutVote("n4", []byte(leader)) {
		t.Error("n4 was not reported")
	}
}
