package forward

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/internal/collector"
	"github.com/rollcall/rollcall/registry"
)

// Types of the frames between a follower and its leader. Every request has an id, which
// its response repeats; responses come in any order. The numbers are part of the protocol
// between versions and never change.
const (
	frameBatch     byte = iota + 1 // follower: commands for one entry → results or refused
	frameResults                   // leader: what the commands did
	frameRefused                   // leader: why there is no response of the expected kind
	framePulse                     // leader: unsolicited, opaque here; its id is that of the newest ack received, 0 for none
	framePulseAck                  // follower: the response to a pulse, opaque here; ids count up from 1
	frameReadIndex                 // follower: at which index is a read fresh? → read response or refused
	frameReadAnswer
	frameAsk // follower: a query by name, JSON → response or refused
	frameAnswer
	frameTimedPulse // leader: framePulse after a prefix, see appendTimedPulse
)

// Kinds of batches, besides 0.
const (
	batchBarrier    byte = 1 // has no commands, and gets a log entry all the same
	batchBackground byte = 2 // see collector.Batch.Background
)

// Causes of a frameRefused.
const (
	causeNotSent    byte = iota + 1 // definitely not proposed: the leader leads no more
	causeOverloaded                 // definitely not proposed: too much waits there
	causeNoLeader                   // perhaps proposed, perhaps committed later
	causeFailed                     // the leader could not do it; the detail says why
)

// ErrFrame is returned for a malformed frame.
var ErrFrame = errors.New("malformed frame")

func appendBatch(b []byte, batch collector.Batch) []byte {
	switch {
	case len(batch.Commands) == 0:
		return append(b, batchBarrier)
	case batch.Background:
		return registry.AppendCommands(append(b, batchBackground), batch.Commands)
	}
	return registry.AppendCommands(append(b, 0), batch.Commands)
}

func parseBatch(b []byte) (collector.Batch, error) {
	switch {
	case len(b) == 1 && b[0] == batchBarrier:
		return collector.Batch{}, nil
	case len(b) < 2 || b[0] != 0 && b[0] != batchBackground:
		return collector.Batch{}, fmt.Errorf("%w: batch", ErrFrame)
	}
	commands, err := registry.DecodeCommands(b[1:])
	if err == nil && len(commands) == 0 {
		err = errors.New("no commands")
	}
	if err != nil {
		return collector.Batch{}, fmt.Errorf("%w: batch: %w", ErrFrame, err)
	}
	return collector.Batch{Commands: commands, Background: b[0] == batchBackground}, nil
}

func appendResults(b []byte, results []registry.Result, at collector.Commit) []byte {
	b = binary.BigEndian.AppendUint64(b, at.Index)
	b = binary.BigEndian.AppendUint64(b, at.Revision)
	return registry.AppendResults(b, results)
}

func parseResults(b []byte) ([]registry.Result, collector.Commit, error) {
	if len(b) < 16 {
		return nil, collector.Commit{}, fmt.Errorf("%w: results", ErrFrame)
	}
	at := collector.Commit{Index: binary.BigEndian.Uint64(b), Revision: binary.BigEndian.Uint64(b[8:])}
	results, err := registry.DecodeResults(b[16:])
	if err != nil {
		return nil, collector.Commit{}, fmt.Errorf("%w: results: %w", ErrFrame, err)
	}
	return results, at, nil
}

// appendRefused encodes the error that a request failed with.
func appendRefused(b []byte, err error) []byte {
	cause := causeFailed
	switch {
	case errors.Is(err, collector.ErrOverloaded):
		cause = causeOverloaded
	case errors.Is(err, collector.ErrNotSent):
		cause = causeNotSent
	case errors.Is(err, collector.ErrNoLeader):
		cause = causeNoLeader
	}
	return append(append(b, cause), err.Error()...)
}

// parseRefused returns the error that the leader sent (refused), or an error if the
// frame is malformed.
func parseRefused(b []byte) (refused, err error) {
	if len(b) < 1 || b[0] < causeNotSent || b[0] > causeFailed {
		return nil, fmt.Errorf("%w: refusal", ErrFrame)
	}
	detail := string(b[1:])
	switch b[0] {
	case causeNotSent:
		return fmt.Errorf("%w: the leader says: %s", collector.ErrNotSent, detail), nil
	case causeOverloaded:
		return fmt.Errorf("%w: the leader says: %s", collector.ErrOverloaded, detail), nil
	case causeNoLeader:
		return fmt.Errorf("%w: the leader says: %s", collector.ErrNoLeader, detail), nil
	}
	return fmt.Errorf("the leader says: %s", detail), nil
}

// maxAfterAck is the time between two pulses. A leader that was paused for longer may have been replaced.
const maxAfterAck = 100 * time.Millisecond

// appendTimedPulse encodes a pulse that was made afterAck after the arrival of the ack that its frame names.
func appendTimedPulse(b []byte, afterAck time.Duration, pulse []byte) []byte {
	return append(binary.BigEndian.AppendUint64(b, uint64(afterAck)), pulse...)
}

func parseTimedPulse(b []byte) (afterAck time.Duration, pulse []byte, err error) {
	if len(b) < 8 {
		return 0, nil, fmt.Errorf("%w: pulse", ErrFrame)
	}
	return min(time.Duration(binary.BigEndian.Uint64(b)), maxAfterAck), b[8:], nil
}

// Modes of a read index: vouched for by the leader alone, or by a quorum.
const (
	readLeader byte = iota
	readLinearizable
	readModes // how many there are
)

func appendReadIndex(b []byte, mode byte) []byte { return append(b, mode) }

func parseReadIndex(b []byte) (linearizable bool, err error) {
	if len(b) != 1 || b[0] >= readModes {
		return false, fmt.Errorf("%w: read index", ErrFrame)
	}
	return b[0] == readLinearizable, nil
}

func appendReadAnswer(b []byte, index uint64) []byte { return binary.BigEndian.AppendUint64(b, index) }

func parseReadAnswer(b []byte) (index uint64, err error) {
	if len(b) != 8 {
		return 0, fmt.Errorf("%w: read response", ErrFrame)
	}
	return binary.BigEndian.Uint64(b), nil
}

// appendAsk encodes a query. The method has at most 255 bytes.
func appendAsk(b []byte, method string, body []byte) []byte {
	b = append(append(b, byte(len(method))), method...)
	return append(b, body...)
}

func parseAsk(b []byte) (method string, body []byte, err error) {
	if len(b) < 1 || len(b) < 1+int(b[0]) {
		return "", nil, fmt.Errorf("%w: ask", ErrFrame)
	}
	n := 1 + int(b[0])
	return string(b[1:n]), b[n:], nil
}
