package api

import (
	"context"
	"math"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// beat is a decoded wire.Heartbeat.
type beat struct {
	epoch, seq uint64
	rtt        float64 // milliseconds; negative when the client sent none
}

// maxRTT is the longest round-trip time that a client may report, in milliseconds.
const maxRTT = 1e9

// decodeBeat decodes a heartbeat. A scanner reads the form that almost every client
// sends, the general decoder any other.
func decodeBeat(body []byte, m media) (beat, error) {
	if m == mediaJSON {
		if b, ok := scanBeat(body); ok {
			return b, nil
		}
	}
	return decodeAnyBeat(body, m)
}

func decodeAnyBeat(body []byte, m media) (beat, error) {
	v, err := decodeValue(body, m)
	if err != nil {
		return beat{}, err
	}
	f := fieldsOf(v)
	b := f.beat()
	return b, f.done()
}

// beat takes the members of a wire.Heartbeat.
func (f *fields) beat() beat {
	b := beat{epoch: f.epoch(), rtt: -1}
	var ok bool
	b.seq, ok = f.integer("seq", 1, wire.Unknown)
	f.require("seq", ok)
	if rtt, ok := f.rtt(); ok {
		b.rtt = rtt
	}
	return b
}

func (f *fields) rtt() (float64, bool) {
	v, ok := f.takeKind("rtt_ms", codec.Number)
	if !ok {
		return 0, false
	}
	ms, err := strconv.ParseFloat(v.Text, 64)
	if err != nil || math.Signbit(ms) && ms != 0 || ms > maxRTT {
		f.fail("rtt_ms", "want a number from 0 to %g", maxRTT)
		return 0, false
	}
	return math.Abs(ms), true
}

// decodeBeats decodes a batch. The result does not refer to body, because the node may
// keep it.
func decodeBeats(body []byte, m media) (registry.Beats, error) {
	switch m {
	case mediaBeats:
		return unpackBeats(body)
	case mediaJSON:
		if beats, ok := scanBeats(body); ok {
			return beats, nil
		}
	case mediaCBOR:
		if beats, ok := scanBeatsCBOR(body); ok {
			return beats, nil
		}
	}
	return decodeAnyBeats(body, m)
}

// unpackBeats checks a batch in the binary format and copies it.
func unpackBeats(body []byte) (registry.Beats, error) {
	if len(body)%registry.BeatSize != 0 {
		return nil, invalid(fieldBody, "%d bytes: want a multiple of %d, a big-endian epoch and seq for each beat", len(body), registry.BeatSize)
	}
	beats := registry.Beats(body)
	if beats.Len() > wire.MaxBeats {
		return nil, tooManyBeats(beats.Len())
	}
	for i := range beats.Len() {
		if epoch, seq := beats.At(i); !isCount(epoch) || !isCount(seq) {
			return nil, badBeat(i)
		}
	}
	return append(registry.Beats(nil), beats...), nil
}

func decodeAnyBeats(body []byte, m media) (registry.Beats, error) {
	v, err := decodeValue(body, m)
	if err != nil {
		return nil, err
	}
	f := fieldsOf(v)
	list := f.beatList()
	if err := f.done(); err != nil {
		return nil, err
	}
	return beatsOf(list)
}

// beatList takes the list of a wire.Heartbeats.
func (f *fields) beatList() codec.Value {
	list, ok := f.takeKind("beats", codec.List)
	f.require("beats", ok)
	return list
}

// beatsOf returns the batch of a decoded list of pairs.
func beatsOf(v codec.Value) (registry.Beats, error) {
	if len(v.List) > wire.MaxBeats {
		return nil, tooManyBeats(len(v.List))
	}
	beats := make(registry.Beats, 0, len(v.List)*registry.BeatSize)
	for i, pair := range v.List {
		epoch, seq, ok := beatOf(pair)
		if !ok {
			return nil, badBeat(i)
		}
		beats = beats.Append(epoch, seq)
	}
	return beats, nil
}

// beatOf returns the epoch and the seq of a decoded pair.
func beatOf(v codec.Value) (epoch, seq uint64, ok bool) {
	if v.Kind != codec.List || len(v.List) != 2 {
		return 0, 0, false
	}
	epoch, isEpoch := v.List[0].Integer()
	seq, isSeq := v.List[1].Integer()
	return epoch, seq, isEpoch && isSeq && isCount(epoch) && isCount(seq)
}

// isCount tells whether n can be an epoch or a seq.
func isCount(n uint64) bool { return n >= 1 && n <= wire.Unknown }

func tooManyBeats(n int) error {
	return invalid("beats", "%d beats: at most %d in one request", n, wire.MaxBeats)
}

func badBeat(i int) error {
	return invalid("beats", "beat %d: want [epoch, seq], integers from 1 to %d", i, uint64(wire.Unknown))
}

// finishBeat counts a heartbeat and turns the node's result into an answer or a problem.
func (s *Server) finishBeat(ns, id string, b beat, result registry.BeatResult, revision uint64, err error) (wire.Renewed, error) {
	if err != nil {
		s.metrics.lostBeats.Inc()
		return wire.Renewed{}, err
	}
	s.metrics.beatCounter(result.Code).Inc()
	if result.Code != registry.OK && result.Code != registry.Duplicate {
		return wire.Renewed{}, s.refusedBeat(ns, id, b, result)
	}
	if b.rtt >= 0 {
		s.rtts.add(ns, b.epoch, b.rtt)
	}
	return showRenewed(id, b, &result, revision), nil
}

func showRenewed(id string, b beat, result *registry.BeatResult, revision uint64) wire.Renewed {
	return wire.Renewed{
		ID:               id,
		Epoch:            b.epoch,
		Seq:              b.seq,
		TTLMS:            int64(result.TTL),
		ExpiresInMS:      int64(result.RemainingMS),
		HeartbeatEveryMS: int64(result.TTL) / heartbeatEvery,
		Pending:          int(result.Pending),
		Duplicate:        result.Code == registry.Duplicate,
		Revision:         revision,
	}
}

// refusedBeat returns the problem for a heartbeat that was refused. When the lease has
// ended, the problem has its certificate: this replica has applied the end by then.
func (s *Server) refusedBeat(ns, id string, b beat, result registry.BeatResult) error {
	no := refusal{code: result.Code, ns: ns, id: id, epoch: b.epoch, current: result.Current}
	if result.Code != registry.StaleSequence && result.Code != registry.Jump && s.epochEnded(b.epoch) { // it may be another id's
		s.rtts.forget(b.epoch)
	}
	if result.Code == registry.Ended {
		s.node.View(func(replica *registry.Replica, _ time.Duration) {
			if c, ok := replica.CertificateOf(b.epoch); ok && c.NS == ns && c.ID == id {
				no.certificate = &c
			}
		})
	}
	return no.problem()
}

// renewBatch renews the leases of a batch and counts the outcomes.
func (s *Server) renewBatch(ctx context.Context, who caller, ns string, beats registry.Beats) (wire.HeartbeatsResult, []registry.BeatResult, error) {
	admitted, err := s.authorizeBatch(ctx, who, ns, beats)
	if err != nil {
		return wire.HeartbeatsResult{}, nil, err
	}
	results, revision, err := s.renewAll(ctx, ns, admitted)
	if err != nil {
		s.metrics.lostBeats.Add(float64(beats.Len()))
		return wire.HeartbeatsResult{}, nil, err
	}
	batch := s.sumUp(beats, results)
	batch.Revision = revision
	return batch, results, nil
}

// renewAll commits a batch. For an empty one it only checks that there is a leader.
func (s *Server) renewAll(ctx context.Context, ns string, beats registry.Beats) (results []registry.BeatResult, revision uint64, err error) {
	if beats.Len() > 0 {
		return s.node.Beats(ctx, ns, beats)
	}
	if err := s.awaitConsistency(ctx, Leader); err != nil {
		return nil, 0, err
	}
	s.node.View(func(replica *registry.Replica, _ time.Duration) { revision = replica.Revision() })
	return nil, revision, nil
}

// sumUp counts the outcomes of a batch and names the beats that were refused.
func (s *Server) sumUp(beats registry.Beats, results []registry.BeatResult) wire.HeartbeatsResult {
	batch := wire.HeartbeatsResult{Rejected: []wire.RejectedBeat{}, Pending: [][2]uint64{}}
	for i := range results {
		result := &results[i]
		switch result.Code {
		case registry.OK:
			batch.Accepted++
		case registry.Duplicate:
			batch.Duplicates++
		default:
			epoch, seq := beats.At(i)
			rejected := wire.RejectedBeat{Epoch: epoch, Seq: seq, Code: beatCode(result.Code)}
			if result.Code == registry.StaleSequence || result.Code == registry.Jump {
				rejected.CurrentSeq = result.Current
			}
			batch.Rejected = append(batch.Rejected, rejected)
			s.metrics.beatCounter(result.Code).Inc()
			continue
		}
		if result.Pending > 0 {
			epoch, _ := beats.At(i)
			batch.Pending = append(batch.Pending, [2]uint64{epoch, uint64(result.Pending)})
		}
	}
	s.metrics.beatCounter(registry.OK).Add(float64(batch.Accepted))
	s.metrics.beatCounter(registry.Duplicate).Add(float64(batch.Duplicates))
	return batch
}

// beatCode returns the problem code for the refusal of a beat.
func beatCode(code registry.Code) wire.Code {
	switch code {
	case registry.NotFound:
		return wire.CodeLeaseNotFound
	case registry.Superseded:
		return wire.CodeSuperseded
	case registry.StaleSequence:
		return wire.CodeStaleSequence
	case registry.Ended:
		return wire.CodeLeaseEnded
	}
	return wire.CodeInvalidRequest // registry.Jump
}

// appendRenewed appends the answer to a heartbeat as JSON. Ids have no characters that
// JSON escapes.
func appendRenewed(dst []byte, a *wire.Renewed) []byte {
	dst = append(dst, `{"id":"`...)
	dst = append(dst, a.ID...)
	dst = append(dst, `","epoch":`...)
	dst = strconv.AppendUint(dst, a.Epoch, 10)
	dst = append(dst, `,"seq":`...)
	dst = strconv.AppendUint(dst, a.Seq, 10)
	dst = append(dst, `,"ttl_ms":`...)
	dst = strconv.AppendInt(dst, a.TTLMS, 10)
	dst = append(dst, `,"expires_in_ms":`...)
	dst = strconv.AppendInt(dst, a.ExpiresInMS, 10)
	dst = append(dst, `,"heartbeat_every_ms":`...)
	dst = strconv.AppendInt(dst, a.HeartbeatEveryMS, 10)
	dst = append(dst, `,"pending":`...)
	dst = strconv.AppendInt(dst, int64(a.Pending), 10)
	dst = append(dst, `,"duplicate":`...)
	dst = strconv.AppendBool(dst, a.Duplicate)
	dst = append(dst, `,"revision":`...)
	dst = strconv.AppendUint(dst, a.Revision, 10)
	return append(dst, "}\n"...)
}

// appendBatch appends the answer to a batch as JSON.
func appendBatch(dst []byte, a *wire.HeartbeatsResult) []byte {
	dst = append(dst, `{"accepted":`...)
	dst = strconv.AppendInt(dst, int64(a.Accepted), 10)
	dst = append(dst, `,"duplicates":`...)
	dst = strconv.AppendInt(dst, int64(a.Duplicates), 10)
	dst = append(dst, `,"rejected":[`...)
	for i, r := range a.Rejected {
		dst = appendRejected(codec.AppendComma(dst, i), r)
	}
	dst = append(dst, `],"pending":[`...)
	for i, p := range a.Pending {
		dst = append(codec.AppendComma(dst, i), '[')
		dst = append(strconv.AppendUint(dst, p[0], 10), ',')
		dst = append(strconv.AppendUint(dst, p[1], 10), ']')
	}
	dst = append(dst, `],"revision":`...)
	dst = strconv.AppendUint(dst, a.Revision, 10)
	return append(dst, "}\n"...)
}

func appendRejected(dst []byte, r wire.RejectedBeat) []byte {
	dst = append(dst, `{"epoch":`...)
	dst = strconv.AppendUint(dst, r.Epoch, 10)
	dst = append(dst, `,"seq":`...)
	dst = strconv.AppendUint(dst, r.Seq, 10)
	dst = append(dst, `,"code":"`...)
	dst = append(append(dst, r.Code...), '"')
	if r.CurrentSeq != 0 {
		dst = strconv.AppendUint(append(dst, `,"current_seq":`...), r.CurrentSeq, 10)
	}
	return append(dst, '}')
}
