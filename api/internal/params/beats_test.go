package params

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

var beatSeeds = []string{
	`{"epoch":4711,"seq":1}`, `{"epoch":4711,"seq":1,"rtt_ms":12.25}`, `{"seq":1,"epoch":9007199254740991}`, ` { "epoch" : 1 , "seq" : 2 } `,
	`{"epoch":9007199254740992,"seq":1}`, `{"epoch":1,"seq":18446744073709551617}`, `{"epoch":1,"seq":1,"rtt_ms":0.000000000000001}`,
	`{"epoch":1,"seq":1,"rtt_ms":999999999.999999}`, `{"epoch":1,"seq":1,"rtt_ms":1000000000.1}`, `{"epoch":1,"seq":1,"rtt_ms":1e3}`,
	`{"epoch":1,"seq":1,"rtt_ms":0.0}`, `{"epoch":1,"seq":1,"rtt_ms":00.1}`, `{"epoch":1,"seq":1,"rtt_ms":1.}`, `{"epoch":1,"seq":1,"rtt_ms":-0}`,
	`{"epoch":1,"epoch":1,"seq":1}`, `{"epoch" "seq":1,"epoch":1}`, `{"epoch""rtt_ms":1,"epoch":5,"seq":2}`, `{"epoch":1,"seq":1}x`, `{"epoch":1,"seq":01}`, `{"epoch":1,"seq":0}`, `{"epoch":1}`, `{}`, ``,
}

// TestScannerKnowsTheUsual makes sure that the hot path takes what clients send.
func TestScannerKnowsTheUsual(t *testing.T) {
	rtt := 12.25
	for _, h := range []wire.Heartbeat{{Epoch: 4711, Seq: 1}, {Epoch: wire.Unknown, Seq: wire.Unknown}, {Epoch: 1, Seq: 2, RTTMS: &rtt}} {
		body, err := json.Marshal(h)
		if err != nil {
			t.Fatal(err)
		}
		b, ok := scanBeat(body)
		if !ok || b.Epoch != h.Epoch || b.Seq != h.Seq || (h.RTTMS != nil) != (b.RTT >= 0) {
			t.Errorf("%s: %+v %v", body, b, ok)
		}
	}
	for _, body := range []string{`{"beats":[]}`, `{"beats":[[1,2],[3,4]]}`, "{ \"beats\" :\n[ [ 1 , 2 ] ] }"} {
		if _, ok := scanBeats([]byte(body)); !ok {
			t.Errorf("%s is left to the general decoder", body)
		}
	}
}

// FuzzHeartbeat: what the scanner accepts the general decoder accepts alike.
func FuzzHeartbeat(f *testing.F) {
	for _, seed := range beatSeeds {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		scanned, ok := scanBeat(body)
		if !ok {
			return
		}
		if general, err := decodeAnyBeat(body, codec.JSON); err != nil || general != scanned {
			t.Fatalf("%q: scanned %+v, decoded %+v, %v", body, scanned, general, err)
		}
	})
}

// FuzzBeats does the same for batches, and checks the packed form.
func FuzzBeats(f *testing.F) {
	for _, seed := range []string{
		`{"beats":[[1,2],[3,4]]}`, `{"beats":[]}`, ` { "beats" : [ [ 1 , 2 ] ] } `, `{"beats":[[1,2],]}`, `{"beats":[[1,2]],"beats":[]}`, `{"beats":[[0,1]]}`,
		`{"beats":[[9007199254740991,9007199254740992]]}`, `{"beats":[[1,2,3]]}`, "0123456789abcdef", strings.Repeat("\x00\x00\x00\x00\x00\x00\x00\x07", 4),
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if scanned, ok := scanBeats(body); ok {
			if general, err := decodeAnyBeats(body, codec.JSON); err != nil || !bytes.Equal(general, scanned) {
				t.Fatalf("%q: scanned %v, decoded %v, %v", body, scanned, general, err)
			}
		}
		if packed, err := DecodeBeats(body, codec.Beats); err == nil && !bytes.Equal(packed, body) {
			t.Fatalf("%x unpacked to %x", body, packed)
		}
	})
}

func batchBody(n int) []byte {
	var b bytes.Buffer
	b.WriteString(`{"beats":[`)
	for i := range n {
		if i > 0 {
			b.WriteByte(',')
		}
		fmt.Fprintf(&b, "[%d,%d]", 1_700_000_000_000+i, 17+i)
	}
	b.WriteString(`]}`)
	return b.Bytes()
}

// TestCBORScannerKnowsTheUsual: batches as clients encode them are not left to
// the general decoder, and numbers of every width come out right.
func TestCBORScannerKnowsTheUsual(t *testing.T) {
	pairs := [][2]uint64{{1, 23}, {24, 255}, {256, 65_535}, {65_536, 1<<32 - 1}, {1 << 32, wire.Unknown}}
	body, err := cbor.Marshal(map[string]any{"beats": pairs})
	if err != nil {
		t.Fatal(err)
	}
	beats, ok := scanBeatsCBOR(body)
	if !ok || beats.Len() != len(pairs) {
		t.Fatalf("%d beats, %v", beats.Len(), ok)
	}
	for i, want := range pairs {
		if epoch, seq := beats.At(i); epoch != want[0] || seq != want[1] {
			t.Errorf("beat %d is %d, %d, want %v", i, epoch, seq, want)
		}
	}
}

