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
	Background bool    // see wire.HeaderBackground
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
	f := Decoded(codec.Decode(body, m))
	b := f.Beat()
	return b, f.Done()
}

// Beat takes the members of a wire.Heartbeat.
func (f *Members) Beat() Beat {
	b := Beat{Epoch: f.Epoch()}
	var ok bool
	b.Seq, ok = f.integer("seq", 1, wire.Unknown)
	f.Require("seq", ok)
	b.RTT = f.roundTrip()
	return b
}

// roundTrip reads the member rtt_ms. It returns -1 if there is none.
func (f *Members) roundTrip() float64 {
	v, given := f.TakeKind("rtt_ms", codec.Number)
	ms := ParseRTT(v.Text)
	if given && ms < 0 {
		f.Fail("rtt_ms", "want a number from 0 to %g", maxRTT)
	}
	return ms
}

// ParseRTT returns a round trip in milliseconds, or -1 if the text is none.
func ParseRTT(text string) float64 {
	if ms, err := strconv.ParseFloat(text, 64); err == nil && ms >= 0 && ms <= maxRTT {
		return math.Abs(ms) // -0 becomes 0
	}
	return -1
}

// FrameBeat is Beat for a frame of a session, which has a member in place of wire.HeaderBackground.
func (f *Members) FrameBeat() Beat {
	b := f.Beat()
	b.Background = f.flag("background")
	return b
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
	return Decoded(codec.Decode(body, m)).Beats()
}

// Beats takes the members of a wire.Heartbeats, and calls Done.
func (f *Members) Beats() (registry.Beats, error) {
	v, ok := f.TakeKind("beats", codec.List)
	f.Require("beats", ok)
	if err := f.Done(); err != nil {
		return nil, err
	}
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

// BatchOptions are what a batch of heartbeats has in its headers, or in members of its frame.
type BatchOptions struct {
	RTT        float64 // as in Beat; see wire.HeaderRTT
	Background bool    // see wire.HeaderBackground
}

// FrameBeats is Beats for a frame of a session.
func (f *Members) FrameBeats() (registry.Beats, BatchOptions, error) {
	o := BatchOptions{RTT: f.roundTrip(), Background: f.flag("background")}
	beats, err := f.Beats()
	return beats, o, err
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
