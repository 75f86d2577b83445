package loadgen

import (
	"testing"

	"github.com/fxamacker/cbor/v2"

	"github.com/rollcall/rollcall/api/wire"
)

// sentBeat is a decoded heartbeat frame.
type sentBeat struct {
	Op    string `json:"op"`
	RID   uint64 `json:"rid"`
	NS    string `json:"ns,omitempty"`
	ID    string `json:"id"`
	Epoch uint64 `json:"epoch"`
	Seq   uint64 `json:"seq"`
}

// sessionFormat encodes and decodes frames with a codec that does not belong to the
// driver.
type sessionFormat struct {
	marshal   func(any) ([]byte, error)
	unmarshal func([]byte, any) error
}

func TestHeartbeatFramesDecode(t *testing.T) {
	for name, format := range sessionFormats {
		for _, ns := range []string{"", "other"} {
			for _, l := range someLeases {
				l.id = "web-1"
				want := sentBeat{Op: "heartbeat", RID: 300, NS: ns, ID: "web-1", Epoch: l.epoch, Seq: l.seq + 1}
				var got sentBeat
				if err := format.unmarshal(codecs[name].appendBeat(nil, 300, ns, &l), &got); err != nil || got != want {
					t.Errorf("%s: got %+v, %v, want %+v", name, got, err, want)
				}
			}
		}
	}
}

func TestResponseFramesDecode(t *testing.T) {
	for text, want := range map[string]frameHead{
		`{"op":"ok","rid":70000,"id":"crid","duplicate":false}`:                {Op: "ok", RID: 70000},
		`{"op":"ok","rid":7,"id":"x","duplicate":true}`:                        {Op: "ok", RID: 7, Duplicate: true},
		`{"op":"error","rid":7,"code":"superseded","detail":"\"rid\":9"}`:      {Op: "error", RID: 7},
		`{"op":"error","rid":null,"code":"invalid_request"}`:                   {Op: "error"},
		`{"op":"lost","ns":"default","id":"x","certificate":{"cause":"left"}}`: {Op: "lost"},
		`{"op":"ok","rid":200,"id":"x"}`:                                       {Op: "ok", RID: 200},
		`{"op":"ok","rid":300,"id":"x"}`:                                       {Op: "ok", RID: 300},
		`{"op":"ok","rid":5000000000}`:                                         {Op: "ok", RID: 5_000_000_000},
		`{"op":"ok","rid":7}`:                                                  {Op: "ok", RID: 7},
		`{"id":"x","op":"ok","rid":7}`:                                         {Op: "ok", RID: 7},
	} {
		got, err := jsonCodec.decodeHead([]byte(text))
		if err != nil || got != want {
			t.Errorf("%s: got %+v, %v", text, got, err)
		}
		got, err = cborCodec.decodeHead(cborOf(t, text))
		if err != nil || got != want {
			t.Errorf("%s in CBOR: got %+v, %v", text, got, err)
		}
	}
	if _, err := cborCodec.decodeHead([]byte("\xa1")); err == nil {
		t.Error("half a map was read")
	}
}

func TestGrantFramesDecode(t *testing.T) {
	for text, want := range map[string]uint64{
		`{"op":"ok","rid":1,"id":"epoch","epoch":70000,"seq":0}`: 70000,
		`{"op":"ok","rid":1,"replaced_epoch":3,"epoch":7}`:       7,
		`{"op":"ok","rid":1,"epoch": 7}`:                         7,
		`{"op":"ok","rid":1}`:                                    0,
	} {
		for c, frame := range map[*codec][]byte{jsonCodec: []byte(text), cborCodec: cborOf(t, text)} {
			if got, err := c.decodeEpoch(frame); err != nil || got.Epoch != want {
				t.Errorf("%s in %s: got %+v, %v", text, c.protocol, got, err)
			}
		}
	}
}

// cborOf encodes a JSON object in CBOR, with its members in the same order, as nodes
// do.
func cborOf(t *testing.T, text string) []byte {
	t.Helper()
	var members map[string]any
	if err := cborFromJSON(text, &members); err != nil {
		t.Fatal(err)
	}
	b := appendCBORHead(nil, cborMap, uint64(len(members)))
	for _, name := range memberOrder(text, members) {
		value, err := cbor.Marshal(members[name])
		if err != nil {
			t.Fatal(err)
		}
		b = append(appendCBORText(b, name), value...)
	}
	return b
}

func TestProblemFramesDecode(t *testing.T) {
	seq := uint64(9)
	frame := map[string]any{"op": "error", "rid": 1, "code": "stale_sequence", "current_seq": seq, "retryable": false}
	for name, format := range sessionFormats {
		b, err := format.marshal(frame)
		if err != nil {
			t.Fatal(err)
		}
		p := codecs[name].decodeProblem(b)
		if p.Code != wire.CodeStaleSequence || p.CurrentSeq == nil || *p.CurrentSeq != 9 {
			t.Errorf("%s: got %+v", name, p)
		}
		if p := codecs[name].decodeProblem([]byte{0}); p.Code != codeMalformed {
			t.Errorf("%s: nonsense is %+v", name, p)
		}
	}
}

// FuzzFrameHeads checks that the fast paths read any input safely.
func FuzzFrameHeads(f *testing.F) {
	f.Add([]byte(`{"op":"ok","rid":7,"duplicate":true}`))
	f.Add([]byte("\xa3\x62op\x62ok\x63rid\x19\x01\x2c\x62id\x61x"))
	f.Fuzz(func(t *testing.T, frame []byte) {
		for _, c := range []*codec{jsonCodec, cborCodec} {
			_, _ = c.decodeHead(frame)
			_, _ = c.decodeEpoch(frame)
			if c.decodeProblem(frame).Code == "" {
				t.Error("a problem without a code")
			}
		}
	})
}
