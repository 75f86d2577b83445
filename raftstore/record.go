package raftstore

import (
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// Record returns a record that the registry keeps only on disk: the body of a message,
// or the reason of a nack. ok is false if the record does not exist any more. The
// caller must not change the value. The error is ErrClosed, or an error of the disk,
// after which this node stops.
func (s *Store) Record(kind record.Kind, key []byte) (value []byte, ok bool, err error) {
	if len(key) != len(mail.BodyKey{}) {
		return nil, false, nil
	}
	value, err = s.machine.readRecord(kind, mail.BodyKey(key))
	return value, value != nil, err
}

// readRecord looks for a record in the replica, and then in the state DB. Records move in the same
// order, so that none is missed on its way. It returns nil if there is no such record.
func (m *machine) readRecord(kind record.Kind, key mail.BodyKey) (value []byte, err error) {
	known := false
	m.view(func(r *registry.Replica, _ time.Duration) { value, known = r.Mail().Unflushed(kind, key[:]) })
	if known {
		return value, nil
	}
	return m.stateDB.Record(kind, key[:])
}
