package render

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"testing"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"pgregory.net/rapid"
)

func TestAppendedAnswersAreJSON(t *testing.T) {
	renewed := wire.Renewed{ID: "a:b~1", Epoch: wire.Unknown, Seq: 2, TTLMS: 3, ExpiresInMS: 4, HeartbeatEveryMS: 5, Pending: 6, Duplicate: true, Revision: 7}
	waited := wire.Renewed{WaitedMS: 250}
	batch := wire.HeartbeatsResult{
		Accepted: 1, Duplicates: 2, Revision: 3, Pending: [][2]uint64{{4, 5}, {6, 7}},
		Rejected: []wire.RejectedBeat{{Epoch: 8, Seq: 9, Code: wire.CodeLeaseEnded}, {Epoch: 10, Seq: 11, Code: wire.CodeStaleSequence, CurrentSeq: 12}},
	}
	empty := wire.HeartbeatsResult{Pending: [][2]uint64{}, Rejected: []wire.RejectedBeat{}}
	for _, test := range []struct {
		got  []byte
		want any
	}{{AppendRenewed(nil, &renewed), renewed}, {AppendRenewed(nil, &waited), waited}, {AppendBatch(nil, &batch), batch}, {AppendBatch(nil, &empty), empty}} {
		want, err := codec.EncodeJSON(test.want)
		if err != nil || !bytes.Equal(test.got, want) {
			t.Errorf("got %s want %s %v", test.got, want, err)
		}
	}
}

// TestAppendedAnswersAreCBOR: what is appended by hand is what the library says.
func TestAppendedAnswersAreCBOR(t *testing.T) {
	for i, duplicate := range []bool{false, true} {
		a := wire.Renewed{ID: "a:b~1", Epoch: wire.Unknown, Seq: 24, TTLMS: 300, ExpiresInMS: 70_000, HeartbeatEveryMS: 5, Duplicate: duplicate, Revision: 7, WaitedMS: 250 * int64(i)}
		want, err := codec.EncodeCBOR(a)
		if got := AppendRenewedCBOR(nil, &a); err != nil || !bytes.Equal(got, want) {
			t.Errorf("got %x want %x %v", got, want, err)
		}
	}
}

// TestGrantsAreWrittenAsPackageJSONDoes: by hand, and byte for byte the same.
func TestGrantsAreWrittenAsPackageJSONDoes(t *testing.T) {
	for _, g := range []wire.Grant{
		{},
		{NS: "default", ID: "web-1", Epoch: 4711, TTLMS: 10_000, ExpiresInMS: 10_000, HeartbeatEveryMS: 3333, Revision: 4711, Pending: 2, ReplacedEpoch: 4600},
		{NS: "a.b_c-D", ID: "._~:@+|='#-Z9", Epoch: wire.Unknown, Seq: 17, TTLMS: 1, HeartbeatEveryMS: 2, Revision: wire.Unknown},
		{Epoch: math.MaxUint64, TTLMS: math.MaxInt64, ExpiresInMS: math.MinInt64, Pending: math.MaxInt, ReplacedEpoch: math.MaxUint64},
	} {
		want, err := codec.EncodeJSON(g)
		if got := AppendGrant([]byte("x"), &g); err != nil || string(got) != "x"+string(want) {
			t.Errorf("%s: want %s (%v)", got, want, err)
		}
	}
}

// odd are texts that an encoder may stumble over.
var odd = []string{
	"", "a", "web-1", `"`, `\`, "<a href='x'>&amp;", "\x00\x01\b\t\n\f\r\x1f\x7f", "zoë", "日本", "\u2028\u2029", "\xff\xc3", "\U0001f600", "\ufffd",
}

func FuzzAppendString(f *testing.F) {
	for _, text := range []string{`Zürich "東京" \ <&>`, "ü\x7f", "ü\t", "ü\u2028", "ü\u2029", "ü\xff"} {
		f.Add(text)
	}
	for _, text := range odd {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		want, err := codec.EncodeJSON(text)
		if got := AppendString([]byte("x"), text); err != nil || string(got)+"\n" != "x"+string(want) {
			t.Errorf("%q: got %s, want %s (%v)", text, got, want, err)
		}
	})
}

func TestAppendTime(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		at := rapid.Int64Range(-1<<50, 1<<53).Draw(t, "at")
		want, err := json.Marshal(wire.Time(at))
		if got := appendTime(nil, at); err != nil || string(got) != string(want) {
			t.Errorf("%d: got %s, want %s (%v)", at, got, want, err)
		}
	})
}

func TestAppendRTT(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rtt := &wire.RTT{Mean: rapid.Float64().Draw(t, "mean"), P95: float64(rapid.IntRange(0, 1e9).Draw(t, "p95")) / 1000, Jitter: 1e-7}
		want, err := json.Marshal(rtt)
		if got := appendRTT(nil, rtt); err != nil || string(got) != string(want) {
			t.Errorf("got %s, want %s (%v)", got, want, err)
		}
	})
}

var someRenewal = wire.Renewed{
	ID: "web-000001", Epoch: 1_700_000_000_000, Seq: 17, TTLMS: 10_000, ExpiresInMS: 10_000, HeartbeatEveryMS: 3333, Revision: 1_700_000_000_017,
}

func TestHotResponsesAreEncodedWithoutAllocating(t *testing.T) {
	var dst []byte
	if n := testing.AllocsPerRun(100, func() {
		dst = AppendBatch(AppendRenewed(dst[:0], &someRenewal), &wire.HeartbeatsResult{Accepted: 1000})
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// BenchmarkEncodeRenewed is the encoding of the answer to a heartbeat.
func BenchmarkEncodeRenewed(b *testing.B) {
	b.Run("codec=json", func(b *testing.B) {
		var dst []byte
		b.ReportAllocs()
		for b.Loop() {
			dst = AppendRenewed(dst[:0], &someRenewal)
		}
	})
	b.Run("codec=cbor", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if _, err := codec.EncodeCBOR(someRenewal); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// BenchmarkEncodeBatch is the encoding of the answer to a batch of which some
// were refused.
func BenchmarkEncodeBatch(b *testing.B) {
	for _, refused := range []int{0, 100} {
		b.Run(fmt.Sprintf("refused=%d", refused), func(b *testing.B) {
			batch := wire.HeartbeatsResult{Accepted: 1000 - refused, Revision: 1_700_000_000_017}
			for i := range refused {
				batch.Rejected = append(batch.Rejected, wire.RejectedBeat{Epoch: 1_700_000_000_000 + uint64(i), Seq: 17, Code: wire.CodeLeaseEnded})
			}
			var dst []byte
			b.ReportAllocs()
			for b.Loop() {
				dst = AppendBatch(dst[:0], &batch)
			}
		})
	}
}
