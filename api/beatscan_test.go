package api

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/watch"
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
		if !ok || b.epoch != h.Epoch || b.seq != h.Seq || (h.RTTMS != nil) != (b.rtt >= 0) {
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
		if general, err := decodeAnyBeat(body, mediaJSON); err != nil || general != scanned {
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
			if general, err := decodeAnyBeats(body, mediaJSON); err != nil || !bytes.Equal(general, scanned) {
				t.Fatalf("%q: scanned %v, decoded %v, %v", body, scanned, general, err)
			}
		}
		if packed, err := decodeBeats(body, mediaBeats); err == nil && !bytes.Equal(packed, body) {
			t.Fatalf("%x unpacked to %x", body, packed)
		}
	})
}

// FuzzRegistration: the JSON decoder accepts only what encoding/json accepts
// and means the same by it, and CBOR of it is the same registration.
func FuzzRegistration(f *testing.F) {
	for _, seed := range []string{
		`{"service":"web","address":"10.0.0.5","port":8080,"tags":["v2","v2"],"meta":{"zone":"a","b":"\u00e9\ud83d\ude00"},"ttl_ms":10000}`,
		`{}`, `{"ttl_ms":500}`, `{"meta":{"a":"1","a":"2"}}`, `{"tags":["\ud800"]}`, "{\"tags\":[\"\xff\"]}", `{"port":1e3}`, `{"Port":1}`,
		`{"service":"\"\\\/\b\f\n\r\t"}`, `[[[[[[[[[[[[[[[[[[[[]]]]]]]]]]]]]]]]]]]]`, "\xa1\x64port\x18\x50", "\xa1\x61\xff\x01", "\xbf\xff",
	} {
		f.Add([]byte(seed))
	}
	limits := Limits{}
	limits.withDefaults()
	f.Fuzz(func(t *testing.T, body []byte) {
		_, _ = decodeGrant(body, mediaCBOR, limits) // must not panic
		if _, err := codec.DecodeJSON(body, codec.MaxDepth); err == nil && !json.Valid(bytes.TrimPrefix(body, []byte("\ufeff"))) {
			t.Fatalf("%q is not JSON", body)
		}
		reg, err := decodeGrant(body, mediaJSON, limits)
		if err != nil || len(body) == 0 {
			return
		}
		var plain wire.Registration
		dec := json.NewDecoder(bytes.NewReader(bytes.TrimPrefix(body, []byte("\ufeff"))))
		dec.DisallowUnknownFields()
		if err := dec.Decode(&plain); err != nil {
			t.Fatalf("%q is accepted, but: %v", body, err)
		}
		if plain.Service != reg.Spec.Service || plain.Address != reg.Spec.Address || plain.Port != int(reg.Spec.Port) || len(plain.Meta) != len(reg.Spec.Meta) {
			t.Fatalf("%q: %+v, encoding/json says %+v", body, reg, plain)
		}
		same, err := decodeGrant(asCBOR(t, body), mediaCBOR, limits)
		if err != nil || !reflect.DeepEqual(same, reg) {
			t.Fatalf("%q: %+v, as CBOR %+v, %v", body, reg, same, err)
		}
	})
}

func decodeGrant(body []byte, m media, limits Limits) (*registry.Grant, error) {
	f, err := optionalFields(body, m)
	if err != nil {
		return nil, err
	}
	grant := f.grant(limits)
	return grant, f.done()
}

