package core

// Faults are planted bugs: each breaks one promise on purpose, so that the
// simulator can show that it would notice. They take effect only in a program that
// is built with the tag planted. In any other the constant Planted is false, and the
// compiler leaves out every check for them.
type Faults struct {
	// Of the judge.
	NoServeFloor    bool // a new leader judges by its old deadlines at once
	NoStallFloor    bool // a late tick is believed
	NoObstructFloor bool // a leader that silenced its clients buries at once
	EndlessGrace    bool // every stall gives a silent lease T/2 more
	NoWaitingCheck  bool // a renewal that waits in the collector does not count
	NoMargin        bool // a lease is buried T/2 before its deadline, without a margin
	WallClock       bool // the lease clock runs on while the process does not
	ServeAtLead     bool // judges as soon as Raft says leader, whatever is applied
	SlotInherits    bool // a lease in a used slot has the deadline of the last one
	LoadExpired     bool // a loaded lease has no time left

	// Of a crowd that returns.
	CrowdIgnored   bool // devices expire while others still return late
	CrowdDelaysAll bool // instances and locks wait for a crowd, too

	// Of slow commits.
	SlowCommitsStall bool // every slow commit is a stall, so that time may never count
	NoCommitDelay    bool // expiry does not wait for earlier requests

	// Of the state machine.
	BurialWithoutSeq     bool // a lease is buried although it was renewed since the decision
	BurialWithoutTerm    bool // burials that a deposed judge decided take effect
	DuplicateExtends     bool // the same seq again extends the lease
	StaleSeqAccepted     bool // a lower seq extends the lease
	EpochReuse           bool // a Grant that takes over an id gets the old epoch
	OldEpochLeaves       bool // a Leave of an old epoch ends the new one
	CertificateForgotten bool // an ending leaves no certificate
	MapOrderInApply      bool // burials are applied in the random order of a map
	TimeCountedTwice     bool // the first entry of a term advances the cluster time

	// Of mail.
	DuplicateSendAgain bool // the same message id again is another message
	OffsetReused       bool // when the last message is acknowledged, its offset is free
	NackKills          bool // a message becomes a dead letter one nack too early
	FailurePassed      bool // later messages pass a failed one
	BackoffForgotten   bool // a nacked message comes again at once
	ExpireEarly        bool // messages expire five seconds early
	TombstonesDropped  bool // an ended message leaves no tombstone
	GapForgotten       bool // an expired message whose tombstone goes leaves no gap
	MailboxUnknown     bool // a lease is not linked to a mailbox that is opened after it
	FloorForgotten     bool // a mailbox made anew begins at offset 1

	// Of locks.
	EvictionFreesSlot bool // the slot of an evicted holder passes on at once
	TakeoverFreesSlot bool // so does the slot of a holder whose id was taken over
	BlockedTooLong    bool // a slot stays blocked for twice its TTL
	QueueJumped       bool // a newcomer goes to the front of the waiters

	// Of tokens, ticket keys, quotas and transactions.
	RestoreRevives    bool // a restore brings back a token that was revoked after the backup
	RestoreRevivesKey bool // the same for a ticket key
	QuotaIgnoresSlots bool // blocked slots of locks do not count against the quota
	TxnPartial        bool // a transaction drops the grants that exceed the quota

	// Of children and owners.
	CascadeNotResumed bool // a restart forgets an unfinished cascade
	ChildExpiresAlone bool // a child without a TTL expires although its parent is renewed
	ChildIgnoresHold  bool // a child with a TTL expires while its parent is held
	OldParentAccepted bool // a child may name an epoch that was taken over
	CloseIgnoresSeq   bool // a close ends a lease that was renewed since
	TakeoverIsArrival bool // an owner comes online when its only device is taken over
	SeenAtExpiry      bool // an owner was last seen when its device expired, not when it was renewed
	ForgetsOnline     bool // an owner is forgotten although it has a device

	// Of messages to owners and services.
	CopiesInherited   bool // the next lease of an id gets the copies of the last one
	WaitingSkipped    bool // a new device gets nothing of what waits for its owner
	SharedBodyDropped bool // a body is deleted with the first message that shares it

	// Of the log of events.
	EventSkipped      bool // of the burials of one entry only the first is logged
	CompactedLie      bool // forgotten events are said to be kept
	SkipForgetsEvents bool // the start of a sole voter forgets the events, as a restore does

	// Of the durable image.
	AckUnsaved        bool // an acknowledgement is not written
	BlockUnsaved      bool // a blocked slot is not written
	BodyUnsaved       bool // bodies are not written
	CheckpointIgnored bool // packed renewals are not loaded
	ReplayApplies     bool // a replayed entry is applied once more
	ReplayEmits       bool // a replayed entry hands out the newest event once more
	EventTwice        bool // the newest event of an image is loaded twice
	EventNotLoaded    bool // the oldest event of an image is not loaded
}
