package statedb

import "github.com/rollcall/rollcall/registry/record"

// The layout of keys, which is all that this package knows of the kinds of records.

// hasAscendingKeys says whether new keys of a kind are greater than all earlier ones, or than
// all of their mailbox. The pages of such a kind can be filled more, because records are rarely
// inserted in their middle.
func hasAscendingKeys(kind record.Kind) bool {
	switch kind {
	case record.KindLease, record.KindEndRecord, record.KindEvent, record.KindMessage, record.KindBody:
		return true
	}
	return false
}

// placeOf returns the part of a key that decides on which pages its record lies. A mailbox with all
// its messages is one place, so the record of the mailbox itself does not count.
func placeOf(kind record.Kind, key []byte) (place []byte, counts bool) {
	const mailboxNumberBytes = 8 // with which the key of a message begins

	switch kind {
	case record.KindMailbox:
		return nil, false
	case record.KindMessage, record.KindBody:
		return key[:mailboxNumberBytes], true
	}
	return key, true
}
