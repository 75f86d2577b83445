package registry

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/rollcall/rollcall/registry/internal/core"
)

// LatestRules is the newest rules level that this program knows.
//
// The rules level is part of the replicated state. It says by which rules every
// replica applies an entry, so that nodes of two versions come to the same state:
// new rules, commands and records are used only from the SetRules entry that
// raises the level, and the leader proposes that entry when every server in
// Raft's configuration knows the level. A change of what an entry does needs a
// new level.
const LatestRules = 7

// MinServingRules is the lowest rules level at which a node serves clients, so code outside the
// state machine needs no gate for a feature up to this level. Older data still opens and replays
// by its own rules, and the first entry of a leader raises it to this level.
const MinServingRules = 6

// The rules level that each feature of the state machine needs. Nobody may propose a command, or set a
// field of one, below its level, because a node that does not know the level cannot decode it. Level 0
// has the rules of the first release. CHANGELOG.md names the level of each release.
const (
	firstRevisionRules = 1 // a new cluster's revisions begin at SetRules.FirstRevision
	clockStepRules     = 1 // the wall time of entries may go back, see nextWall
	renewedAtRules     = 1 // Certificate.RenewedAt
	spareNackedRules   = 1 // an Ack up to an offset spares nacked messages
	mailWeightRules    = 1 // mailboxes count against MailLimits.TotalBytes, and tombstones do not
	mailGapRules       = 1 // a mailbox that is forgotten leaves its gap behind

	TokenRules = 2 // CreateToken, RevokeToken, SetQuotas and Evict.By
	TxnRules   = 2 // Txn and Grant.Draining

	RedeliveryRules = 3 // Redeliver, after which an Ack up to an offset ends a nacked message
	NamespaceRules  = 3 // LimitNamespaces
	LockRules       = 3 // Contend
	TicketRules     = 3 // AddTicketKey and RevokeTicketKey
	PresenceRules   = 3 // Spec.Owner, Parent, OnClose, Pinged and Check, the commands that use them, and Certificate.Spec
	FailureRules    = 3 // Leave.Failed
	PingRules       = 3 // Ping
	originRules     = 3 // the state remembers where its revisions last jumped, see IndexOrigin

	RemovalRules       = 4 // RecordRemoval
	ServiceTokenRules  = 4 // Token.Services, which an earlier release could not enforce
	SenderRules        = 4 // mail is charged to its sender; LimitOwnerMail and DeleteMail
	IncidentRules      = 4 // WriteIncidents
	JobRules           = 4 // WriteJob and ping keys (see PingRole)
	PeopleRules        = 4 // Spec.Person, Choice, Join, and free text as the name of an owner or a room
	BanRules           = 4 // PutBan
	AnchorRules        = 4 // a hidden lease may have a hidden parent
	contenderRules     = 4 // Contend sets Spec.Contends
	inheritedSlotRules = 4 // a restore blocks the slots of the state that it replaces, see OccupiedSlots
	orphanRules        = 4 // the end record of a parent is kept until its last child has ended
	endShareRules      = 4 // a full list of end records drops routine records first, instead of its oldest

	DrainRules     = 5 // Grant.Continues, kept drains, and a Patch that reports a check; see drain.go
	MetaOrderRules = 5 // a membership records when each key of its meta was written; Written
	StrictRules    = 5 // Strict and After of Send and Deliver
	missRules      = 5 // a mailbox records lost messages to services, see MailMiss
	FleetRules     = 5 // DeleteMail.Message, and a declared id keeps its newest end record

	ForgetRules       = 6 // ForgetOwner
	ProfileRules      = 6 // ProfileStamp, by which the newest profile reaches a person's older leases
	deviceRules       = 6 // a sighting says whether its owner is a device
	restoredPingRules = 6 // the restore of an old backup gives pinged leases a full TTL
	PingedDrainRules  = 6 // a kept drain holds a pinged lease that has an address
	previousRules     = 6 // Result.Previous, which an earlier follower could not decode

	DeviceTokenRules = 7 // Token.SendTo, and the role of devices, which an earlier release does not know
	RoomRules        = 7 // a room and a service of the same name share neither messages nor meta; see rooms.go

	ReliableMailRules = 7 // the mail of programs and devices is retried, ordered and kept; Discard, Nack.GiveUp and Nack.Unordered

	AlertRules = 7 // incidents about stopped services and checks that warn, which an earlier leader would not keep or end

	keptHostRules = 7 // a Patch that replaces the meta keeps the host, see keepHost

	BudgetRules = 7 // Retention.CertificateBytes and Retention.Sightings

	SkipRules = 7 // SkipRevisions
)

