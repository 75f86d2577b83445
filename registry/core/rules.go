package core

// LatestRules is the newest rules level that this program knows.
//
// The rules level is part of the replicated state. It selects the rules by which every replica
// applies an entry, so that nodes of two versions reach the same state. New rules, commands and
// records take effect with the SetRules entry that raises the level. The leader proposes that entry
// when every server in Raft's configuration knows the level. Any change to the effect of an entry
// needs a new level.
const LatestRules = 7

// MinServingRules is the lowest rules level at which a node serves clients, so code outside the
// state machine needs no gate for a feature up to this level. Older data still opens and replays
// by its own rules, and the first entry of a leader raises it to this level.
const MinServingRules = 6

// The rules level that each feature of the state machine needs. Nobody may propose a command, or set a
// field of one, below its level, because a node that does not know the level cannot decode it. Level 0
// has the rules of the first release. CHANGELOG.md names the level of each release.
const (
	FirstRevisionRules = 1 // a new cluster's revisions begin at SetRules.FirstRevision
	ClockStepRules     = 1 // the wall time of entries may go back
	RenewedAtRules     = 1 // EndRecord.RenewedAt
	SpareNackedRules   = 1 // an Ack up to an offset spares nacked messages
	MailWeightRules    = 1 // mailboxes count against Limits.TotalBytes, and tombstones do not
	MailGapRules       = 1 // a mailbox that is forgotten leaves its gap behind

	TokenRules = 2 // CreateToken, RevokeToken, SetQuotas and Evict.By
	TxnRules   = 2 // Txn and Grant.Draining

	RedeliveryRules = 3 // Redeliver, after which an Ack up to an offset ends a nacked message
	NamespaceRules  = 3 // LimitNamespaces
	LockRules       = 3 // Contend
	TicketRules     = 3 // AddTicketKey and RevokeTicketKey
	PresenceRules   = 3 // Spec.Owner, Parent, OnClose, Pinged and Check, the commands that use them, and EndRecord.Spec
	FailureRules    = 3 // Leave.Failed
	PingRules       = 3 // Ping
	OriginRules     = 3 // the state remembers where its revisions last jumped, see IndexOrigin

	RemovalRules       = 4 // RecordRemoval
	ServiceTokenRules  = 4 // Token.Services, which an earlier release could not enforce
	SenderRules        = 4 // mail is charged to its sender; LimitOwnerMail and DeleteMail
	IncidentRules      = 4 // WriteIncidents
	JobRules           = 4 // WriteJob and ping keys (see PingRole)
	PeopleRules        = 4 // Spec.Person, Choice, Join, and free text as the name of an owner or a room
	BanRules           = 4 // PutBan
	AnchorRules        = 4 // a hidden lease may have a hidden parent
	ContenderRules     = 4 // Contend sets Spec.Contends
	InheritedSlotRules = 4 // a restore blocks the slots of the state that it replaces, see OccupiedSlots
	OrphanRules        = 4 // the end record of a parent is kept until its last child has ended
	EndShareRules      = 4 // a full list of end records drops routine records first, instead of its oldest

	DrainRules     = 5 // Grant.Continues, kept drains, and a Patch that reports a check
	MetaOrderRules = 5 // a membership records when each key of its meta was written; Written
	StrictRules    = 5 // Strict and After of Send and Deliver
	MissRules      = 5 // a mailbox records lost messages to services, see mail.Miss
	FleetRules     = 5 // DeleteMail.Message, and a declared id keeps its newest end record

	ForgetRules       = 6 // ForgetOwner
	ProfileRules      = 6 // ProfileStamp, by which the newest profile reaches a person's older leases
	DeviceRules       = 6 // the last-seen record of an owner says whether it is a device
	RestoredPingRules = 6 // the restore of an old backup gives pinged leases a full TTL
	PingedDrainRules  = 6 // a kept drain holds a pinged lease that has an address
	PreviousRules     = 6 // Result.Previous, which an earlier follower could not decode

	DeviceTokenRules = 7 // Token.SendTo, and the role of devices, which an earlier release does not know
	RoomRules        = 7 // a room and a service of the same name share neither messages nor meta

	ReliableMailRules = 7 // the mail of programs and devices is retried, ordered and kept; Discard, Nack.GiveUp and Nack.Unordered

	AlertRules = 7 // incidents about stopped services and checks that warn, which an earlier leader would not keep or end

	WatchedRules = 7 // the leases of watchers, which an earlier leader would take for instances

	KeptHostRules = 7 // a Patch that replaces the meta keeps the host

	BudgetRules = 7 // history.Limits.EndBytes and Retention.LastSeen

	SkipRules = 7 // SkipRevisions

	RunCountRules = 7 // WriteJob.Runs, and the expiry of a job without a record counts as a bad run
)
