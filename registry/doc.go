// Package registry holds the state of rollcall: which leases are live, why the others
// ended, the latest events, the locks, and the mailboxes. Beside it each node judges by its
// own clock which leases have expired.
//
// [State] is a deterministic state machine: the same entries in the same order make the
// same state, on every node and at every replay. [Deadlines] is local to a node: it
// knows how much time a lease has left by this node's lease clock, and which leases a
// serving leader may propose to bury. A [Replica] is both.
//
// The live leases, the holds, the locks and the owners are tables, each in a package under internal.
// A table keeps its indexes, its share of the digest and its records up to date. This package
// decides what a command changes in them, and emits the events.
//
// Mail and the policy (tokens, ticket keys, quotas) are topics: each has a package under
// internal with its own state, and implements core.Topic. This package declares their
// commands and exported types, and passes the work on.
//
// The package has no I/O, no clock, no lock and no goroutine. It does not check names
// and limits, which package api does, but no input makes it panic. Methods that only
// read may run concurrently.
package registry
