package registry

import (
	"encoding/binary"
	"fmt"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// AppendResults appends results, for the forwarding stream.
func AppendResults(dst []byte, results []Result) []byte {
	dst = append(dst, resultsVersion)
	dst = binary.AppendUvarint(dst, uint64(len(results)))
	for i := range results {
		dst = appendResult(dst, &results[i])
	}
	return dst
}

// DecodeResults decodes what AppendResults made. The error is [record.ErrMalformed].
func DecodeResults(data []byte) ([]Result, error) {
	r := newReader(data)
	if r.Byte() != resultsVersion {
		return nil, fmt.Errorf("decode results: version: %w", record.ErrMalformed)
	}

	n := r.Count(resultSizeMin)
	var results []Result
	if n > 0 {
		results = make([]Result, 0, n)
	}
	for ; n > 0 && !r.Failed(); n-- {
		results = append(results, r.result())
	}
	if err := r.err(); err != nil {
		return nil, fmt.Errorf("decode results: %w", err)
	}
	return results, nil
}

// The flags that say which optional parts a Result has.
const (
	resultLease = 1 << iota
	resultCreated
	resultEndRecord
	resultMail
	resultFanout
	resultPrevious
	resultAll = 1<<iota - 1
)

// resultSizeMin is the smallest size of an encoded Result; see record.Reader.Count.
const resultSizeMin = 10

func appendResult(dst []byte, t *Result) []byte {
	flags := record.Bit(t.Lease != nil, resultLease) |
		record.Bit(t.Created, resultCreated) |
		record.Bit(t.EndRecord != nil, resultEndRecord) |
		record.Bit(t.Mail != nil, resultMail) |
		record.Bit(t.Fanout != nil, resultFanout) |
		record.Bit(t.Previous != nil, resultPrevious)

	dst = append(dst, byte(t.Code), flags)
	dst = record.AppendUvarints(dst, t.Revision, t.ReplacedEpoch, t.CurrentEpoch, t.CurrentSeq)
	dst = record.AppendUvarints(dst, uint64(t.Affected), uint64(t.Pending))
	dst = binary.AppendVarint(dst, t.RemainingMS)

	if t.Lease != nil {
		dst = lease.AppendLease(dst, t.Lease)
	}
	if t.EndRecord != nil {
		dst = lease.AppendEndRecord(dst, t.EndRecord)
	}
	if t.Mail != nil {
		dst = appendMailResult(dst, t.Mail)
	}
	if t.Fanout != nil {
		dst = t.Fanout.Append(dst)
	}
	if t.Previous != nil {
		dst = lease.AppendLease(dst, t.Previous)
	}
	return appendBeatResults(dst, t.Beats)
}

func (r *reader) result() Result {
	t := Result{Code: core.Code(r.Byte())}
	flags := r.Flags(resultAll)
	t.Created = flags&resultCreated != 0
	t.Revision = r.Uvarint()
	t.ReplacedEpoch = r.Uvarint()
	t.CurrentEpoch = r.Uvarint()
	t.CurrentSeq = r.Uvarint()
	t.Affected = int(r.Uvarint32())
	t.Pending = int(r.Uvarint32())
	t.RemainingMS = r.Varint()

	if flags&resultLease != 0 {
		t.Lease = new(lease.ReadLease(&r.Reader))
	}
	if flags&resultEndRecord != 0 {
		t.EndRecord = new(lease.ReadEndRecord(&r.Reader))
	}
	if flags&resultMail != 0 {
		t.Mail = r.mailResult()
	}
	if flags&resultFanout != 0 {
		t.Fanout = new(mail.ReadFanout(&r.Reader))
	}
	if flags&resultPrevious != 0 {
		t.Previous = new(lease.ReadLease(&r.Reader))
	}
	t.Beats = r.beatResults()
	return t
}

// maxBeatResults bounds the beat results that are decoded together, since a few bytes can
// stand for many of them. A frame of a node has at most 10,000.
const maxBeatResults = 1 << 16

// appendBeatResults encodes runs of equal results. Most leases of a batch have the same
// TTL and no mail, so the results of thousands of beats take a few bytes.
func appendBeatResults(dst []byte, beats []BeatResult) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(beats)))
	for len(beats) > 0 {
		n := 1
		for n < len(beats) && beats[n] == beats[0] {
			n++
		}
		dst = binary.AppendUvarint(dst, uint64(n))
		dst = appendBeatResult(dst, &beats[0])
		beats = beats[n:]
	}
	return dst
}

func appendBeatResult(dst []byte, b *BeatResult) []byte {
	dst = append(dst, byte(b.Code))
	dst = binary.AppendUvarint(dst, uint64(b.TTL))
	dst = binary.AppendUvarint(dst, uint64(b.RemainingMS))
	dst = binary.AppendUvarint(dst, uint64(b.Pending))
	return binary.AppendUvarint(dst, b.Current)
}

func (r *reader) beatResults() []BeatResult {
	n := r.countBeatResults()
	if n == 0 {
		return nil
	}

	beats := make([]BeatResult, n)
	for rest := beats; len(rest) > 0; {
		run := r.Uvarint()
		if run == 0 || run > uint64(len(rest)) {
			r.Fail()
			return nil
		}
		fillBeats(rest[:run], r.beatResult())
		rest = rest[run:]
	}
	return beats
}

// countBeatResults reads how many beat results a Result has.
func (r *reader) countBeatResults() int {
	n := r.Uvarint()
	if n > uint64(maxBeatResults-r.beatResultCount) {
		r.Fail()
		return 0
	}
	r.beatResultCount += int(n)
	return int(n)
}

func fillBeats(beats []BeatResult, b BeatResult) {
	for i := range beats {
		beats[i] = b
	}
}

func (r *reader) beatResult() BeatResult {
	return BeatResult{
		Code:        core.Code(r.Byte()),
		TTL:         r.Uvarint32(),
		RemainingMS: r.Uvarint32(),
		Pending:     r.Uvarint32(),
		Current:     r.Uvarint(),
	}
}

func appendMailResult(dst []byte, m *mail.Effect) []byte {
	dst = append(dst, m.Message.ID[:]...)
	dst = append(dst, byte(m.Message.State))
	return record.AppendUvarints(dst,
		m.Message.Offset, uint64(m.Message.Attempts), uint64(m.Message.Size),
		uint64(m.Acked), uint64(m.Nacked), uint64(m.Dead), uint64(m.Pending),
	)
}

// mailResult reads a result without the key of the message, which means nothing to the
// node that sent the request.
func (r *reader) mailResult() *mail.Effect {
	return &mail.Effect{
		Message: mail.Message{
			ID:       r.messageID(),
			State:    mail.MessageState(r.Byte()),
			Offset:   r.Uvarint(),
			Attempts: r.Uvarint32(),
			Size:     r.Uvarint32(),
		},
		Acked:   int(r.Uvarint32()),
		Nacked:  int(r.Uvarint32()),
		Dead:    int(r.Uvarint32()),
		Pending: int(r.Uvarint32()),
	}
}