// asCBOR translates JSON whose numbers are integers.
func asCBOR(t *testing.T, body []byte) []byte {
	t.Helper()
	dec := json.NewDecoder(bytes.NewReader(bytes.TrimPrefix(body, []byte("\ufeff"))))
	dec.UseNumber()
	var v map[string]any
	if err := dec.Decode(&v); err != nil {
		t.Fatal(err)
	}
	for name, item := range v {
		if n, ok := item.(json.Number); ok {
			i, err := n.Int64()
			if err != nil {
				t.Fatal(err)
			}
			v[name] = i
		}
	}
	data, err := cbor.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// FuzzCursor: a cursor is read back as it was written, by its own question
// only, and nothing else is a cursor.
func FuzzCursor(f *testing.F) {
	asked := question("alive").with("default", "web")
	f.Add(cursor{after: "web-1", revision: 7}.encode(asked), "web-1", uint64(7))
	f.Add("", "", uint64(0))
	f.Add("AAAA", "a", uint64(1))
	f.Add(cursor{after: "web-1", revision: 7}.encode(asked)+"\r\n", "", uint64(0))
	f.Fuzz(func(t *testing.T, text, after string, revision uint64) {
		if c, err := decodeCursor(text, asked); err == nil && c.encode(asked) != text {
			t.Fatalf("%q is read as %+v, whose text is %q", text, c, c.encode(asked))
		}
		c := cursor{after: after, revision: revision}
		written := c.encode(asked)
		read, err := decodeCursor(written, asked)
		if fits := isPrefix(after) == "" && revision <= wire.Unknown; fits != (err == nil) || fits && read != c {
			t.Fatalf("%+v is read back as %+v, %v", c, read, err)
		}
		if _, err := decodeCursor(written, asked.with("more")); err == nil {
			t.Fatalf("%+v continues another question", c)
		}
	})
}

func TestAppendedAnswersAreJSON(t *testing.T) {
	renewed := wire.Renewed{ID: "a:b~1", Epoch: wire.Unknown, Seq: 2, TTLMS: 3, ExpiresInMS: 4, HeartbeatEveryMS: 5, Pending: 6, Duplicate: true, Revision: 7}
	batch := wire.HeartbeatsResult{
		Accepted: 1, Duplicates: 2, Revision: 3, Pending: [][2]uint64{{4, 5}, {6, 7}},
		Rejected: []wire.RejectedBeat{{Epoch: 8, Seq: 9, Code: wire.CodeLeaseEnded}, {Epoch: 10, Seq: 11, Code: wire.CodeStaleSequence, CurrentSeq: 12}},
	}
	empty := wire.HeartbeatsResult{Pending: [][2]uint64{}, Rejected: []wire.RejectedBeat{}}
	for _, test := range []struct {
		got  []byte
		want any
	}{{appendRenewed(nil, &renewed), renewed}, {appendBatch(nil, &batch), batch}, {appendBatch(nil, &empty), empty}} {
		want, err := encodeJSON(test.want)
		if err != nil || !bytes.Equal(test.got, want) {
			t.Errorf("got %s want %s %v", test.got, want, err)
		}
	}
}

// TestAppendedAnswersAreCBOR: what is appended by hand is what the library says.
func TestAppendedAnswersAreCBOR(t *testing.T) {
	for _, duplicate := range []bool{false, true} {
		a := wire.Renewed{ID: "a:b~1", Epoch: wire.Unknown, Seq: 24, TTLMS: 300, ExpiresInMS: 70_000, HeartbeatEveryMS: 5, Duplicate: duplicate, Revision: 7}
		want, err := encodeCBOR(a)
		if got := appendRenewedCBOR(nil, &a); err != nil || !bytes.Equal(got, want) {
			t.Errorf("got %x want %x %v", got, want, err)
		}
	}
}

func TestRTTHintsAreBounded(t *testing.T) {
	h := newRTTHints(10)
	for epoch := range uint64(100) {
		for range rttSamples + 3 {
			h.add("ns", epoch, float64(epoch))
		}
		if rtt := h.of(epoch); *rtt != (wire.RTT{Mean: float64(epoch), P95: float64(epoch)}) {
			t.Fatalf("epoch %d: %+v", epoch, rtt)
		}
	}
	if len(h.rings) != 10 {
		t.Errorf("%d hints are kept", len(h.rings))
	}
	h.forget(99)
	if h.of(99) != nil {
		t.Error("a forgotten hint")
	}
}

func TestWantsCBOR(t *testing.T) {
	for accept, want := range map[string]bool{
		"": false, "*/*": false, "application/json": false, "text/html": false, "application/*": false,
		"application/cbor": true, "APPLICATION/CBOR": true, "application/cbor;q=0.5, application/json;q=0.1": true,
		"application/cbor;q=0.5, application/json": false, "application/json, application/cbor": false, "application/cbor, application/json": true,
		"application/cbor;q=0": false, "text/html, application/cbor": true, "application/cbor;q=x": false, ";;,application/cbor": true,
	} {
		if got := wantsCBOR([]string{accept}); got != want {
			t.Errorf("Accept %q: %v", accept, got)
		}
	}
	if wantsCBOR(nil) || !wantsCBOR([]string{"text/html", "application/cbor"}) {
		t.Error("absent or repeated Accept")
	}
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
		if general, err := decodeAnyBeats(body, mediaCBOR); err != nil || !bytes.Equal(general, scanned) {
			t.Fatalf("%x: scanned %x, decoded %x, %v", body, scanned, general, err)
		}
	})
}

