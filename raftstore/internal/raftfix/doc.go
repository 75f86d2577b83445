// Package raftfix corrects the behaviour of hashicorp/raft 1.8.0 from the outside, without a fork.
//
// The lists below name every correction. Each item gives the fault, the upstream issue or pull
// request (github.com/hashicorp/raft/issues/NUMBER), and the code that corrects it. "No issue" means
// that a search of the tracker found none, and some issues are closed although their fault remains.
//
// Each item begins with the name of its test in upstream_test.go, after "TestUpstream". That test
// runs plain hashicorp/raft and expects the fault, so after an upgrade of the library its failure
// says which correction can go. The tests of the corrections themselves are mostly in raftstore.
//
// # Followers
//
//   - RejectsEntriesThatOverlapASnapshot: a follower rejects entries whose predecessor is only in its
//     snapshot, so the leader sends that snapshot for ever (#205). [Gate.Forward].
//   - CommitsBeyondTheRequest: a follower commits up to the end of its own log, whose rest may
//     conflict with the leader's (no issue). [Gate.Forward].
//   - InstallsASnapshotTwice: a follower installs a snapshot that it already has, and deletes later
//     entries that it has acknowledged (no issue). [Gate.NeedsSnapshot].
//   - ChangesTheTermBesideTheMainLoop: a heartbeat changes the term of a leader that then appends
//     entries under the new term, so that logs diverge (#695). [Gate.Heartbeat].
//   - TakesAnOlderSnapshotForTheLast: a slow snapshot of the node's own replaces a newer one that it
//     has installed meanwhile (#248). [OrderedFSM].
//
// # Elections
//
//   - StoresAVoteInTwoWrites: after a crash between them, a candidate with an older log gets the vote
//     (#661). [StableStore.Set].
//   - PanicsIfTheTermIsNotStored: a full disk crashes the process (no issue). [StableStore.SetUint64].
//   - RefusesUnknownCandidates: a node that has missed a change of members cannot help to elect a
//     new member (by design, see #526). [Gate.Forward].
//   - ObeysAnyRequestToTakeOver: a delayed request of a former leader unseats the current one (no
//     issue). [Gate.Forward].
//   - CampaignsWithoutAVote: a non-voter obeys a request to take over, and only the rule of #526 keeps it
//     from winning. [Gate.Forward].
//
// # Leaders
//
//   - StaysInATransfer: after two transfers to a silent voter, the leader refuses all entries (#696).
//     [Transfers.Run].
//   - ReportsATransferBeforeItEnds: the next transfer is refused for a while (no issue). [AfterTransfer].
//   - StopsReadingAPipeline: after a refusal, the replication to a follower can block for ever (#612).
//     [DrainPipeline].
//   - LimitsRequestsOnlyByCount: a request may be too large ever to pass a slow link (no issue).
//     [SendParts] and [TruncateToPart].
//   - ReadsAPeerWithoutItsLock: a change of a server's address is a data race (#681).
//     [AwaitConfigChange], and also reconciler.changeAddress in internal/membership and
//     dialledRaft.Write in internal/peer.
//   - AbandonsFutures: some futures never complete after a shutdown (#498). [Result].
//
// # Corrections in raftstore and its other parts
//
// These need the state of the log store or of the node.
//
//   - RemembersTheLogThatASnapshotReplaced: a follower with a longer, conflicting log rejects every
//     append after a snapshot (#697). raftlog.Store.Supersede.
//   - RemembersTruncatedEntries: if an append fails after a truncation, Raft is wrong about the end
//     of its log (#163). raftlog.Store.truncated stops the node.
//   - LeadsWithAHungDisk: a leader that cannot write keeps sending heartbeats (#503). Package watchdog,
//     and stuckDetector for other hangs.
//   - BootstrapsInTwoWrites: after a crash between them, the node has no cluster and cannot bootstrap
//     one (no issue). datadir.Dir.undoInterruptedBootstrap.
//   - HidesTheConfigurationIndex: the Index of GetConfiguration is always 0 (no issue). Store.voteIndex.
//   - ElectsNobodyBehindANonvoter: if only the demoted server has the entry of its demotion, it neither
//     campaigns nor votes for the others, who may need its vote. Elector.HoldForNonvoter.
//   - TiesTheLeaseToTheTimeout: followers cannot give up on a leader sooner than it steps down (no
//     issue). Package election and [Gate.StartElection]; docs/internals/decisions/0028-elections.md says what
//     else the library would need.
//
// What the store only adds to Raft is not listed: fewer messages in an idle cluster, the log that is
// kept for a lagging follower, and snapshots that are received in advance, verified and repaired.
package raftfix
