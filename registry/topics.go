package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/lock"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/presence"
	"github.com/rollcall/rollcall/registry/record"
	"github.com/rollcall/rollcall/registry/tables"
)

// initTopics creates the topics that implement core.Topic. The order of the list is part of the rules and
// of the format of the meta record, so a new topic goes at the end.
//
// The other topics are in no list: State.apply, Flush and Loaded call leases, history, locks and presence
// by name, because the order of those calls matters.
func (s *State) initTopics() {
	s.mail = mail.New(&s.core, mailView{s}, mailView{s})
	s.policy = policy.New(&s.core)
	s.tables = tables.New(&s.core)
	s.topics = []core.Topic{s.mail, s.policy, s.tables, s.policy.BanRecords()}
}

// appendTopicMeta appends the end of the meta record.
func (s *State) appendTopicMeta(dst []byte) []byte {
	for _, t := range s.topics {
		dst = t.AppendMeta(dst)
	}
	return dst
}

// loadTopicMeta reads what appendTopicMeta has appended.
func (s *State) loadTopicMeta(r *reader) {
	rest := r.Reader // a copy, so that r does not escape to the heap for every other record
	for _, t := range s.topics {
		t.LoadMeta(&rest)
	}
	r.Reader = rest
}

// loadTopicRecord passes a record to the topic that it belongs to.
func (s *State) loadTopicRecord(kind record.Kind, key []byte, r *reader) error {
	for _, t := range s.topics {
		if known, err := t.Load(kind, key, r.Reader); known {
			return err
		}
	}
	return record.ErrMalformed
}

// finishLoadedTopics ends the load of each topic, and adds its records to the digest.
func (s *State) finishLoadedTopics() error {
	for _, t := range s.topics {
		if err := t.Loaded(); err != nil {
			return err
		}
		s.core.Sum += t.Digest()
	}
	return nil
}

// Leases returns the reader of the live leases.
func (s *State) Leases() *lease.Reader { return &s.leases.Reader }

// Locks returns the reader of the locks.
func (s *State) Locks() *lock.Reader { return &s.locks.Reader }

// Mail returns the reader of the mailboxes.
func (s *State) Mail() *mail.Reader { return &s.mail.Reader }

// Policy returns the reader of the tokens, ticket keys, bans and limits.
func (s *State) Policy() *policy.Reader { return &s.policy.Reader }

// Tables returns the reader of the records of WriteIncidents.
func (s *State) Tables() *tables.Reader { return &s.tables.Reader }

// History returns the reader of the events and the end records.
func (s *State) History() *history.Reader { return &s.history.Reader }

// Presence returns the reader of the owners and the rooms.
func (s *State) Presence() *presence.Reader { return &s.presence.Reader }