var frameSeeds = []string{
	`{"op":"heartbeat","rid":1,"id":"a","epoch":4711,"seq":1}`, `{"op":"heartbeat","rid":9007199254740991,"ns":"n","id":"a.b~c:d@e-f","epoch":4711,"seq":1,"rtt_ms":1.5}`,
	` { "seq" : 1 , "rid" : 7 , "epoch" : 2 , "id" : "x" , "op" : "heartbeat" } `, `{"op":"heartbeat","rid":1,"id":"..","epoch":1,"seq":1}`,
	`{"op":"heartbeat","rid":0,"id":"a","epoch":1,"seq":1}`, `{"op":"heartbeat","rid":"1","id":"a","epoch":1,"seq":1}`, `{"op":"heartbeats","rid":1,"beats":[[1,2]]}`,
	`{"op":"heartbeat","rid":1,"id":"\u0061","epoch":1,"seq":1}`, `{"op":"heartbeat","rid":1,"id":"a","id":"a","epoch":1,"seq":1}`, `{"op":"heartbeat","rid":1,"id":"a","ns":"","epoch":1,"seq":1}`,
	`{"id" "epoch":5,"seq":1,"op":"heartbeat","rid":1,"id":"x"}`, `{"op" "rid":7,"op":"heartbeat","id":"x","epoch":5,"seq":1}`,
	`{"op":"register","rid":1,"id":"a"}`, `{"op":"send","rid":1.5,"to":"a","body":[1,{"x":null}]}`, `{"op":"watch","rid":"w","tag":"v2"}`, `{"op":"unwatch","rid":-1,"watch":"w"}`,
	`{"op":"ack","rid":1,"id":"a","up_to":1}`, `{"op":"leave","rid":1,"id":"a","epoch":1}`, `{"rid":1,"rid":2}`, `[]`, ``, "\xa2\x62op\x65watch\x63rid\x01",
}

// TestFrameScannerKnowsTheUsual makes sure that the hot path takes what clients
// send.
func TestFrameScannerKnowsTheUsual(t *testing.T) {
	check := func(i int, text []byte, f beatFrame, ok bool) {
		if !ok || f.rid.n == 0 || f.id == "" || f.beat.epoch == 0 || f.beat.seq != 1 || (i == 1) != (f.beat.rtt == 1.5) || (i == 1) != (f.ns == "n") {
			t.Errorf("%q: %+v %v", text, f, ok)
		}
	}
	for i, packed := range framesInCBOR(t)[:3] {
		f, ok := scanBeatFrame([]byte(frameSeeds[i]))
		check(i, []byte(frameSeeds[i]), f, ok)
		f, ok = scanBeatFrameCBOR(packed)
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
		if v, err := decodeDeep([]byte(seed), mediaJSON); err == nil {
			frames = append(frames, codec.AppendCBOR(nil, v))
		}
	}
	return frames
}

func checkScannedFrame(t *testing.T, format *frameFormat, payload []byte, scanned beatFrame) {
	t.Helper()
	v, err := decodeDeep(payload, format.media)
	if err != nil {
		t.Fatalf("%q: scanned %+v, decoded: %v", payload, scanned, err)
	}
	fields := fieldsOf(v)
	var general beatFrame
	general.rid, _ = fields.rid("rid")
	op, _ := fields.takeKind("op", codec.Text)
	general.ns = fields.namespace()
	general.id = fields.leaseID("id")
	general.beat = fields.beat()
	if err := fields.done(); err != nil || op.Text != wire.OpHeartbeat || general != scanned {
		t.Fatalf("%q: scanned %+v, decoded %+v, %v", payload, scanned, general, err)
	}
}

// hollow is a node that commits nothing.
type hollow struct {
	instant
	hub *watch.Hub
}

func (h hollow) Hub() *watch.Hub                           { return h.hub }
func (hollow) Crowded() bool                               { return false }
func (hollow) AwaitRevision(context.Context, uint64) error { return nil }
func (hollow) Await(context.Context, Consistency) error    { return nil }
func (hollow) Do(context.Context, registry.Command, func()) (registry.Result, error) {
	return registry.Result{}, fmt.Errorf("%w: hollow", ErrNoLeader)
}

func newHollow(t testing.TB) *Server {
	t.Helper()
	hub, err := watch.New(watch.Config{
		Encode: EncodeEvent, Revision: func() uint64 { return 0 },
		Log: func(uint64, int) ([]registry.Event, uint64, bool) { return nil, 1, true },
	})
	if err != nil {
		t.Fatal(err)
	}
	s, err := New(Config{Node: hollow{hub: hub}})
	if err != nil {
		t.Fatal(err)
	}
	return s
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
			c := &session{server: s, format: format, wake: make(chan struct{}, 1)}
			c.weightFreed.L = &c.mu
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
			if v, err := decodeDeep(answer, format.media); err != nil || v.Kind != codec.Object {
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
