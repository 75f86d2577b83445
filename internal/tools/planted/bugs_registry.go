package planted

// These bugs of the registry are also in nodeBugs.
var (
	noMargin = bug("NoMargin", "a lease expires half a TTL before its deadline",
		replace("registry/expiry/deadlines.go", "at := *t.deadline(slot) + margin(ttl)", "at := *t.deadline(slot) - half"))
	oldEpochLeaves = bug("OldEpochLeaves", "a Leave of an old epoch ends the new one",
		replace("registry/apply_end.go", "if alive && s.leases.At(slot).Epoch == c.Epoch {\n\t\thow :=", "if alive {\n\t\thow :="))
	staleSeqAccepted = bug("StaleSeqAccepted", "a lower seq extends the lease",
		before("registry/apply_renew.go", "return s.beatWithoutEffect(core.StaleSequence,",
			"if seq > 0 { s.timer.Renew(slot, l.TTL); return BeatResult{TTL: l.TTL, RemainingMS: l.TTL} }"))
)

// registryBugs are in the state machine. The simulator must catch each.
var registryBugs = []Bug{
	// Expiry.
	noMargin,
	bug("NoServeFloor", "a new leader expires leases by its old deadlines at once",
		remove("registry/expiry/deadlines.go", "at = max(at, t.role.since+LeaseTime(ttl)*3/4)")),
	bug("NoStallFloor", "a late tick gives the leases no time to renew",
		replace("registry/expiry/tick.go", "if stall > 0 {", "if false {")),
	bug("NoCommitStallFloor", "a leader expires leases as soon as a commit stall ends",
		remove("registry/expiry/pauses.go", "p.noteStall(p.withoutCommitStalls(clock), took)")),
	bug("EndlessGrace", "every stall gives a silent lease half a TTL more",
		replace("registry/expiry/deadlines.go", "min(t.pauses.graceFrom, at)", "t.pauses.graceFrom")),
	bug("NoWaitingCheck", "a renewal that waits in the collector does not count",
		replace("registry/expiry/decision.go", "case overdue.Heard, ", "case ")),
	bug("WallClock", "the lease clock runs while the process is paused",
		replace("registry/expiry/clock.go", "min(elapsed, c.limit())", "elapsed")),
	bug("ServeAtLead", "a leader expires leases before it has applied its Serve",
		after("registry/expiry/role.go", "t.storm = newStorm()\n\t}", "t.role.term, t.role.serving = term, true")),
	bug("SlotInherits", "a lease in a used slot has the deadline of the last one",
		replace("registry/expiry/deadlines.go", "return\n\t}\n\n\t*t.deadline(slot) = t.present + LeaseTime(ttl)",
			"return }; if *t.deadline(slot) == 0 { *t.deadline(slot) = t.present + LeaseTime(ttl) }")),
	bug("LoadExpired", "a loaded lease has no time left",
		before("registry/expiry/deadlines.go", "t.Start(slot, ttl)", "t.present -= LeaseTime(ttl)")),
	bug("StormIgnored", "devices expire during a reconnect storm",
		replace("registry/expiry/storm.go", "t.storm.until <= due", "true")),
	bug("StormDelaysAll", "instances and locks wait for a reconnect storm, too",
		replace("registry/expiry/storm.go", "if !waits {", "if !waits && false {")),
	bug("SlowCommitsStall", "every slow commit is a stall, so that time may never count",
		remove("registry/expiry/commits.go", "c.observeLatency(mono, u.InFlight)")),
	bug("NoCommitDelay", "expiry does not wait for earlier requests",
		remove("registry/expiry/commits.go", "c.observeWait(max(u.Oldest, u.InFlight))")),

	// Leases.
	oldEpochLeaves,
	staleSeqAccepted,
	bug("ExpiryIgnoresSeq", "a lease expires although it was renewed since the decision",
		remove("registry/apply_expire.go", " || s.leases.At(slot).Seq != x.Seq")),
	bug("ExpiryIgnoresTerm", "the expiries that a deposed leader decided take effect",
		replace("registry/apply_expire.go", "c.Term != s.core.Term || s.unserved", "false")),
	bug("DuplicateExtends", "a repeated seq extends the lease",
		before("registry/apply_renew.go", "return s.beatWithoutEffect(core.Duplicate,", "s.timer.Renew(slot, l.TTL)")),
	bug("EpochReuse", "a Grant that takes over an id gets the old epoch",
		replace("registry/apply_grant.go", "s.core.Revision, ended.Epoch)", "ended.Epoch, ended.Epoch)")),
	bug("EndRecordForgotten", "a lease that ends leaves no end record",
		remove("registry/apply_end.go", "s.history.AddEnd(end)")),
	bug("MapOrderInApply", "expiries are applied in the random order of a map",
		replace("registry/apply_expire.go", "for next := range slices.Chunk(c.Expirations,", `
			set := make(map[uint64]expiry.Expiration)
			for _, b := range c.Expirations { set[b.Epoch] = b }
			var shuffled []expiry.Expiration
			for _, b := range set { shuffled = append(shuffled, b) }
			for next := range slices.Chunk(shuffled,`)),
	bug("TimeCountedTwice", "the first entry of a term advances the cluster time",
		replace("registry/apply.go", "if at.Term != s.core.Term {\n\t\treturn 0", "if false {\n\t\treturn 0")),

	// Mail.
	bug("DuplicateSendAgain", "a repeated message id makes another message",
		replace("registry/mail/send.go", "s.find(b, p.Message); known {", "s.find(b, p.Message); known && false {")),
	bug("OffsetReused", "the ack of the last message frees its offset",
		after("registry/mail/ack.go", "s.unlistMessages(b, slots...)",
			"if s.at(slots[len(slots)-1]).offset == b.last { s.changeMailbox(b, func(b *mailbox) { b.last-- }) }")),
	bug("NackKills", "a message becomes a dead letter one nack too early",
		replace("registry/mail/nack.go", "limit != 0 && m.attempts >= limit", "m.attempts+1 >= limit")),
	bug("FailurePassed", "later messages pass a failed one",
		before("registry/mail/nack.go", "s.setBlocking(b, slot, blocks)", "blocks = false")),
	bug("BackoffForgotten", "a nacked message comes again at once",
		replace("registry/mail/nack.go", "nackDelay(m.attempts)", "0")),
	bug("ExpireEarly", "messages expire five seconds early",
		replace("registry/mail/expiry.go", "s.at(slot).until > s.core.ClusterMS", "s.at(slot).until > s.core.ClusterMS+5000")),
	bug("TombstonesDropped", "a message that ends leaves no tombstone",
		replace("registry/mail/expiry.go", "<= s.limits.TombstoneMS &&", "<= 0 &&")),
	bug("GapForgotten", "an expired message leaves no gap when its tombstone goes",
		remove("registry/mail/gaps.go", "b.forgotten = b.forgotten.including(offset)")),
	bug("MailboxUnknown", "a lease is not linked to a mailbox that is opened after it",
		replace("registry/mail/leases.go", "s.leases.Find(b.NS, b.ID); alive {", "s.leases.Find(b.NS, b.ID); alive && false {")),
	bug("FloorForgotten", "a mailbox that is opened again begins at offset 1",
		replace("registry/mail/mailbox.go", "last <= s.floor", "true")),

	// Messages to owners and services.
	bug("CopiesInherited", "the next lease of an id gets the copies of the last one",
		after("registry/mail/devices.go", "AbandonCopies(link lease.MailboxLink) {", "return")),
	bug("WaitingSkipped", "a new device gets none of the messages that wait for its owner",
		after("registry/mail/devices.go", "copyWaiting(b *mailbox, device uint32, owner string) {", "return")),
	bug("SharedBodyDropped", "a body is deleted with the first message that shares it",
		replace("registry/mail/shared.go", "h.refs > 0 {\n\t\tr.shares[key] = h", "false {\n\t\tr.shares[key] = h")),

	// Locks.
	bug("EvictionFreesSlot", "the slot of an evicted holder passes on at once",
		replace("registry/apply_lock.go", "stopped := ", "stopped := ended.Cause == lease.CauseEvicted || ")),
	bug("TakeoverFreesSlot", "the slot of a holder whose id was taken over passes on at once",
		replace("registry/apply_lock.go", "stopped := ", "stopped := ended.Cause == lease.CauseReplaced || ")),
	bug("BlockedTooLong", "a slot stays blocked for twice its TTL",
		after("registry/lock/table.go", "blockingTime(ttl)))", "b.Until += uint64(ttl)")),
	bug("QueueJumped", "a new contender goes to the front of the waiters",
		replace("registry/lock/table.go", "waiters.PushBack(c)", "waiters.PushFront(c)")),

	// Tokens, ticket keys, quotas and transactions.
	bug("RestoreRevives", "a restore brings back a token that was revoked after the backup",
		remove("registry/policy/restore.go", " || own.RevokedAt == 0")),
	bug("RestoreRevivesKey", "a restore brings back a ticket key that was revoked after the backup",
		replace("registry/policy/restore.go", "case known && kept.RevokedAt == 0", "case true, known && kept.RevokedAt == 0")),
	bug("QuotaIgnoresSlots", "the blocked slots of locks do not count against the quota",
		remove("registry/apply_limits.go", "+s.locks.BlockedByNamespace()[ns]")),
	bug("TxnPartial", "a transaction drops the grants that exceed the quota",
		replace("registry/apply_txn.go", "s.grantLease(g, ignoreQuota)", "s.grantLease(g, enforceQuota)")),

	// Children and owners.
	bug("CascadeNotResumed", "a restart forgets an unfinished cascade",
		remove("registry/lease/children.go", "t.children.unsettled.ReplaceOrInsert(key.parent)")),
	bug("ChildExpiresAlone", "a child without a TTL expires although its parent is renewed",
		replace("registry/expiry/deadlines.go", "!t.leases.At(slot).FollowsParent()", "true")),
	bug("ChildIgnoresHold", "a child with a TTL expires while its parent is held",
		after("registry/expiry/decision.go", "sharesHold(slot uint32, now LeaseTime) bool {", "return false")),
	bug("OldParentAccepted", "a child may name an epoch that was taken over",
		remove("registry/apply_grant.go", " || s.leases.At(slot).Epoch != link.Epoch")),
	bug("CloseIgnoresSeq", "a close ends a lease that was renewed since",
		remove("registry/apply_end.go", "l.Seq > c.Seq || ")),
	bug("TakeoverIsArrival", "an owner comes online when its only device is taken over",
		replace("registry/presence/change.go", "after.Spec.Owner != left", "(after.Spec.Owner != left || true)")),
	bug("SeenAtExpiry", "an owner is last seen at the expiry of its device, instead of the last renewal",
		replace("registry/presence/last_seen.go", "case cause == lease.CauseExpired:", "case false:")),
	bug("ForgetsOnline", "an owner is forgotten although it has a device",
		replace("registry/apply_forget_owner.go", "len(owner.Devices) > 0", "false")),

	// Events.
	bug("EventSkipped", "only the first expiry of an entry is logged",
		before("registry/apply.go", "s.history.AddEvent(&ev)", "if kind == history.EventExpired && len(s.entry.events) > 1 { return }")),
	bug("CompactedLie", "forgotten events are reported as kept",
		replace("registry/history/read_events.go", "if after < log.dropped.revision {\n\t\treturn nil,", "if false {\n\t\treturn nil,")),
	bug("SkipForgetsEvents", "the start of a sole voter forgets the events, as a restore does",
		after("registry/apply_skip.go", "(*SkipRevisions) apply(s *State) Result {", "s.history.ForgetAllEvents()")),

	// Persistence.
	bug("AckUnsaved", "an ack is not written",
		before("registry/mail/flush.go", "m.marks = m.marks&^dirty | stored", "if m.state == MessageAcked { return }")),
	bug("BlockUnsaved", "a blocked slot is not written",
		remove("registry/lock/records.go", "value = b.record()\n\t\t\tb.stored = true")),
	bug("BodyUnsaved", "bodies are not written",
		replace("registry/mail/flush.go", "s.unflushed.bodies[content]; ok {", "s.unflushed.bodies[content]; ok && false {")),
	bug("CheckpointIgnored", "packed renewals are not loaded",
		replace("registry/lease/load.go", "r.Failed() || !alive", "r.Failed() || !alive || true")),
	bug("ReplayApplies", "a replayed entry is applied once more",
		before("registry/load.go", "if c.effect() == keepsRecords {", "if c.effect() != keepsRecords { out.Results[i] = s.applyCommand(c) }")),
	bug("ReplayEmits", "a replayed entry emits the newest event once more",
		after("registry/load.go", "s.replay.at = at.Index", "out.Events, _ = s.history.EventsAfter(s.core.Revision-1, 1)")),
	bug("EventTwice", "the newest stored event is loaded twice",
		before("registry/history/load.go", "isAhead := last >",
			"if log.count > 0 { newest := log.at(log.count - 1); log.add(newest.revision, newest.record) }")),
	bug("EventNotLoaded", "the oldest stored event is not loaded",
		before("registry/history/load.go", "isAhead := last >",
			"if log.count > 0 { dropped := log.dropped; log.forgetOldest(); log.dropped = dropped }")),
}
