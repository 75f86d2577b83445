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
//
// # Files
//
// The state machine:
//
//	state.go, replica.go   State, Replica, and the digest that replicas compare
//	apply.go               applies a log entry
//	command.go, result.go  the set of commands, and their results
//	codec.go               encodes entries and commands
//	skips.go               raises the revision at the start of a sole voter
//	rules.go               the rules level, which keeps nodes of two versions alike
//	serve.go               Serve, which begins a leader's service and sets the retention
//	topics.go, convert.go  create and load the topics, and convert their types
//
// Persistence:
//
//	image.go, image_history.go  flush the changed records
//	load.go                     loads the records, replays renewals, and restarts after a restore
//
// Leases:
//
//	lease.go                Lease, Spec and Certificate
//	lease_commands.go       Grant and Patch
//	host.go                 the host in the meta, which a Patch keeps
//	lease_batch.go, txn.go  several changes in one command: GrantBatch and Txn
//	lease_renew.go          heartbeats: Renew and RenewNamed
//	lease_end.go            Leave, Evict and Expire
//	lease_meta.go           changes single keys of the meta
//	drain.go                failed checks, and drains that outlast a lease
//	traffic.go              the changes of a lease that an audit reports
//	ties.go, children.go    a lease's parent and owner; children end with their parent
//	hidden.go               the hidden namespaces of the Consul API
//
// Expiry, which each node times by its own clock:
//
//	deadlines.go                  Deadlines: the lease clock, and the time that each lease has left
//	judge.go                      decides which overdue leases the leader expires or holds
//	commits.go                    suspends expiry while commits are stalled
//	crowd.go                      waits for devices that reconnect after a node has failed
//	expiry_shares.go              keeps a mass expiry in one service from delaying the others
//	protection.go, lease_hold.go  mass expiry protection: its rules, and the replicated holds
//	rest.go                       lets an idle node tick less often
//	takeovers.go                  finds out whether the holder of a replaced lease was killed
//
// Events and end records:
//
//	events.go, event_record.go      the event log, and the encoding of an event
//	certificates.go                 the lists of end records
//	end_shares.go, end_declared.go  which end records a full list drops, and which it keeps
//	flaps.go                        flap detection
//	reach.go                        how far back each kind of history goes
//	usage.go                        what each kind of record takes on disk and in memory
//
// Reads:
//
//	list.go             lists live leases and services
//	history.go          reads events, and lists leases at an earlier revision
//	browse_*.go         search ids and events in steps
//	sieve.go            skips blocks of events and end records that a reader does not want
//	scan.go, totals.go  silent leases, and totals for monitoring
//	health_*.go         copy leases and their changes, for the health of services
//	things.go           tells people, devices, rooms, jobs and lone instances apart
//	short_index.go      shortens revisions to indexes for the Consul API
//
// Presence:
//
//	owners.go, owners_forget.go         owners, their devices and last-seen times; ForgetOwner
//	owners_status.go, owners_choice.go  a person's status, and the one that the person has chosen
//	owners_profile.go                   spreads the newest profile to a person's other leases
//	lease_join.go                       Join, which grants a device with its memberships
//	memberships.go, meta_writes.go      merge the meta that a person's devices write in a room
//	rooms.go                            keeps a room apart from the service of its name
//
// Locks:
//
//	lock_commands.go        Contend
//	lock.go, lock_usage.go  read holders and waiters, and count them
//
// Jobs and incidents:
//
//	ping.go, ping_deadlines.go  Ping, and the deadlines of pinged leases in cluster time
//	job.go, incidents.go        WriteJob and WriteIncidents, whose records other packages compute
//
// Mail:
//
//	mail.go                         Message, and the reads of mailboxes
//	mail_commands.go                Send, Ack and Redeliver
//	mail_failures.go                Nack, Requeue and Discard
//	mail_trouble.go                 the mailboxes whose mail fails or expires
//	mail_deliver.go                 Deliver, which copies a message to devices or members
//	mail_senders.go, mail_usage.go  charge, limit, delete and count mail by sender or recipient
//	mail_tombstones.go              fits the tombstones to the disk
//	mail_leases.go                  the view that package mail has of leases and quotas
//
// Policy:
//
//	policy.go                        Policy, which outlives a restore
//	token.go, ticket_key.go, ban.go  tokens, ticket keys and bans
//	quota.go, namespace_limit.go     limits for each namespace, and for their number
//	removed.go                       the servers that an operator has removed
package registry
