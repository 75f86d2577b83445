package raftfix

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// ConfigChangeDelay is how long a change of the configuration waits before it is sent.
// Raft writes a server's new address after it has passed the change to the goroutine
// that replicates to that server. When the follower answers, that goroutine reads the
// address without a lock (raft 1.8.0, raft.go:625 and replication.go:660). So the
// answer must not arrive before Raft has written the address.
const ConfigChangeDelay = 10 * time.Millisecond

// AwaitConfigChange waits for ConfigChangeDelay if the request changes the
// configuration.
func AwaitConfigChange(args *raft.AppendEntriesRequest) {
	if slices.ContainsFunc(args.Entries, func(l *raft.Log) bool { return l.Type == raft.LogConfiguration }) {
		backoff.Sleep(context.Background(), ConfigChangeDelay)
	}
}

// Raft puts up to MaxAppendEntries entries into one request, whatever their size. If they
// hold messages, that may be hundreds of megabytes. A slow link cannot carry them
// before the request times out, and then Raft sends all of them again. So such a
// request is sent in parts, and the follower acknowledges each part.
const (
	// partBytes is the largest size of the entries in one part. A single larger entry
	// makes a part of its own.
	partBytes = 1 << 20
	// maxPartsTime is how long the parts of one request are sent. After that time Raft
	// learns which entries the follower has, and sends the rest in another request.
	maxPartsTime = time.Second
)

// nextPartLen returns how many of the entries go into the next part; at least one.
func nextPartLen(entries []*raft.Log) int {
	size := 0
	for i, l := range entries {
		if size += format.PayloadSize(l); size > partBytes && i > 0 {
			return i
		}
	}
	return len(entries)
}

// requestPart returns a request for args.Entries[from:to].
func requestPart(args *raft.AppendEntriesRequest, from, to int) *raft.AppendEntriesRequest {
	p := *args
	p.Entries = args.Entries[from:to]
	if from > 0 {
		before := args.Entries[from-1]
		p.PrevLogEntry, p.PrevLogTerm = before.Index, before.Term
	}
	if to < len(args.Entries) {
		p.LeaderCommitIndex = min(args.LeaderCommitIndex, args.Entries[to-1].Index)
	}
	return &p
}

// SendParts sends a request, in parts if it is large, and waits for the response to each.
// If the follower has not acknowledged all parts, args.Entries keeps only the acknowledged entries,
// so that Raft continues after them. An error or a refusal is returned only for the first
// part. A later one recurs when Raft sends the rest.
func SendParts(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, send func(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) error) error {
	if nextPartLen(args.Entries) == len(args.Entries) {
		return send(args, resp)
	}
	began, sent := time.Now(), 0
	for sent < len(args.Entries) && (sent == 0 || time.Since(began) < maxPartsTime) {
		to := sent + nextPartLen(args.Entries[sent:])
		var answer raft.AppendEntriesResponse
		err := send(requestPart(args, sent, to), &answer)
		refused := err != nil || !answer.Success
		if sent == 0 || !refused || answer.Term > args.Term {
			*resp = answer
		}
		if refused && sent == 0 {
			return err
		}
		if refused {
			break
		}
		sent = to
	}
	args.Entries = args.Entries[:sent]
	return nil
}

// ErrFollowerLags ends the pipeline to a follower that lags so far that the entries it
// needs are no longer in memory. Raft then sends single requests, see SendParts, until
// the follower has caught up, and begins a new pipeline.
var ErrFollowerLags = errors.New("the follower lags too far for a pipeline")

// TruncateToPart shortens a request of a pipeline to one part. Raft sends the rest in
// the next request, a few milliseconds later. The parts must not be sent at once: Raft
// notices only between two requests that the follower has refused one.
// It returns ErrFollowerLags for a request of more than cachedBytes.
func TruncateToPart(args *raft.AppendEntriesRequest, cachedBytes int) error {
	n := nextPartLen(args.Entries)
	if n == len(args.Entries) {
		return nil
	}
	size := 0
	for _, l := range args.Entries {
		size += format.PayloadSize(l)
	}
	if size > cachedBytes {
		return ErrFollowerLags
	}
	args.Entries = args.Entries[:n]
	return nil
}