// TestCBORScannerLeavesTheRest: what is odd, wrong or cut short is not its to
// judge.
func TestCBORScannerLeavesTheRest(t *testing.T) {
	for name, encoded := range map[string]string{
		"nothing":              "",
		"an empty map":         "a0",
		"another name":         "a1656265617473" + "00",
		"a list that goes on":  "a165626561747399" + "0001" + "820101" + "00",
		"no stated length":     "a16562656174739f" + "820101" + "ff",
		"a beat of one":        "a165626561747381" + "8101",
		"an epoch of zero":     "a165626561747381" + "820001",
		"a negative seq":       "a165626561747381" + "820120",
		"a cut number":         "a165626561747381" + "82011b00",
		"a count beyond 10000": "a165626561747399" + "2711",
		"something after":      "a165626561747380" + "00",
	} {
		body, err := hex.DecodeString(encoded)
		if err != nil {
			t.Fatal(name, err)
		}
		if beats, ok := scanBeatsCBOR(body); ok {
			t.Errorf("%s: taken for %d beats", name, beats.Len())
		}
	}
}

// FuzzBeatsCBOR: what the scanner accepts the general decoder accepts alike.
func FuzzBeatsCBOR(f *testing.F) {
	for _, n := range []int{0, 1, 3} {
		body, err := cbor.Marshal(map[string]any{"beats": make([][2]uint64, n)})
		if err != nil {
			f.Fatal(err)
		}
		f.Add(bytes.ReplaceAll(body, []byte{0x82, 0, 0}, []byte{0x82, 1, 2}))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		scanned, ok := scanBeatsCBOR(body)
		if !ok {
			return
		}
		if general, err := decodeAnyBeats(body, codec.CBOR); err != nil || !bytes.Equal(general, scanned) {
			t.Fatalf("%x: scanned %x, decoded %x, %v", body, scanned, general, err)
		}
	})
}

// codecs are those of a batch, each with its media.
var codecs = []struct {
	name string
	kind codec.Media
}{{"json", codec.JSON}, {"cbor", codec.CBOR}, {"binary", codec.Beats}}

// inCBOR encodes what a benchmark sends.
func inCBOR(t testing.TB, body any) []byte {
	t.Helper()
	raw, err := codec.MarshalCBOR(body)
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// batchOf is a batch of n beats in a codec.
func batchOf(t testing.TB, m codec.Media, n int) []byte {
	t.Helper()
	switch m {
	case codec.Beats:
		var beats registry.Beats
		for i := range n {
			beats = beats.Append(1_700_000_000_000+uint64(i), 17+uint64(i))
		}
		return beats
	case codec.CBOR:
		pairs := make([][2]uint64, n)
		for i := range pairs {
			pairs[i] = [2]uint64{1_700_000_000_000 + uint64(i), 17 + uint64(i)}
		}
		return inCBOR(t, map[string]any{"beats": pairs})
	}
	return batchBody(n)
}

// TestBeatsAreCodedWithoutMemory: the codecs of the hot path take no memory
// beyond the batch itself.
func TestBeatsAreCodedWithoutMemory(t *testing.T) {
	beat, beats, packed := []byte(`{"epoch":1700000000000,"seq":17}`), batchBody(1000), batchOf(t, codec.Beats, 1000)
	for _, c := range []struct {
		what string
		most float64
		f    func()
	}{
		{"decoding a heartbeat", 0, func() { _, _ = DecodeBeat(beat, codec.JSON) }},
		{"decoding a batch of JSON", 1, func() { _, _ = DecodeBeats(beats, codec.JSON) }},
		{"decoding a packed batch", 1, func() { _, _ = DecodeBeats(packed, codec.Beats) }},
	} {
		if got := testing.AllocsPerRun(100, c.f); got > c.most {
			t.Errorf("%s allocates %v times, want at most %v", c.what, got, c.most)
		}
	}
}

// BenchmarkDecodeBeats is the decoding of a batch alone.
func BenchmarkDecodeBeats(b *testing.B) {
	for _, c := range codecs {
		for _, n := range []int{16, 1000, 10_000} {
			body := batchOf(b, c.kind, n)
			b.Run(fmt.Sprintf("codec=%s/beats=%d", c.name, n), func(b *testing.B) {
				b.SetBytes(int64(len(body)))
				b.ReportAllocs()
				for b.Loop() {
					if beats, err := DecodeBeats(body, c.kind); err != nil || beats.Len() != n {
						b.Fatal(err)
					}
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/beat")
			})
		}
	}
}

// BenchmarkDecodeBeat is the decoding of one heartbeat alone.
func BenchmarkDecodeBeat(b *testing.B) {
	for name, c := range map[string]struct {
		kind codec.Media
		body []byte
	}{
		"codec=json": {codec.JSON, []byte(`{"epoch":1700000000000,"seq":17}`)},
		"codec=cbor": {codec.CBOR, inCBOR(b, map[string]any{"epoch": 1_700_000_000_000, "seq": 17})},
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := DecodeBeat(c.body, c.kind); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