// topicLevels passes the table to the packages under internal, which cannot import this package.
var topicLevels = core.Levels{
	SpareNacked: spareNackedRules,
	MailWeight:  mailWeightRules,
	MailGaps:    mailGapRules,
	Senders:     SenderRules,
	Misses:      missRules,
	Reliable:    ReliableMailRules,
	Tokens:      TokenRules,
	Namespaces:  NamespaceRules,
	TicketKeys:  TicketRules,
	Removals:    RemovalRules,
	Incidents:   IncidentRules,
	Bans:        BanRules,
	Locks:       LockRules,
}

// ErrNewerRules is returned for entries and records of a rules level that this
// program does not know. Only a newer program can read them.
var ErrNewerRules = errors.New("a newer version of rollcall is needed")

func newerRules(level uint32) error {
	return fmt.Errorf("the cluster's data need rules level %d, but this version supports levels up to %d: %w",
		level, LatestRules, ErrNewerRules)
}

// SetRules raises the rules level; a level that is not higher changes nothing.
type SetRules struct {
	Level uint32
	// FirstRevision is where the revisions of a new cluster begin. It has no effect once
	// something has happened. Epochs and offsets of mailboxes are never less, so that none
	// that an earlier cluster gave is given again.
	FirstRevision uint64
}

func (*SetRules) rules() uint32  { return 0 }
func (*SetRules) effect() effect { return changesRecords }
func (*SetRules) size() int      { return fixedSize }

func (c *SetRules) encode(dst []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(kindSetRules.append(dst), uint64(c.Level)), c.FirstRevision)
}

func (*SetRules) decode(r *reader, _ commandKind) Command {
	c := &SetRules{Level: r.Uvarint32(), FirstRevision: r.Uvarint()}
	if c.Level > LatestRules {
		r.newer = c.Level
	}
	return c
}

func (c *SetRules) apply(s *State) Result {
	if s.core.Rules < originRules && c.Level >= originRules {
		s.inferOrigin()
	}
	s.core.Rules = max(s.core.Rules, c.Level)
	if s.core.Rules >= firstRevisionRules && s.core.Revision == 0 && c.FirstRevision > 0 {
		s.beginAt(c.FirstRevision)
	}
	return s.unchangedResult(OK)
}

// Rules returns the rules level.
func (s *State) Rules() uint32 { return s.core.Rules }

// Unchanged tells whether nothing has happened since the cluster began. Tokens and
// quotas do not count.
func (s *State) Unchanged() bool { return s.core.Revision-s.skips.total == s.first }

// revisionsPerMilli is how many revisions a new cluster, and a restored one, skips for each
// millisecond since 1970. That is more than any cluster can have used, so that no revision
// is given twice.
const revisionsPerMilli = 2048

// FirstRevision returns the revision at which a cluster that begins or is restored
// at a wall time, in Unix milliseconds, goes on.
func FirstRevision(wall int64) uint64 { return uint64(max(0, wall)) * revisionsPerMilli }

// beginAt sets the first revision of a state in which nothing has happened.
func (s *State) beginAt(revision uint64) {
	s.core.Revision, s.first = revision, revision
	s.events.dropped, s.events.stored = dropped{revision, s.core.Wall}, revision
	s.mail.RaiseFloor(revision)
}

// effectiveRevision returns the revision that a reader means: 0 is where the cluster
// began.
func (s *State) effectiveRevision(revision uint64) uint64 {
	if revision == 0 {
		return s.first
	}
	return revision
}

// wallStepBack is by how many milliseconds the time of an entry must be behind
// that of the entry before for the cluster to believe it.
const wallStepBack = 1000

// nextWall returns the wall time of an entry. last is the time of the entry before, and next
// the time on the proposer's clock. If the clocks of two leaders differ a little, the time
// stands still instead of going back. From clockStepRules on it goes back if they differ by
// more, since one of the clocks is wrong then.
func nextWall(rules uint32, last, next int64) int64 {
	if rules >= clockStepRules && last-next > wallStepBack {
		return next
	}
	return max(last, next)
}
