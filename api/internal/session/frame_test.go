package session

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/wire"
)

var frameSeeds = []string{
	`{"op":"heartbeat","rid":1,"id":"a","epoch":4711,"seq":1}`, `{"op":"heartbeat","rid":9007199254740991,"ns":"n","id":"a.b~c:d@e-f","epoch":4711,"seq":1,"rtt_ms":1.5}`,
	` { "seq" : 1 , "rid" : 7 , "epoch" : 2 , "id" : "x" , "op" : "heartbeat" } `, `{"op":"heartbeat","rid":1,"id":"..","epoch":1,"seq":1}`,
	`{"op":"heartbeat","rid":0,"id":"a","epoch":1,"seq":1}`, `{"op":"heartbeat","rid":"1","id":"a","epoch":1,"seq":1}`, `{"op":"heartbeats","rid":1,"beats":[[1,2]]}`,
	`{"op":"heartbeat","rid":1,"id":"\u0061","epoch":1,"seq":1}`, `{"op":"heartbeat","rid":1,"id":"a","id":"a","epoch":1,"seq":1}`, `{"op":"heartbeat","rid":1,"id":"a","ns":"","epoch":1,"seq":1}`,
	`{"id" "epoch":5,"seq":1,"op":"heartbeat","rid":1,"id":"x"}`, `{"op" "rid":7,"op":"heartbeat","id":"x","epoch":5,"seq":1}`,
	`{"op":"heartbeat","rid":1,"id":"a","epoch":1,"seq":1,"background": true}`, `{"op":"heartbeat","background":false,"rid":1,"id":"a","epoch":1,"seq":1}`, `{"background":tr`,
	`{"op":"register","rid":1,"id":"a"}`, `{"op":"send","rid":1.5,"to":"a","body":[1,{"x":null}]}`, `{"op":"watch","rid":"w","tag":"v2"}`, `{"op":"unwatch","rid":-1,"watch":"w"}`,
	`{"op":"ack","rid":1,"id":"a","up_to":1}`, `{"op":"leave","rid":1,"id":"a","epoch":1}`, `{"rid":1,"rid":2}`, `[]`, ``, "\xa2\x62op\x65watch\x63rid\x01",
}

// TestFrameScannerKnowsTheUsual makes sure that the hot path takes what clients
// send.
func TestFrameScannerKnowsTheUsual(t *testing.T) {
	check := func(i int, text []byte, f params.BeatFrame, ok bool) {
		if !ok || f.RID == 0 || f.ID == "" || f.Beat.Epoch == 0 || f.Beat.Seq != 1 || (i == 1) != (f.Beat.RTT == 1.5) || (i == 1) != (f.NS == "n") {
			t.Errorf("%q: %+v %v", text, f, ok)
		}
	}
	for i, packed := range framesInCBOR(t)[:3] {
		f, ok := params.ScanBeatFrame([]byte(frameSeeds[i]))
		check(i, []byte(frameSeeds[i]), f, ok)
		f, ok = params.ScanBeatFrameCBOR(packed)
		check(i, packed, f, ok)
	}
}

// FuzzBeatFrame: what the scanners accept the general decoder accepts alike.
func FuzzBeatFrame(f *testing.F) {
	for _, seed := range frameSeeds {
		f.Add([]byte(seed))
	}
	for _, seed := range framesInCBOR(f) {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		for _, format := range []*frameFormat{jsonFrames, cborFrames} {
			if scanned, ok := format.scanHeartbeat(payload); ok {
				checkScannedFrame(t, format, payload, scanned)
			}
		}
	})
}

// framesInCBOR are the seeds that are JSON.
func framesInCBOR(t testing.TB) (frames [][]byte) {
	t.Helper()
	for _, seed := range frameSeeds {
		if v, err := codec.DecodeDeep([]byte(seed), codec.JSON); err == nil {
			frames = append(frames, codec.AppendCBOR(nil, v))
		}
	}
	return frames
}

func checkScannedFrame(t *testing.T, format *frameFormat, payload []byte, scanned params.BeatFrame) {
	t.Helper()
	v, err := codec.DecodeDeep(payload, format.media)
	if err != nil {
		t.Fatalf("%q: scanned %+v, decoded: %v", payload, scanned, err)
	}
	f := params.MembersOf(v)
	r, _ := takeRID(f, "rid")
	op, _ := f.TakeKind("op", codec.Text)
	general := params.BeatFrame{RID: r.n, NS: f.NamespaceOr(""), ID: f.LeaseID("id"), Beat: f.FrameBeat()}
	if err := f.Done(); err != nil || op.Text != wire.OpHeartbeat || general != scanned || r != (rid{kind: codec.Number, n: r.n}) {
		t.Fatalf("%q: scanned %+v, decoded %+v, %v", payload, scanned, general, err)
	}
}

