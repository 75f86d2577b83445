// Package registry is the replicated state machine of rollcall. The same entries in the same order
// make the same [State], on every node and at every replay. A [Replica] adds the node's own deadlines.
//
// Each topic is a package that owns its state, its records and its types:
//
//	lease     live leases, their children, and the holds of protection
//	history   events and end records
//	expiry    one node's deadlines, and the leader's decisions; not replicated
//	lock      the queues of locks
//	presence  owners, their devices and rooms
//	mail      mailboxes and messages
//	policy    tokens, ticket keys, bans and limits
//	tables    the records of incidents, jobs and drains
//	query     lists and searches across these
//
// Readers ask a topic, as in r.Mail().Messages. Only commands write. This package declares them, so that
// one function shows the order in which a command changes the topics.
//
// No package of the registry has I/O, a clock, a lock or a goroutine. Package api checks names and limits.
// The registry does not, but no input makes it panic. Methods that only read may run concurrently.
//
// # Files
//
//	state.go, topics.go            State, and the topics that it joins
//	replica.go, replica_expiry.go  Replica, and what it exchanges with package expiry
//	apply.go                       applies a log entry
//	apply_*.go                     the commands, each with its encoding and its effect
//	command.go, codec.go           the set of commands, and the encoding of entries
//	result*.go, refusal.go         the results of commands
//	digest.go                      the checksum that replicas compare
//	flush*.go, load.go             write and read the records of the state DB
//	renewals.go                    packs the last heartbeat of each lease, for a snapshot
//	restore.go                     continues from a backup
//	retention.go, reach.go         the limits of the history, and how far back it goes
//	usage.go                       what each kind of record takes on disk and in memory
//	mail_view.go                   what package mail sees of leases and owners
//	hidden.go, short_index.go      the namespaces and indexes of the Consul API
//	audit.go                       what the tests of the topics need from a State
package registry
