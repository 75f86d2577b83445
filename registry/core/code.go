package core

// Code is the outcome of a command or of one heartbeat.
type Code uint8

// The codes. All except OK and Duplicate mean that the request was refused. The fields that the
// comments name belong to registry.Result.
const (
	OK                Code = iota
	Duplicate              // the same seq, or the same Idempotency-Key, again
	NotFound               // lease_not_found
	Superseded             // a newer epoch holds the id: CurrentEpoch
	StaleSequence          // seq lower than the last one accepted: CurrentSeq
	Ended                  // lease_ended: EndRecord
	Taken                  // id_taken: Lease is the holder's
	Jump                   // seq more than 1,000,000 ahead
	WrongTerm              // a Serve, an Expire or a Hold of another term: no effect
	ForeignCluster         // a Serve of another cluster id: no effect
	NoMessage              // message_not_found
	MailboxFull            // mailbox_full: a limit of the mailbox or of all mail
	BeyondEnd              // an Ack up to an offset that has not been assigned yet
	OverQuota              // quota_exceeded: a Grant or a Send beyond the Quotas
	TooManyTokens          // MaxTokens tokens are valid, or too many ticket keys
	NoOtherAdmin           // the first token is the only one that can create tokens
	RulesTooOld            // the command needs a higher rules level: no effect
	Locked                 // the lock has no free slot for the contender
	NoLock                 // the lease contends for no lock
	NoParent               // the parent of a Grant is not live: see registry.State.WhyNotLive
	BadParent              // the parent of a Grant is a child or pinged, or has the id of the Grant
	OverOwnerLimit         // a Grant beyond Grant.OwnerLimit or MaxDevices
	TooMuchMeta            // a MetaMerge beyond MaxMetaPairs
	SenderFull             // the sender of a Deliver has used its share of the mail that may wait for the owner
	TooManyRecipients      // a Deliver beyond MaxRecipients or MaxRecipientLeases
	Busy                   // the entry has copied too many messages or statuses; a later one may accept the command
	NeedsPing              // a heartbeat for a pinged lease
	OwnerMailFull          // the sender's recent copies leave no space for the message; see LimitOwnerMail
	OwnerWaitingFull       // too much of the sender's mail waits for owners
	OwnerMailTooLarge      // the copies of this one message exceed its sender's limit
	TooManyJobs            // a WriteJob beyond its limits
)