// FuzzFrames: whatever comes in a frame is answered exactly once, in a frame of
// the same format, and gives back the room that it took.
func FuzzFrames(f *testing.F) {
	for _, seed := range frameSeeds {
		f.Add([]byte(seed))
	}
	s := newHollow(f)
	f.Fuzz(func(t *testing.T, payload []byte) {
		for _, format := range []*frameFormat{jsonFrames, cborFrames} {
			c := newSession(s, format)
			_ = c.handleFrame(int(format.opcode), payload)
			c.workers.Wait()
			w := &writer{session: c}
			w.runTasks()
			out, _ := w.takePending()
			if out.count != 1 || out.weight != c.usedWeight || out.frames[0] != frameFinal|format.opcode {
				t.Fatalf("%q: %d answers of weight %d, %d is in use: %q", payload, out.count, out.weight, c.usedWeight, out.frames)
			}
			answer := out.frames[2:]
			if out.frames[1] == 126 {
				answer = out.frames[4:]
			}
			if v, err := codec.DecodeDeep(answer, format.media); err != nil || v.Kind != codec.Object {
				t.Fatalf("%q is answered %q: %v", payload, answer, err)
			}
			c.releaseAll()
		}
	})
}

// TestRIDs: a rid comes back as it was.
func TestRIDs(t *testing.T) {
	for _, text := range []string{`0`, `17`, `9007199254740991`, `18446744073709551615`, `18446744073709551616`, `-1`, `1.50`, `1e3`, `""`, `"a\"\u0001é"`} {
		v, err := codec.DecodeJSON([]byte(text), 1)
		if err != nil {
			t.Fatal(err)
		}
		r, ok := ridFromValue(v)
		if got := string(r.appendJSON(nil)); !ok || got != text {
			t.Errorf("%s came back as %s, %v", text, got, ok)
		}
		if back, err := codec.DecodeCBOR(r.appendCBOR(nil), codec.MaxDepth); err != nil || back.Kind != v.Kind {
			t.Errorf("%s in CBOR: %+v, %v", text, back, err)
		}
	}
}

// TestCalls holds the rids in use against a map, few and many.
func TestCalls(t *testing.T) {
	var cs calls
	tokens := map[uint64]uint64{} // by rid
	watches := map[uint64]bool{}
	random := uint64(time.Now().UnixNano())
	t.Logf("seed %d", random)
	for step := range 20_000 {
		random = random*6364136223846793005 + 1442695040888963407
		n := random >> 40 % uint64(20+step%3*20)
		r := rid{kind: codec.Number, n: n}
		token, busy := tokens[n]
		switch {
		case busy && random>>33%4 == 0:
			cs.finish(token, true)
			watches[n] = true
			delete(tokens, n)
		case busy:
			if q := cs.finish(token, false); q.rid != r {
				t.Fatalf("step %d: token %d is of %+v", step, token, q)
			}
			delete(tokens, n)
		case watches[n] && random>>33%2 == 0:
			cs.releaseRID(r)
			delete(watches, n)
		default:
			token, ok := cs.add(call{rid: r, op: "x"})
			if ok == watches[n] {
				t.Fatalf("step %d: began %v under a rid in use %v", step, ok, watches[n])
			}
			if ok {
				tokens[n] = token
			}
		}
	}
	if len(cs.slots)-len(cs.free) != len(tokens) || len(cs.watches) != len(watches) {
		t.Fatalf("%d are left of %d", len(cs.slots)-len(cs.free), len(tokens))
	}
}

// The last byte of these payloads is 10, which is a newline only in JSON.
func TestPushedCBORKeepsItsLastByte(t *testing.T) {
	w := newMemorySession(t, cborFrames).writer
	bookmark := wire.Bookmark{StalenessMS: new(uint64(10))}
	pushed, _ := w.appendPushedFrame(nil, bookmark)
	for _, frame := range [][]byte{pushed, w.appendEvent(nil, rid{}, bookmark)} {
		if _, err := codec.DecodeCBOR(frame[2:], codec.MaxDepth); err != nil {
			t.Errorf("%x: %v", frame, err)
		}
	}
}

func TestFramingAnEventAllocatesNothing(t *testing.T) {
	for _, format := range []*frameFormat{jsonFrames, cborFrames} {
		dst, body := make([]byte, 0, 1024), make([]byte, 600)
		if n := testing.AllocsPerRun(10, func() { format.appendEvent(dst, rid{kind: codec.Number, n: 7}, body) }); n > 0 {
			t.Errorf("%v allocations for opcode %d", n, format.opcode)
		}
	}
}
