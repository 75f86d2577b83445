package core

import "github.com/rollcall/rollcall/registry/record"

// Topic is a part of the replicated state with a package of its own, such as mail. Package registry
// applies the topic's commands by its other methods, and does everything else through these.
type Topic interface {
	// EndEntry does the work that follows the commands of an entry, such as expiry. The work must be
	// bounded. before is the cluster time before the entry.
	EndEntry(before uint64)
	// Overdue reports whether EndEntry has work at a cluster time, so that an idle leader should
	// propose an entry.
	Overdue(now uint64) bool

	// Flush writes the records that changed since the last Flush.
	Flush(w *record.Writer)
	// FlushSize returns about how many bytes Flush would write.
	FlushSize() int
	// AppendMeta appends the topic's few fields that need no record of their own. Every flush writes
	// them, and the digest covers them. Below the rules level that introduced a field, it must not
	// append that field.
	AppendMeta(dst []byte) []byte

	// LoadMeta reads the fields that AppendMeta wrote.
	LoadMeta(r *record.Reader)
	// Load adds a record, or returns false if it is not the topic's. Records come in any order. r is
	// past the version byte.
	Load(kind record.Kind, key []byte, r record.Reader) (bool, error)
	// Loaded ends a load: it builds the indexes and checks that the records belong together.
	Loaded() error
	// Digest computes the sum of the hashes of the topic's records. Package registry adds it to
	// State.Sum after Loaded. From then on the topic updates State.Sum with each change.
	Digest() uint64
	// Restored adapts a topic that was loaded from a backup, after the revision has jumped.
	Restored()
}
