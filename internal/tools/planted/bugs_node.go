package planted

// nodeBugs are planted in whole nodes. The checker of histories must catch each.
var nodeBugs = []Bug{
	noMargin,
	oldEpochLeaves,
	staleSeqAccepted,
	bug("StaleReads", "a linearizable read sees whatever this replica has applied",
		replace("internal/node/reads.go", "if level == api.Local {", "if true {")),
	bug("EarlyRenewals", "a renewal succeeds before it is committed",
		uncommittedRenewal("true", "n.collector.Renew(collector.Renewal{Epoch: r.Epoch, Seq: r.Seq}, func(collector.RenewalResult) {})")),
	bug("DeposedRenewals", "a node without a leader acknowledges renewals by itself",
		uncommittedRenewal("!n.store.IsLeader() && n.uplink.Link() == nil", "")),
	bug("RepeatsCommands", "a command whose response was lost is sent once more",
		replace("internal/node/forward/link.go",
			`indeterminateError(fmt.Errorf("the link to the leader broke: %w", cause))`, "collector.ErrNotSent")),
	bug("EarlyMail", "an ack of messages succeeds before it is committed",
		after("internal/node/requests.go", "import (", `"github.com/rollcall/rollcall/registry/mail"`),
		before("internal/node/requests.go", "result, commit, err := n.collector.ProposeInOrder(", `
			if ack, ok := cmd.(*registry.Ack); ok {
				var early registry.Result
				n.store.View(func(r *registry.Replica, _ time.Duration) {
					waiting := r.Mail().Mailbox(ack.NS, ack.ID, 0).Pending
					acked := min(waiting, len(ack.Messages))
					early = registry.Result{Revision: r.Revision(), Mail: &mail.Effect{Acked: acked, Pending: waiting - acked}}
				})
				n.workers.Go(func() { _, _, _ = n.collector.Propose(n.ctx, cmd) })
				if opts.OnQueued != nil { opts.OnQueued() }
				return early, nil
			}`)),
	bug("LyingDisks", "all nodes crash, and their disks lose the writes of the last seconds",
		after("internal/node/faults_test.go", "kind := s.kinds[s.rnd.IntN(len(s.kinds))]",
			"for _, f := range faultKinds { if f.name == crashOfAll { kind = f } }"),
		replace("internal/node/faults_test.go", "name == crashOfAll && s.rnd.IntN(3) > 0", "false"),
		remove("internal/node/faults_test.go", "s.copyDirectories(saved, names)"),
		replace("internal/node/faults_test.go", "for _, n := range names {\n\t\ts.nodeNamed(n).disk.close()",
			"s.copyDirectories(saved, names); sleep(3 * time.Second); for _, n := range names { s.nodeNamed(n).disk.close()")),
}

// uncommittedRenewal lets a node acknowledge a heartbeat from its own replica if a condition holds.
// It then runs a statement.
func uncommittedRenewal(condition, statement string) edit {
	return after("internal/node/renew.go", "case n.holdsEpoch(r.NS, r.ID, r.Epoch):", `
		early := api.RenewalResult{Token: r.Token}
		n.store.View(func(replica *registry.Replica, _ time.Duration) {
			if l, alive := replica.Leases().Get(r.NS, r.ID); alive && r.Seq > l.Seq {
				early.Beats = []registry.BeatResult{{TTL: l.TTL, RemainingMS: l.TTL}}
				early.Revision = replica.Revision()
			}
		})
		if early.Beats != nil && `+condition+` {
			`+statement+`
			done(early)
			return
		}`)
}
