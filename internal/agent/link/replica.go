package link

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

const (
	maxBatchBytes   = wire.MaxCatalogBody / 2
	maxBatchRecords = 100
	maxRetries      = 4 // of refused records in one update, so that they do not delay the others

	seqJump = 1 << 20 // puts a process ahead of an earlier one whose clock was ahead
)

// refusalPauses are the pauses before a refused record is sent again.
var refusalPauses = backoff.Exponential{First: time.Second, Max: 30 * time.Second}

// replica knows which records the cluster has under one epoch of the machine lease, and sends those
// that differ. One goroutine uses it.
type replica struct {
	client   *clientsdk.Client
	log      *logger
	node     string
	keepDead time.Duration
	epoch    uint64
	stored   map[string]stored // has every key that the cluster may have
	refused  map[string]refusal
	marked   map[string]*catalog.Service // the part of Snapshot.Retired that markRetired has sent
	revision uint64                      // of the last response
	failures uint64                      // requests that failed
	// lacksWatchers says that the cluster has taken a watched service for an instance, since the last doubtAll.
	lacksWatchers bool
	// seq begins at the time of day, so that it is higher than that of an earlier process.
	seq uint64
}

// stored is what is known about the cluster's copy of a record. The zero value knows nothing.
type stored struct {
	record   *catalog.Record // nil if it has to be sent again
	revision uint64          // at which the cluster had it
	critical bool            // certainly
}

type refusal struct {
	record *catalog.Record // nil for a removal
	err    error
	count  int
	retry  time.Time
}

// change sets a record, or removes it if that is nil.
type change struct {
	key    string
	record *catalog.Record
}

func newReplica(config Config, log *logger, epoch uint64) *replica {
	r := &replica{client: config.Client, log: log, node: config.Node, keepDead: config.KeepDead, epoch: epoch, stored: map[string]stored{}, refused: map[string]refusal{}}
	r.marked = map[string]*catalog.Service{}
	r.seq = uint64(max(time.Now().UnixMilli(), 0))
	for key := range config.Published().Records { // an earlier process may have had the epoch
		r.stored[key] = stored{}
	}
	return r
}

// doubt has a record sent again if the cluster changed it after it was sent, and tells whether so.
func (r *replica) doubt(key string, changedAt uint64) bool {
	if s, ok := r.stored[key]; !ok || changedAt <= s.revision {
		return false
	}
	r.stored[key] = stored{}
	return true
}

func (r *replica) doubtAll() {
	r.lacksWatchers = false
	for key, s := range r.stored {
		r.stored[key] = stored{critical: s.critical}
	}
}

// isWithdrawal tells whether the cluster may list something as healthy that ch fails or removes.
func (r *replica) isWithdrawal(ch change) bool {
	s, ok := r.stored[ch.key]
	return ok && !s.critical && isDown(ch.record)
}

// isDown tells whether a record is critical or gone.
func isDown(r *catalog.Record) bool { return r == nil || r.IsCritical() }

// healthyKeys returns the keys that the cluster may list as healthy.
func (r *replica) healthyKeys() (keys []string) {
	for key, s := range r.stored {
		if !s.critical {
			keys = append(keys, key)
		}
	}
	return keys
}

// update makes the cluster have these records, except those that it refuses.
func (r *replica) update(ctx context.Context, records map[string]*catalog.Record) error {
	changes, retries := r.plan(records)
	for batch := range slices.Chunk(changes, maxBatchRecords) {
		if err := r.send(ctx, batch); err != nil {
			return err
		}
	}
	for batch := range slices.Chunk(retries, 1) {
		if err := r.send(ctx, batch); err != nil {
			return err
		}
	}
	// The responses may have shown keys that the agent does not have. And a failed or renamed service whose
	// record is refused must not stay as it was.
	var removals []change
	for key := range r.stored {
		if r.needsRemoval(change{key, records[key]}) {
			removals = append(removals, change{key: key})
		}
	}
	for batch := range slices.Chunk(removals, maxBatchRecords) {
		if err := r.send(ctx, batch); err != nil {
			return err
		}
	}
	maps.DeleteFunc(r.refused, func(key string, _ refusal) bool { // the cluster has what is wanted
		s, ok := r.stored[key]
		return s.record == records[key] && (s.record != nil || !ok)
	})
	return nil
}

// needsRemoval reports whether a stored key has to go, after ch has been sent.
func (r *replica) needsRemoval(ch change) bool {
	_, refused := r.refused[ch.key]
	if ch.record == nil {
		return !refused
	}
	if ch.record.Service == nil || !refused {
		return false
	}
	return r.isWithdrawal(ch) || r.marked[ch.record.Service.ID] != nil
}

