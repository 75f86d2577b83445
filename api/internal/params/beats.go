package params

import (
	"math"
	"strconv"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// Beat is a decoded wire.Heartbeat.
type Beat struct {
	Epoch, Seq uint64
	RTT        float64 // milliseconds; negative when the client sent none
}

// maxRTT is the longest round-trip time that a client may report, in milliseconds.
const maxRTT = 1e9

// DecodeBeat decodes a heartbeat. A scanner reads the form that almost every client
// sends, the general decoder any other.
func DecodeBeat(body []byte, m codec.Media) (Beat, error) {
	if m == codec.JSON {
		if b, ok := scanBeat(body); ok {
			return b, nil
		}
	}
	return decodeAnyBeat(body, m)
}

func decodeAnyBeat(body []byte, m codec.Media) (Beat, error) {
	v, err := codec.Decode(body, m)
	if err != nil {
		return Beat{}, err
	}
	f := MembersOf(v)
	b := f.Beat()
	return b, f.Done()
}

// Beat takes the members of a wire.Heartbeat.
func (f *Members) Beat() Beat {
	b := Beat{Epoch: f.Epoch(), RTT: -1}
	var ok bool
	b.Seq, ok = f.integer("seq", 1, wire.Unknown)
	f.Require("seq", ok)
	if rtt, ok := f.rtt(); ok {
		b.RTT = rtt
	}
	return b
}

func (f *Members) rtt() (float64, bool) {
	v, ok := f.TakeKind("rtt_ms", codec.Number)
	if !ok {
		return 0, false
	}
	ms, err := strconv.ParseFloat(v.Text, 64)
	if err != nil || math.Signbit(ms) && ms != 0 || ms > maxRTT {
		f.Fail("rtt_ms", "want a number from 0 to %g", maxRTT)
		return 0, false
	}
	return math.Abs(ms), true
}

// DecodeBeats decodes a batch. The result does not refer to body, because the node may
// keep it.
func DecodeBeats(body []byte, m codec.Media) (registry.Beats, error) {
	switch m {
	case codec.Beats:
		return unpackBeats(body)
	case codec.JSON:
		if beats, ok := scanBeats(body); ok {
			return beats, nil
		}
	case codec.CBOR:
		if beats, ok := scanBeatsCBOR(body); ok {
			return beats, nil
		}
	}
	return decodeAnyBeats(body, m)
}

// unpackBeats checks a batch in the binary format and copies it.
func unpackBeats(body []byte) (registry.Beats, error) {
	if len(body)%registry.BeatSize != 0 {
		return nil, problem.Invalid(problem.FieldBody, "%d bytes: want a multiple of %d, a big-endian epoch and seq for each beat", len(body), registry.BeatSize)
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

func decodeAnyBeats(body []byte, m codec.Media) (registry.Beats, error) {
	v, err := codec.Decode(body, m)
	if err != nil {
		return nil, err
	}
	f := MembersOf(v)
	list := f.BeatList()
	if err := f.Done(); err != nil {
		return nil, err
	}
	return BeatsOf(list)
}

// BeatList takes the list of a wire.Heartbeats.
func (f *Members) BeatList() codec.Value {
	list, ok := f.TakeKind("beats", codec.List)
	f.Require("beats", ok)
	return list
}

// BeatsOf returns the batch of a decoded list of pairs.
func BeatsOf(v codec.Value) (registry.Beats, error) {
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
	return problem.Invalid("beats", "%d beats: at most %d in one request", n, wire.MaxBeats)
}

func badBeat(i int) error {
	return problem.Invalid("beats", "beat %d: want [epoch, seq], integers from 1 to %d", i, uint64(wire.Unknown))
}
