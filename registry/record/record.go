// Package record encodes and decodes the records of the persisted state. Log entries and results
// use the same encodings of numbers and strings.
package record

import "errors"

// Kind is a kind of record. raftstore keeps one bucket for each.
type Kind uint8

// The kinds. Records of KindMeta have keys that begin with a word, such as "token", so a topic with
// few records needs no kind of its own.
const (
	KindMeta Kind = iota + 1
	KindLease
	KindEndRecord
	KindEvent
	KindMailbox
	KindMessage
	KindBody
	KindReason
)

// Version is the first byte of every record.
const Version = 1

// Overhead is about the size of a record without its strings.
const Overhead = 64

var (
	// ErrMalformed means that bytes are not a valid encoding, or have an unknown version.
	ErrMalformed = errors.New("malformed encoding")
	// ErrInconsistent means that records are well formed but contradict each other.
	ErrInconsistent = errors.New("the stored state is inconsistent")
)
