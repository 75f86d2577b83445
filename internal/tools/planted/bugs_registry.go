package planted

// These bugs of the registry are also in nodeBugs.
var (
	noMargin = bug("NoMargin", "a lease expires half a TTL before its deadline",
		replace("registry/deadlines.go", "at := *d.deadline(slot) + margin(ttl)", "at := *d.deadline(slot) - half"))
	oldEpochLeaves = bug("OldEpochLeaves", "a Leave of an old epoch ends the new one",
		replace("registry/lease_end.go", "if alive && s.leases.At(slot).Epoch == c.Epoch {\n\t\thow :=", "if alive {\n\t\thow :="))
	staleSeqAccepted = bug("StaleSeqAccepted", "a lower seq extends the lease",
		before("registry/lease_renew.go", "return s.beatWithoutEffect(core.StaleSequence,",
			"if seq > 0 { s.timer.renewLease(slot, l.TTL); return BeatResult{TTL: l.TTL, RemainingMS: l.TTL} }"))
)

// registryBugs are in the state machine. The simulator must catch each.
var registryBugs = []Bug{
	// Expiry.
	noMargin,
	bug("NoServeFloor", "a new leader expires leases by its old deadlines at once",
		remove("registry/deadlines.go", "at = max(at, d.role.since+LeaseTime(ttl)*3/4)")),
	bug("NoStallFloor", "a late tick gives the leases no time to renew",
		replace("registry/deadlines.go", "if stall > 0 {", "if false {")),
	bug("NoCommitStallFloor", "a leader expires leases as soon as a commit stall ends",
		remove("registry/judge.go", "f.noteStall(f.withoutObstructions(clock), took)")),
	bug("EndlessGrace", "every stall gives a silent lease half a TTL more",
		replace("registry/deadlines.go", "min(d.pauses.graceFrom, at)", "d.pauses.graceFrom")),
	bug("NoWaitingCheck", "a renewal that waits in the collector does not count",
		replace("registry/judge.go", "case suspect.Heard, ", "case ")),
	bug("WallClock", "the lease clock runs while the process is paused",
		replace("registry/deadlines.go", "min(elapsed, c.limit())", "elapsed")),
	bug("ServeAtLead", "a leader expires leases before it has applied its Serve",
		replace("registry/judge.go", "}\n\nfunc (d *Deadlines) noteDeposed(",
			"d.role.term, d.role.judging = term, true }\n\nfunc (d *Deadlines) noteDeposed(")),
	bug("SlotInherits", "a lease in a used slot has the deadline of the last one",
		replace("registry/deadlines.go", "*d.deadline(slot) = d.present + LeaseTime(ttl)\n\tif !",
			"if *d.deadline(slot) == 0 { *d.deadline(slot) = d.present + LeaseTime(ttl) }\n\tif !")),
	bug("LoadExpired", "a loaded lease has no time left",
		after("registry/deadlines.go", "d.present += LeaseTime(d.clock.limit() / time.Millisecond)\n\t}", "d.present -= LeaseTime(ttl)")),
	bug("StormIgnored", "devices expire during a reconnect storm",
		replace("registry/crowd.go", "d.crowd.until <= due", "true")),
	bug("StormDelaysAll", "instances and locks wait for a reconnect storm, too",
		replace("registry/crowd.go", "if !waits {", "if !waits && false {")),
	bug("SlowCommitsStall", "every slow commit is a stall, so that time may never count",
		remove("registry/commits.go", "c.observeLatency(mono, u.InFlight)")),
	bug("NoCommitDelay", "expiry does not wait for earlier requests",
		remove("registry/commits.go", "c.observeWait(max(u.Oldest, u.InFlight))")),

	// Leases.
	oldEpochLeaves,
	staleSeqAccepted,
	bug("ExpiryIgnoresSeq", "a lease expires although it was renewed since the decision",
		remove("registry/lease_end.go", " || s.leases.At(slot).Seq != b.Seq")),
	bug("ExpiryIgnoresTerm", "the expiries that a deposed leader decided take effect",
		replace("registry/lease_end.go", "c.Term != s.core.Term || s.unserved", "false")),
	bug("DuplicateExtends", "a repeated seq extends the lease",
		before("registry/lease_renew.go", "return s.beatWithoutEffect(core.Duplicate,", "s.timer.renewLease(slot, l.TTL)")),
	bug("EpochReuse", "a Grant that takes over an id gets the old epoch",
		replace("registry/lease_commands.go", "s.core.Revision, ended.Epoch)", "ended.Epoch, ended.Epoch)")),
	bug("EndRecordForgotten", "a lease that ends leaves no end record",
		remove("registry/lease_end.go", "s.certificates.add(c)")),
	bug("MapOrderInApply", "expiries are applied in the random order of a map",
		replace("registry/lease_end.go", "for next := range slices.Chunk(c.Burials,", `
			set := make(map[uint64]Burial)
			for _, b := range c.Burials { set[b.Epoch] = b }
			var shuffled []Burial
			for _, b := range set { shuffled = append(shuffled, b) }
			for next := range slices.Chunk(shuffled,`)),
	bug("TimeCountedTwice", "the first entry of a term advances the cluster time",
		replace("registry/apply.go", "if at.Term != s.core.Term {\n\t\treturn 0", "if false {\n\t\treturn 0")),

	// Mail.
	bug("DuplicateSendAgain", "a repeated message id makes another message",
		replace("registry/internal/mail/send.go", "s.find(b, p.Message); known {", "s.find(b, p.Message); known && false {")),
	bug("OffsetReused", "the ack of the last message frees its offset",
		after("registry/internal/mail/ack.go", "s.unlistMessages(b, slots...)",
			"if s.at(slots[len(slots)-1]).offset == b.last { s.changeMailbox(b, func(b *mailbox) { b.last-- }) }")),
	bug("NackKills", "a message becomes a dead letter one nack too early",
		replace("registry/internal/mail/nack.go", "limit != 0 && m.attempts >= limit", "m.attempts+1 >= limit")),
	bug("FailurePassed", "later messages pass a failed one",
		before("registry/internal/mail/nack.go", "s.setBlocking(b, slot, blocks)", "blocks = false")),
	bug("BackoffForgotten", "a nacked message comes again at once",
		replace("registry/internal/mail/nack.go", "nackDelay(m.attempts)", "0")),
	bug("ExpireEarly", "messages expire five seconds early",
		replace("registry/internal/mail/expiry.go", "s.at(slot).until > s.core.ClusterMS", "s.at(slot).until > s.core.ClusterMS+5000")),
	bug("TombstonesDropped", "a message that ends leaves no tombstone",
		replace("registry/internal/mail/expiry.go", "<= s.limits.TombstoneMS &&", "<= 0 &&")),
	bug("GapForgotten", "an expired message leaves no gap when its tombstone goes",
		remove("registry/internal/mail/gaps.go", "b.forgotten = b.forgotten.including(offset)")),
	bug("MailboxUnknown", "a lease is not linked to a mailbox that is opened after it",
		replace("registry/internal/mail/leases.go", "s.leases.Find(b.NS, b.ID); alive {", "s.leases.Find(b.NS, b.ID); alive && false {")),
	bug("FloorForgotten", "a mailbox that is opened again begins at offset 1",
		replace("registry/internal/mail/mailbox.go", "last <= s.floor", "true")),

	// Messages to owners and services.
	bug("CopiesInherited", "the next lease of an id gets the copies of the last one",
		after("registry/internal/mail/devices.go", "AbandonCopies(link lease.MailboxLink) {", "return")),
	bug("WaitingSkipped", "a new device gets none of the messages that wait for its owner",
		after("registry/internal/mail/devices.go", "copyWaiting(b *mailbox, device uint32, owner string) {", "return")),
	bug("SharedBodyDropped", "a body is deleted with the first message that shares it",
		replace("registry/mail/shared.go", "h.refs > 0 {\n\t\tr.shares[key] = h", "false {\n\t\tr.shares[key] = h")),

	// Locks.
	bug("EvictionFreesSlot", "the slot of an evicted holder passes on at once",
		replace("registry/lock_commands.go", "stopped := ", "stopped := ended.Cause == lease.CauseEvicted || ")),
	bug("TakeoverFreesSlot", "the slot of a holder whose id was taken over passes on at once",
		replace("registry/lock_commands.go", "stopped := ", "stopped := ended.Cause == lease.CauseReplaced || ")),
	bug("BlockedTooLong", "a slot stays blocked for twice its TTL",
		after("registry/internal/locks/table.go", "t.blockingTime(ttl)))", "b.Until += uint64(ttl)")),
	bug("QueueJumped", "a new contender goes to the front of the waiters",
		replace("registry/internal/locks/table.go", "waiters.PushBack(c)", "waiters.PushFront(c)")),

	// Tokens, ticket keys, quotas and transactions.
	bug("RestoreRevives", "a restore brings back a token that was revoked after the backup",
		remove("registry/internal/policy/restore.go", " || own.RevokedAt == 0")),
	bug("RestoreRevivesKey", "a restore brings back a ticket key that was revoked after the backup",
		replace("registry/internal/policy/restore.go", "case known && kept.RevokedAt == 0", "case true, known && kept.RevokedAt == 0")),
	bug("QuotaIgnoresSlots", "the blocked slots of locks do not count against the quota",
		remove("registry/quota.go", "+s.locks.BlockedByNamespace()[ns]")),
	bug("TxnPartial", "a transaction drops the grants that exceed the quota",
		replace("registry/txn.go", "s.grantLease(g, false)", "s.grantLease(g, true)")),

	// Children and owners.
	bug("CascadeNotResumed", "a restart forgets an unfinished cascade",
		remove("registry/lease/children.go", "t.children.unsettled.ReplaceOrInsert(key.parent)")),
	bug("ChildExpiresAlone", "a child without a TTL expires although its parent is renewed",
		replace("registry/deadlines.go", "!d.guard.state.leases.At(slot).FollowsParent()", "true")),
	bug("ChildIgnoresHold", "a child with a TTL expires while its parent is held",
		after("registry/children.go", "sharesHold(slot uint32, now LeaseTime) bool {", "return false")),
	bug("OldParentAccepted", "a child may name an epoch that was taken over",
		remove("registry/ties.go", " || s.leases.At(slot).Epoch != p.Epoch")),
	bug("CloseIgnoresSeq", "a close ends a lease that was renewed since",
		remove("registry/ties.go", "l.Seq > c.Seq || ")),
	bug("TakeoverIsArrival", "an owner comes online when its only device is taken over",
		replace("registry/owners.go", "spec.Owner != left", "(spec.Owner != left || true)")),
	bug("SeenAtExpiry", "an owner is last seen at the expiry of its device, instead of the last renewal",
		replace("registry/owners.go", "case cause == lease.CauseExpired:", "case false:")),
	bug("ForgetsOnline", "an owner is forgotten although it has a device",
		replace("registry/owners_forget.go", "len(o.Devices) > 0", "false")),

	// Events.
	bug("EventSkipped", "only the first expiry of an entry is logged",
		after("registry/events.go", "logEvent(ev *Event) {", "if ev.Type == EventExpired && len(s.entry.events) > 1 { return }")),
	bug("CompactedLie", "forgotten events are reported as kept",
		replace("registry/history.go", "if after < g.dropped.revision {", "if false {")),
	bug("SkipForgetsEvents", "the start of a sole voter forgets the events, as a restore does",
		after("registry/skips.go", "(*SkipRevisions) apply(s *State) Result {", "s.forgetAllEvents()")),

	// Persistence.
	bug("AckUnsaved", "an ack is not written",
		before("registry/internal/mail/flush.go", "m.marks = m.marks&^dirty | stored", "if m.state == MessageAcked { return }")),
	bug("BlockUnsaved", "a blocked slot is not written",
		remove("registry/internal/locks/records.go", "value, b.stored = b.record(), true")),
	bug("BodyUnsaved", "bodies are not written",
		replace("registry/internal/mail/flush.go", "s.unflushed.bodies[content]; ok {", "s.unflushed.bodies[content]; ok && false {")),
	bug("CheckpointIgnored", "packed renewals are not loaded",
		replace("registry/lease/load.go", "r.Failed() || !alive", "r.Failed() || !alive || true")),
	bug("ReplayApplies", "a replayed entry is applied once more",
		before("registry/load.go", "if c.effect() == keepsRecords {", "if c.effect() != keepsRecords { out.Results[i] = s.applyCommand(c) }")),
	bug("ReplayEmits", "a replayed entry emits the newest event once more",
		after("registry/load.go", "s.replay.at = at.Index", "out.Events, _ = s.EventsAfter(s.core.Revision-1, 1)")),
	bug("EventTwice", "the newest stored event is loaded twice",
		before("registry/events.go", "if last > s.core.Revision ||",
			"if g.count > 0 { newest := g.at(g.count - 1); g.add(newest.revision, newest.record) }")),
	bug("EventNotLoaded", "the oldest stored event is not loaded",
		before("registry/events.go", "if last > s.core.Revision ||",
			"if g.count > 0 { dropped := g.dropped; g.forgetOldest(); g.dropped = dropped }")),
}
