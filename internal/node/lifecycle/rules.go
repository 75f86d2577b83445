package lifecycle

import (
	"errors"
	"log/slog"
	"regexp"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/peer"
)

// rules lists the beginnings of messages, and the facts of which any one explains them. Every other
// message keeps its level.
var rules = []struct {
	messages []string
	facts    []fact
}{
	// A peer does not respond.
	{[]string{
		"failed to heartbeat to", "failed to appendEntries to", "failed to pipeline appendEntries",
		"failed to start pipeline replication to", "failed to make requestVote RPC",
		"Push/Pull with ", "cannot change raft's configuration", "a voter did not take over the leadership",
	}, []fact{peerLeft, peerStarting, closing}},
	{[]string{"failed to contact quorum of nodes", "could not hand over the leadership"}, []fact{majorityLeft, closing}},
	{[]string{"failed to contact"}, []fact{peerLeft, peerStarting, closing}},

	// The nodes of a cluster do not start at the same moment, nor do their DNS records appear.
	{[]string{"no known peers, aborting election"}, []fact{notJoined}},
	{[]string{"this node belongs to no cluster yet", "waiting for the --advertise name to resolve"}, []fact{justStarted}},
	{[]string{"cannot resolve a join address"}, []fact{justStarted, anyPeerLeft}},
	{[]string{"no leader is known", "heartbeat timeout reached", "not part of stable configuration"}, []fact{awaitsFirstLeader}},
	{[]string{"rejecting pre-vote request", "rejecting vote request", "duplicate requestVote"}, []fact{awaitsFirstLeader, peerStarting}},

	// Raft may send before membership has filled the address book.
	{[]string{"unable to get address for server"}, []fact{justStarted, peerLeft, peerStarting}},

	// A leader finds the end of a follower's log by trial and error.
	{[]string{"appendEntries rejected, sending older logs", "failed to get previous log"}, []fact{catchingUp}},
	{[]string{"previous log term mis-match", "clearing log suffix"}, []fact{justStarted}},

	// The successor's election deposes the leader.
	{[]string{"peer has newer term", "new leader elected, stepping down"}, []fact{handingOver}},

	// A broadcast is complete after some transmissions, which need peers that still listen.
	{[]string{"cannot announce that this node is leaving", "could not tell the other nodes that this one is leaving"}, []fact{anyPeerLeft}},

	// A probe may be under way when its target stops, or reach the next process at that address.
	{[]string{"Failed fallback TCP ping"}, []fact{anyPeerLeft, anyPeerStarting, closing}},
	{[]string{"Got ping for unexpected node"}, []fact{justStarted}},

	// Either node may stop while a peer exchanges its state with this one.
	{[]string{"Failed to read remote state", "Failed to push local state"}, []fact{anyPeerLeft, closing}},

	// memberlist finishes its current probe after its sockets are closed.
	{[]string{"Failed to send ", "Was able to connect to "}, []fact{closing}},
}

// Explain returns why a warning or an error is expected now, or "". It is a demote.Explainer.
func (t *Tracker) Explain(r slog.Record) string {
	if isReadFailure(r) {
		return ""
	}

	for _, rule := range rules {
		for _, message := range rule.messages {
			if strings.HasPrefix(r.Message, message) {
				return t.firstReason(rule.facts, peerOf(r))
			}
		}
	}
	return ""
}

// isReadFailure reports whether Raft could not read its log. It uses the same message for an entry
// that a follower does not have yet.
func isReadFailure(r slog.Record) (failed bool) {
	if r.Message == "failed to get previous log" {
		r.Attrs(func(a slog.Attr) bool {
			err, isError := a.Value.Any().(error)
			failed = isError && !errors.Is(err, raft.ErrLogNotFound)
			return !isError
		})
	}
	return failed
}

func (t *Tracker) firstReason(facts []fact, node string) string {
	for _, f := range facts {
		if f.holds(t, node) {
			return f.reason
		}
	}
	return ""
}

// processName matches the name of a process in memberlist's messages: a node id and a random suffix.
var processName = regexp.MustCompile(`([\w.-]+)~[0-9a-f]{16}`)

// peerOf returns the id or the Raft address of the node that a record is about, or "".
func peerOf(r slog.Record) (node string) {
	if match := processName.FindStringSubmatch(r.Message); match != nil {
		return match[1]
	}

	r.Attrs(func(a slog.Attr) bool {
		switch a.Key {
		case "peer", "target", "server", "server-id", "id", "from", "candidate":
			if server, ok := a.Value.Any().(raft.Server); ok {
				node = peer.NodeOf(string(server.ID))
			} else {
				node = peer.NodeOf(a.Value.String()) // leaves an address as it is
			}
		}
		return node == ""
	})
	return node
}
