package registry

import (
	"encoding/binary"
)

// Spec is what a holder registers about itself.
type Spec struct {
	Service string // "" or [A-Za-z0-9._-]{1,64}
	Address string
	Port    uint16
	Tags    []string // in the order given, without repetition
	Meta    []Pair   // sorted by Key, without repetition
}

// Pair is one entry of a lease's meta.
type Pair struct{ Key, Value string }

// Command is one request to the state machine. The set is closed: every command has a
// case in State.applyCommand and in the codec.
type Command interface{ command() }

// Grant creates a lease for an id, or takes over the live lease that the id has.
type Grant struct {
	NS, ID string
	Spec   Spec
	TTL    uint32 // milliseconds
	// IfAbsent refuses to take over a live id (If-None-Match: *).
	IfAbsent bool
	// Draining makes the lease begin in that state. It must be false below TxnRules.
	Draining bool
	// Key is the Idempotency-Key, "" for none. It is checked before anything else.
	Key string
}

// Renew renews many leases at once. If NS is set, only leases of that namespace are
// renewed. If it is "", the proposer has checked that each epoch belongs to the id (or
// namespace) that the client named. Any replica that knows the epoch can check that,
// since an epoch's id never changes.
type Renew struct {
	NS    string
	Beats Beats
}

// RenewNamed renews the lease of one id. It is used when the proposing node does not
// know the epoch: its replica may lag, or the client may be wrong.
type RenewNamed struct {
	NS, ID     string
	Epoch, Seq uint64
}

// Patch changes those fields of a live lease that are not nil.
type Patch struct {
	NS, ID  string
	Epoch   uint64
	State   *LeaseState // Alive or Draining
	Address *string
	Port    *uint16
	Tags    *[]string
	Meta    *[]Pair
}

// Leave ends a lease because its holder asked for it.
type Leave struct {
	NS, ID string
	Epoch  uint64
}

// Evict ends the lease of an id because an operator asked for it, whatever its epoch.
type Evict struct {
	NS, ID string
	By     string // id of the operator's token, or ""; it must be "" below TokenRules
}

// Expire buries leases, that is, ends those that fell silent. It has no effect on a
// lease that was renewed since the judge decided (its seq has changed), and none at all
// if the entry's own Raft term is not Term.
type Expire struct {
	Term    uint64 // of the judge's Serve
	StallMS uint32 // how long the judge stalled since the last renewal of a lease, the longest of all
	Burials []Burial
}

// Burial is one lease of an Expire or a Hold, with the times that the judge measured on
// its own lease clock.
type Burial struct {
	Epoch, Seq uint64
	AgeMS      uint32 // since the last acknowledged grant or renewal
	OverdueMS  uint32 // AgeMS beyond the TTL
}

// Serve begins the service of a leader: the leader may judge only after the Serve of its
// own term has been applied. The first one founds the cluster. Each sets the limits of
// what is kept, so that all replicas forget the same records.
type Serve struct {
	Term      uint64
	ClusterID string
	Retention Retention
}

// Check asks every replica to note its digest at this entry (promise 10).
type Check struct{}

// Hold keeps overdue leases from being buried, because too many leases of their scope
// fell silent at once (see Protection). Like Expire it has no effect on a lease that was
// renewed since, or in another term. It has none either while the scope rests.
type Hold struct {
	Term    uint64
	NS      string // of the scope
	Service string // "" for all of the namespace
	// Reason, MaxMS and RestMS are used by the first Hold of a scope, which begins the
	// hold. Reason tells people what the judge saw. MaxMS is how long the hold lasts at
	// most, and RestMS how long after that, or after a Release, no lease of the scope is
	// held again, both in milliseconds of cluster time.
	Reason        string
	MaxMS, RestMS uint64
	Burials       []Burial
}

// Release ends the holds of a namespace and of its services, or of one service alone.
// A held lease stays held until it is renewed, or until the judge buries it like any
// other silent lease.
type Release struct {
	NS      string
	Service string // "" for all of the namespace
}

// Send puts a message at the end of an id's mailbox. The same id again, for as
// long as the message or its tombstone is kept, has no effect.
type Send struct {
	NS, ID  string // of the mailbox
	Message MessageID
	TTL     uint64 // milliseconds of cluster time
	Body    Body
}

// Ack ends messages: all up to an offset, or those in Messages. With an epoch it has an
// effect only while that epoch holds the id.
type Ack struct {
	NS, ID   string
	Epoch    uint64 // 0: do not check who holds the id
	UpTo     uint64
	Messages []MessageID
}

// Nack gives messages back. Each is delivered again after a delay that doubles with
// every nack, and nack number Retention.Mail.MaxAttempts makes it a dead letter.
type Nack struct {
	NS, ID   string
	Epoch    uint64 // 0: do not check who holds the id
	Messages []MessageID
	// Attempt is the number of this nack, as its sender counts them. Only messages of
	// which it is the next nack are changed, so that a repeated Nack has no effect. 0: all.
	Attempt uint32
	Reason  string
}

// Requeue moves a dead letter to the end of its mailbox, and counts its nacks from 0.
type Requeue struct {
	NS, ID  string
	Message MessageID
}

func (*Grant) command()      {}
func (*Renew) command()      {}
func (*RenewNamed) command() {}
func (*Patch) command()      {}
func (*Leave) command()      {}
func (*Evict) command()      {}
func (*Expire) command()     {}
func (*Serve) command()      {}
func (*Check) command()      {}
func (*Hold) command()       {}
func (*Release) command()    {}
func (*Send) command()       {}
func (*Ack) command()        {}
func (*Nack) command()       {}
func (*Requeue) command()    {}

