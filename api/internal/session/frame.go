package session

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"strconv"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
)

// The opcodes of WebSocket frames (RFC 6455, section 5.2).
const (
	frameText   = 1
	frameBinary = 2
	frameClose  = 8
	framePing   = 9
	framePong   = 10

	frameFinal = 0x80
)

// appendFrame appends a whole unmasked frame, as a server sends it. Sessions do not
// write with the WebSocket library, so that all pending frames can go out in one write.
func appendFrame(dst []byte, opcode byte, payload []byte) []byte {
	return append(appendFrameHead(dst, opcode, len(payload)), payload...)
}

// appendFrameHead appends the head of a frame whose payload has n bytes.
func appendFrameHead(dst []byte, opcode byte, n int) []byte {
	dst = append(dst, frameFinal|opcode)
	switch {
	case n < 126:
		dst = append(dst, byte(n))
	case n <= math.MaxUint16:
		dst = binary.BigEndian.AppendUint16(append(dst, 126), uint16(n))
	default:
		dst = binary.BigEndian.AppendUint64(append(dst, 127), uint64(n))
	}
	return dst
}

// framePayload returns the payload of a frame from appendFrame.
func framePayload(frame []byte) []byte {
	switch frame[1] {
	case 126:
		return frame[2+2:]
	case 127:
		return frame[2+8:]
	}
	return frame[2:]
}

// frameFormat is an encoding of frames: JSON in text frames, or CBOR in binary frames.
type frameFormat struct {
	opcode byte
	media  codec.Media
	// scanHeartbeat decodes a heartbeat in its usual form; any other frame returns false
	// and is decoded in full.
	scanHeartbeat func(payload []byte) (params.BeatFrame, bool)
	// find returns a member of a frame that cannot be decoded but is well-formed.
	find   func(payload []byte, member string) (v codec.Value, wellFormed bool)
	encode func(any) ([]byte, error)
	// appendAnswer appends the payload of an answer.
	appendAnswer func(dst []byte, op string, r rid, body []byte) ([]byte, error)
	// appendEvent appends the whole frame of an event.
	appendEvent func(dst []byte, r rid, body []byte) []byte
}

var (
	jsonFrames = &frameFormat{frameText, codec.JSON, params.ScanBeatFrame, codec.FindJSON, encodeJSON, appendJSONAnswer, appendJSONEvent}
	cborFrames = &frameFormat{frameBinary, codec.CBOR, params.ScanBeatFrameCBOR, codec.FindCBOR, codec.EncodeCBOR, appendCBORAnswer, appendCBOREvent}
)

// encodeJSON is codec.EncodeJSONValue, without reflection for the most frequent responses.
func encodeJSON(body any) ([]byte, error) {
	const usualSize = 256
	switch body := body.(type) {
	case wire.Sent:
		return bytes.TrimSpace(render.AppendSent(make([]byte, 0, usualSize), &body)), nil
	case wire.Grant:
		return bytes.TrimSpace(render.AppendGrant(make([]byte, 0, usualSize), &body)), nil
	}
	return codec.EncodeJSONValue(body)
}

// errNoObject is returned if an answer is not an object, so that op and rid cannot be
// added to it. The error leaves the answer out, which may be large.
var errNoObject = errors.New("the response is not an object")

// appendJSONAnswer appends an object with op, rid and the members of body, which must
// be an object.
func appendJSONAnswer(dst []byte, op string, r rid, body []byte) ([]byte, error) {
	dst = append(append(append(dst, `{"op":"`...), op...), `","rid":`...)
	dst = r.appendJSON(dst)
	body = bytes.TrimSuffix(body, []byte("\n"))
	if len(body) < 2 || body[0] != '{' {
		return nil, errNoObject
	}
	if len(body) > 2 {
		dst = append(dst, ',')
	}
	return append(dst, body[1:]...), nil
}

// appendCBORAnswer is appendJSONAnswer in CBOR.
func appendCBORAnswer(dst []byte, op string, r rid, body []byte) ([]byte, error) {
	n, members, ok := cborMembers(body)
	if !ok {
		return nil, errNoObject
	}
	dst = codec.AppendCBORHead(dst, codec.CBORMap, n+2)
	dst = codec.AppendCBORText(codec.AppendCBORText(dst, "op"), op)
	dst = r.appendCBOR(codec.AppendCBORText(dst, "rid"))
	return append(dst, members...), nil
}

