// Package mail is the topic of the registry that stores mailboxes and messages. It keeps everything in
// memory except bodies and the reasons of nacks, which are in the persisted state only.
//
// The registry's commands change a [Store]. Other packages query the [Reader] that it embeds.
//
// A Store knows the rest of the registry through [Leases] and [Quotas]. In return the registry calls
// [Store.Welcome] when a lease begins, and [Store.AbandonCopies] when it ends.
package mail

import "github.com/rollcall/rollcall/registry/core"

// Reader reads the mailboxes of a Store. Its methods may run concurrently.
type Reader struct {
	mailroom
	core      *core.State
	leases    Leases
	limits    Limits // with the defaults in place
	unflushed changes
}

// Store is the state of the topic, and a core.Topic.
type Store struct {
	Reader
	quotas  Quotas
	entry   entryWork
	loading loading
}

// entryWork records the work of the current entry, so that it can be bounded.
type entryWork struct {
	notified []core.Identity // see TakeNotified
	failed   []BodyKey       // see noteFailure
	sent     int             // messages that were sent
	ended    int             // messages that ended
	copied   int             // messages that catchUp has scanned, or that were dropped
	scanned  int             // leases of the services that got a Deliver
}

// New returns an empty store with the default limits.
func New(shared *core.State, leases Leases, quotas Quotas) *Store {
	s := &Store{quotas: quotas}
	s.Reader = Reader{core: shared, leases: leases, limits: defaultLimits, unflushed: newChanges()}
	s.mailroom.init()
	return s
}

// TakeNotified returns the mailboxes whose readers should look again, because a message was sent,
// requeued or nacked, or a barrier ended, since the last call. Call it after each entry.
func (s *Store) TakeNotified() []core.Identity {
	notified := s.entry.notified
	s.entry.notified = nil
	return notified
}