// Retention limits which certificates, events and messages are kept. Ages are in
// cluster time.
type Retention struct {
	CertificateMS  uint64 // 0 takes the default, 24 h
	CertificateMax uint32 // 0 takes the default, 100,000
	EventMS        uint64 // 0 takes the default, 24 h
	EventMax       uint32 // 0 takes the default, 100,000
	EventBytes     uint64 // 0 takes the default, 64 MiB
	Mail           MailLimits
}

// MailLimits limits mailboxes and how long ended messages are remembered. Ages are in
// cluster time. A field that is 0 takes the default, which stands beside it.
type MailLimits struct {
	Messages    uint32 // pending messages of one mailbox; 10,000
	Bytes       uint64 // bodies of these messages; 16 MiB
	TotalBytes  uint64 // bodies of all mailboxes, with dead letters; 4 GiB
	MaxAttempts uint32 // nacks until a message is a dead letter; 5
	Tombstones  uint32 // tombstones of one mailbox; 10,000
	TombstoneMS uint64 // age of a tombstone; 24 h
	Dead        uint32 // dead letters of one mailbox; 1,000. Older ones expire
	DeadMS      uint64 // age of a dead letter; 7 days
	Idle        uint32 // empty mailboxes whose next offset is remembered; 100,000
}

// Entry is the content of one Raft log entry: commands that are applied in order and
// share one time.
type Entry struct {
	Wall     int64  // Unix milliseconds on the proposer's clock; for people
	Advance  uint32 // lease-clock milliseconds since the proposer's last entry; without effect in the first of a term
	Proposer string // node id
	Commands []Command
}

// Position is the place of an entry in the log.
type Position struct{ Index, Term uint64 }

// BeatSize is the length of one encoded beat: epoch and seq, big-endian.
const BeatSize = 16

// Beats is a packed list of heartbeats, [BeatSize] bytes each: the body of
// application/vnd.rollcall.beats, and the same bytes in the log.
type Beats []byte

// Len returns the number of beats.
func (b Beats) Len() int { return len(b) / BeatSize }

// At returns the beat at i.
func (b Beats) At(i int) (epoch, seq uint64) {
	p := b[i*BeatSize : i*BeatSize+BeatSize]
	return binary.BigEndian.Uint64(p), binary.BigEndian.Uint64(p[8:])
}

// Append returns b with one beat more.
func (b Beats) Append(epoch, seq uint64) Beats {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, epoch), seq)
}

// Code is the outcome of a command or of one beat.
type Code uint8

// The codes. With all but OK and Duplicate the request is refused.
const (
	OK             Code = iota
	Duplicate           // the same seq, or the same Idempotency-Key, again
	NotFound            // lease_not_found
	Superseded          // a newer epoch holds the id: CurrentEpoch
	StaleSequence       // seq lower than the last one accepted: CurrentSeq
	Ended               // lease_ended: Certificate
	Taken               // id_taken: Lease is the holder's
	Jump                // seq more than 1,000,000 ahead
	WrongTerm           // a Serve, an Expire or a Hold of another term: no effect
	ForeignCluster      // a Serve of another cluster id: no effect
	NoMessage           // message_not_found
	MailboxFull         // mailbox_full: a limit of the mailbox or of all mail
	BeyondEnd           // an Ack up to an offset that was not given yet
	OverQuota           // quota_exceeded: a Grant or a Send beyond the Quotas
	TooManyTokens       // MaxTokens tokens are valid
	NoOtherAdmin        // the first token is the only one that can create tokens
	RulesTooOld         // the command needs a higher rules level: no effect
)

// MaxJump is the most by which a seq may exceed the last one.
const MaxJump = 1_000_000

// Result is what one command did.
type Result struct {
	Code Code
	// Revision is the revision of the change (for a repeated Grant, of the first one),
	// or that of the registry if nothing changed.
	Revision uint64
	// Lease is the lease after a Grant or a Patch (also a repeated one). With Taken it
	// is the lease that has the id.
	Lease *Lease
	// Created says that the id was not alive before a Grant.
	Created bool
	// ReplacedEpoch is the epoch that a Grant took over (for a repeated Grant, that the
	// first one took over), else 0.
	ReplacedEpoch uint64
	// Certificate is the certificate of the lease that a Leave or an Evict ended, or of
	// the epoch that had ended before (code Ended).
	Certificate  *Certificate
	CurrentEpoch uint64 // with Superseded
	CurrentSeq   uint64 // with StaleSequence
	// Pending is how many messages wait for the id, after a Grant.
	Pending int
	// RemainingMS is the time until Lease is past its TTL, on the lease clock of the node
	// that applies the command.
	RemainingMS int64
	// Beats has a result for each beat of a Renew, and one for a RenewNamed.
	Beats []BeatResult
	// Buried is the number of leases that an Expire ended or a Hold held. For a Release
	// it is the number of held leases in its scope, which may now be buried.
	Buried int
	// Mail is the result of a Send, an Ack, a Nack or a Requeue.
	Mail *MailResult
}

// BeatResult is the outcome of one beat.
type BeatResult struct {
	Code        Code
	TTL         uint32 // milliseconds; 0 where no lease lives
	RemainingMS uint32
	Pending     uint32 // messages that wait for the id
	// Current is the last accepted seq (with StaleSequence and Jump) or the live epoch
	// of the id (with Superseded).
	Current uint64
}

// Outcome is what one entry did.
type Outcome struct {
	Index    uint64
	Revision uint64   // of the registry after the entry
	Results  []Result // one for each command
	Events   []Event
	Holds    int // number of holds that began
	// Mail lists the mailboxes whose readers should look again, because a message was
	// sent, requeued or nacked. Each is listed once.
	Mail []Identity
}