// plan returns the changes to send, the urgent ones first, and those that were refused before.
func (r *replica) plan(records map[string]*catalog.Record) (changes, retries []change) {
	add := func(ch change) {
		switch last, refused := r.refused[ch.key]; {
		case !refused || last.record != ch.record:
			changes = append(changes, ch)
		case !time.Now().Before(last.retry) && len(retries) < maxRetries:
			retries = append(retries, ch)
		}
	}
	for key, record := range records {
		if r.stored[key].record != record {
			add(change{key, record})
		}
	}
	for key := range r.stored {
		if records[key] == nil {
			add(change{key: key})
		}
	}
	rank := func(ch change) int {
		switch {
		case ch.key == catalog.NodeKey(r.node): // the others need it
			return 0
		case r.isWithdrawal(ch):
			return 1
		}
		return 2
	}
	sorting.Func(changes, func(a, b change) int { return cmp.Or(rank(a)-rank(b), cmp.Compare(a.key, b.key)) })
	return changes, retries
}

// send sends a batch. It splits one that is too large or refused, to find the records at fault.
func (r *replica) send(ctx context.Context, batch []change) error {
	update, size := wire.NodeUpdate{Epoch: r.epoch, Records: map[string]json.RawMessage{}}, 0
	for _, ch := range batch {
		if ch.record != nil && ch.record.Node != nil {
			ch.record = new(*ch.record)
			ch.record.KeepDead = r.keepDead
		}
		data, err := json.Marshal(ch.record)
		if err != nil {
			return fmt.Errorf("encode %s: %w", ch.key, err)
		}
		update.Records[ch.key] = data
		size += len(ch.key) + len(data)
	}
	if size <= maxBatchBytes || len(batch) == 1 {
		err := r.put(ctx, batch, update)
		reason := reasonOf(err)
		if reason == nil || r.revision == 0 && len(batch) == 1 { // the first is the node's record, which all others need
			return err
		}
		if len(batch) == 1 {
			r.noteRefusal(batch[0], fmt.Errorf("%w: %w", reason, err))
			return nil
		}
	}
	if err := r.send(ctx, batch[:len(batch)/2]); err != nil {
		return err
	}
	return r.send(ctx, batch[len(batch)/2:])
}

// put makes one request, and notes what the cluster has after it.
func (r *replica) put(ctx context.Context, batch []change, update wire.NodeUpdate) error {
	var state wire.NodeState
	update.Seq = r.seq
	_, _, err := r.client.Do(ctx, http.MethodPut, wire.PathCatalogNodes+"/"+url.PathEscape(r.node), nil, update, &state)
	if p, ok := errors.AsType[*wire.Problem](err); ok && p.Code == wire.CodeStaleSequence && p.CurrentSeq != nil && *p.CurrentSeq > r.seq {
		if r.revision > 0 {
			return fmt.Errorf("%w (it has a copy of this agent's data directory)", errNameTaken)
		}
		r.seq = *p.CurrentSeq + seqJump
		return r.put(ctx, batch, update)
	}
	if err != nil {
		if r.failures++; reasonOf(err) == nil { // it may have taken effect, or may still do so
			r.seq++
			for _, ch := range batch {
				s, ok := r.stored[ch.key]
				r.stored[ch.key] = stored{critical: (s.critical || !ok) && isDown(ch.record)}
			}
		}
		return err
	}
	r.revision = max(r.revision, state.Revision)
	known := r.stored
	r.stored = make(map[string]stored, len(state.Keys))
	for _, key := range state.Keys {
		r.stored[key] = known[key]
	}
	for _, ch := range batch {
		if ch.record != nil {
			r.stored[ch.key] = stored{ch.record, state.Revision, ch.record.IsCritical()}
			delete(r.refused, ch.key)
		}
		if ch.record.IsWatched() && !state.Watches {
			r.lacksWatchers = true
		}
	}
	return nil
}

// reasonOf returns the kind of a refusal that may be due to a single record, or else nil.
func reasonOf(err error) error {
	switch transport.CodeOf(err) {
	case wire.CodeQuotaExceeded:
		return catalog.ErrFull
	case wire.CodeInvalidRequest, wire.CodeTooLarge, wire.CodeIDTaken:
		return catalog.ErrInvalid
	}
	return nil
}

func (r *replica) noteRefusal(ch change, err error) {
	r.log.warn("the cluster refuses a record of the agent", ch.key, err)
	count := r.refused[ch.key].count + 1
	r.refused[ch.key] = refusal{ch.record, err, count, time.Now().Add(backoff.HalfJitter(refusalPauses.Delay(count)))}
}

// nextRetry returns when the next refused record is due, or latest if that is sooner.
func (r *replica) nextRetry(latest time.Time) time.Time {
	for _, refusal := range r.refused {
		if refusal.retry.Before(latest) {
			latest = refusal.retry
		}
	}
	return latest
}

func (r *replica) refusals() Refusals {
	all := Refusals{}
	for key, refusal := range r.refused {
		all[key] = refusal.err
	}
	return all
}