// cborMembers returns the number of members of a map with fewer than 256, and their
// encoding.
func cborMembers(body []byte) (n uint64, members []byte, ok bool) {
	switch {
	case len(body) > 0 && body[0]>>5 == codec.CBORMap>>5 && body[0]&31 < 24:
		return uint64(body[0] & 31), body[1:], true
	case len(body) > 1 && body[0] == codec.CBORMap|24:
		return uint64(body[1]), body[2:], true
	}
	return 0, nil, false
}

// appendJSONEvent appends the frame of an event of a watch; body is the encoded event.
func appendJSONEvent(dst []byte, r rid, body []byte) []byte {
	var memory [64]byte
	start := append(r.appendJSON(append(memory[:0], `{"op":"event","rid":`...)), `,"event":`...)
	dst = appendFrameHead(dst, frameText, len(start)+len(body)+1)
	return append(append(append(dst, start...), body...), '}')
}

// appendCBOREvent is appendJSONEvent in CBOR.
func appendCBOREvent(dst []byte, r rid, body []byte) []byte {
	var memory [64]byte
	start := codec.AppendCBORHead(memory[:0], codec.CBORMap, 3)
	start = codec.AppendCBORText(codec.AppendCBORText(start, "op"), wire.OpEvent)
	start = codec.AppendCBORText(r.appendCBOR(codec.AppendCBORText(start, "rid")), "event")
	return append(append(appendFrameHead(dst, frameBinary, len(start)+len(body)), start...), body...)
}

// closePayload returns the payload of a close frame, which is empty for code 0.
func closePayload(code int, text string) []byte {
	if code == 0 {
		return nil
	}
	return append(binary.BigEndian.AppendUint16(nil, uint16(code)), text...)
}

// emptyAnswer is the body of an answer that has no members beside op and rid.
type emptyAnswer struct{}

// watchOpened is the body of the answer to a watch request.
type watchOpened struct {
	Revision uint64 `json:"revision"` // of the snapshot, or the revision after which events begin
}

// rid is the request id that a client chose: a number or a string. An integer is kept
// in n, any other number in text, as the client wrote it.
type rid struct {
	kind codec.Kind // codec.Null if the frame has none
	n    uint64
	text string
}

// maxRIDDigits is the maximum length of a rid that is a number but not an integer.
const maxRIDDigits = 32

// ridFromValue returns a decoded value as a rid, or false if it cannot be one.
func ridFromValue(v codec.Value) (rid, bool) {
	switch v.Kind {
	case codec.Number:
		if n, ok := v.Integer(); ok {
			return rid{kind: codec.Number, n: n}, true
		}
		_, err := strconv.ParseFloat(v.Text, 64) // fails unless the number is finite
		return rid{kind: codec.Number, text: v.Text}, len(v.Text) <= maxRIDDigits && err == nil
	case codec.Text:
		return rid{kind: codec.Text, text: v.Text}, len(v.Text) <= wire.MaxRID
	}
	return rid{}, false
}

func (r rid) appendJSON(dst []byte) []byte {
	switch {
	case r.kind == codec.Text:
		return codec.AppendJSONText(dst, r.text)
	case r.kind != codec.Number:
		return append(dst, "null"...)
	case r.text != "":
		return append(dst, r.text...)
	}
	return strconv.AppendUint(dst, r.n, 10)
}

func (r rid) appendCBOR(dst []byte) []byte {
	if r.kind == codec.Number && r.text == "" {
		return codec.AppendCBORHead(dst, codec.CBORUint, r.n)
	}
	return codec.AppendCBOR(dst, codec.Value{Kind: r.kind, Text: r.text})
}

// takeRID takes a member that must be a rid.
func takeRID(f *params.Members, name string) (rid, bool) {
	v, found := f.Take(name)
	if !found {
		f.Require(name, false)
		return rid{}, false
	}
	r, ok := ridFromValue(v)
	if !ok {
		f.Fail(name, "want an integer, another number of at most %d characters, or a string of at most %d bytes", maxRIDDigits, wire.MaxRID)
		return rid{}, false
	}
	return r, true
}
