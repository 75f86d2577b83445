package planted

// modelBugs are in the simulator's models of the code around the registry. The simulator must catch each.
var modelBugs = []Bug{
	// The collector.
	bug("AckBeforeCommit", "renewals are acknowledged when they are proposed",
		after("registry/sim/raft.go", "n.proposed = append(n.proposed, e)",
			"for _, r := range e.beats { n.sendReply(r) }")),
	bug("MailBeforeCommit", "commands for mailboxes are acknowledged when they are proposed",
		after("registry/sim/raft.go", "n.proposed = append(n.proposed, e)", `
			for _, r := range e.requests {
				if n.w.requests[r].post != 0 { n.sendReply(r) }
			}`)),
	bug("DropWaiting", "the collector sometimes loses a renewal",
		before("registry/sim/collector.go", "n.beats = append(n.beats, r)", "if n.w.random.p(0.02) { return }")),
	bug("RetryNewSeq", "a renewal that is forwarded again gets a new seq",
		after("registry/sim/collector.go", "type request struct {", "forwarded bool"),
		after("registry/sim/collector.go", "case n.leader >= 0 && n.leader != n.id:", "if req.forwarded { req.seq++ }; req.forwarded = true")),
	bug("CommandTwice", "a command that may have taken effect is proposed again",
		replace("registry/sim/collector.go", "case req.command == nil:\n\t\treq.state = waiting", "case true:\n\t\treq.state = waiting")),
	bug("RefuseLocally", "a node refuses a heartbeat because its own replica does not know the epoch",
		after("registry/sim/collector.go", "n.unanswered = append(n.unanswered, r)\n\t}", `
			if _, _, known := n.replica.Leases().Holder(req.epoch); !known && req.command == nil && req.state == waiting {
				req.code = core.NotFound
				n.sendReply(r)
				return
			}`)),

	// The expiry loop.
	bug("ExpiryByFollower", "a deposed leader continues to expire leases, in the name of the new leader",
		remove("registry/sim/node.go", "n.replica.Expiry().Depose()\n\tn.slowCommits, n.proposalAge = nil, 0"),
		replace("registry/sim/node.go", "if n.leadTerm != 0 {\n\t\tn.expireLeases(", "if true {\n\t\tn.expireLeases("),
		after("registry/sim/collector.go", "n.expiration, n.judged = x, n.w.now", `
			if n.leadTerm == 0 {
				n.expiration = nil
				if n.leader < 0 || n.leader == n.id { return }
				if l := n.w.nodes[n.leader]; l.up && !l.isPaused() && l.leadTerm != 0 {
					x.Term = l.term
					e := n.w.newEntry(l, x)
					e.decided, e.by = n.judged, n.id
					l.propose(e)
				}
				return
			}`)),
	bug("RestampExpiry", "an expiry carries Raft's present term instead of the term of its decision",
		before("registry/sim/collector.go", "e.decided = n.judged", "n.expiration.Term = n.term")),
	bug("NoWaiting", "the expiry loop does not know which renewals wait",
		replace("registry/sim/node.go", "n.hasWaitingRenewal(s.Epoch, s.Seq)", "false")),
	bug("NoCommitStall", "the expiry loop does not know that proposals are stuck",
		replace("registry/sim/node.go", "n.replica.Expiry().ObserveCommits(", "false && n.replica.Expiry().ObserveCommits(")),
	bug("IgnoreUnreachable", "the expiry loop does not know that followers cannot forward renewals",
		replace("registry/sim/node.go", "Unreachable: n.isUnreachable()", "Unreachable: n.isUnreachable() && false")),

	// Raft and storage.
	bug("LoseLogTail", "a restarted node has lost the end of its log",
		after("registry/sim/faults.go", "w.crowd.queueUp(d)\n\tw.findNextTick()",
			"n.log = append([]*entry(nil), n.log[:max(int(n.disk.index), len(n.log)-w.random.n(200), 0)]...)")),
	bug("ForgetTerm", "a restarted node has forgotten its term and its vote",
		after("registry/sim/faults.go", "w.crowd.queueUp(d)\n\tw.findNextTick()", "n.term = 0")),
	bug("CommitAlone", "the leader commits an entry that only it holds",
		replace("registry/sim/raft.go", "held := m[replicas/2]", "held := n.match[n.id]"),
		before("registry/sim/raft.go", "if n.w.now-n.asked >= ", "n.advanceCommit()")),
	bug("SkipReplay", "a restarted node replays the log from its state DB, instead of the older packed renewals",
		replace("registry/sim/raft.go", "n.replica.ReplayFrom()", "n.replica.Index()")),
	bug("PackAhead", "renewals are packed without a flush of the state that they belong to",
		before("registry/sim/node.go", "if d.records == nil {", "if d.saves > 0 { d.packed = n.replica.Renewals(); return }")),

	// Clients.
	bug("ForgetKey", "a repeated grant lacks its idempotency key",
		before("registry/sim/client.go", "w.sendRequest(c, &req, 0)", `
			if g, ok := c.command.(*registry.Grant); ok && w.random.p(0.5) {
				keyless := *g
				keyless.Key = ""
				req.command = &keyless
			}`)),
	bug("ResendNewID", "a message that is sent again gets a new id",
		after("registry/sim/mail.go", "type mailClient struct {", "tries byte"),
		after("registry/sim/mail.go", "sendCommand(c registry.Command) {", "p.tries = 0"),
		before("registry/sim/mail.go", "w.post(r, req, 0)", `
			if s, ok := p.pending.(*registry.Send); ok && p.tries > 0 {
				again := *s
				again.Message[0] = p.tries
				req.command = &again
			}
			p.tries++`)),
}
