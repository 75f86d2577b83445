package loadgen

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/fxamacker/cbor/v2"

	"github.com/rollcall/rollcall/api/wire"
)

// codec encodes batches and the frames of a session. Heartbeats and their acknowledgements
// are coded by hand: with reflection they would cost the driver about as much CPU time as
// they cost the nodes. So is the epoch of a JSON grant, where encoding/json would take a
// fifth of the driver's time. Everything else goes through marshal and unmarshal.
type codec struct {
	mediaType   string
	appendBatch func(b []byte, leases []lease) []byte // with the next seq of each lease

	// The other fields are for sessions.
	protocol   string
	opcode     byte
	marshal    func(any) ([]byte, error)
	unmarshal  func([]byte, any) error
	appendBeat func(b []byte, rid uint64, ns string, l *lease) []byte
	okRID      func(frame []byte) (rid uint64, ok bool) // reads a frame that starts with op "ok" and a rid, as those of nodes do
	duplicate  []byte                                   // the member "duplicate" with the value true; no id can contain these bytes
}

var (
	jsonCodec = &codec{
		mediaType: wire.TypeJSON, appendBatch: appendBatchJSON, protocol: wire.SessionJSON, opcode: frameText,
		marshal: json.Marshal, unmarshal: json.Unmarshal, appendBeat: appendBeatJSON, okRID: okRIDJSON, duplicate: []byte(`"duplicate":true`),
	}
	cborCodec = &codec{
		mediaType: wire.TypeCBOR, appendBatch: appendBatchCBOR, protocol: wire.SessionCBOR, opcode: frameBinary,
		marshal: cbor.Marshal, unmarshal: cbor.Unmarshal, appendBeat: appendBeatCBOR, okRID: okRIDCBOR, duplicate: []byte("\x69duplicate\xf5"),
	}
	binaryCodec = &codec{mediaType: wire.TypeBeats, appendBatch: appendBatchBinary}

	codecs = map[string]*codec{CodecJSON: jsonCodec, CodecCBOR: cborCodec, CodecBinary: binaryCodec}
)

// frameHead holds what the driver needs of every frame. Without a rid the frame is no
// response: the node pushed it, or complains about a frame that it could not read.
type frameHead struct {
	Op        string `json:"op"`
	RID       uint64 `json:"rid"`
	Duplicate bool   `json:"duplicate"`
}

func (c *codec) decodeHead(frame []byte) (frameHead, error) {
	if rid, ok := c.okRID(frame); ok {
		return frameHead{wire.OpOK, rid, bytes.Contains(frame, c.duplicate)}, nil
	}
	var h frameHead
	if err := c.unmarshal(frame, &h); err != nil {
		return h, fmt.Errorf("read frame: %w", err)
	}
	return h, nil
}

// decodeProblem decodes a frame with op "error".
func (c *codec) decodeProblem(frame []byte) *wire.Problem {
	p := new(wire.Problem)
	_ = c.unmarshal(frame, p) // if the frame is no problem, the code stays empty
	p.Code = cmp.Or(p.Code, codeMalformed)
	return p
}

// decodeEpoch decodes at least the epoch of a frame that grants a lease.
func (c *codec) decodeEpoch(frame []byte) (wire.Grant, error) {
	if epoch, ok := numberAfter(frame, []byte(`"epoch":`)); ok && c.opcode == frameText {
		return wire.Grant{Epoch: epoch}, nil
	}
	return c.decodeGrant(frame)
}

func (c *codec) decodeGrant(response []byte) (g wire.Grant, err error) {
	err = c.unmarshal(response, &g)
	return g, err
}

// registerFrame is the frame that registers a lease.
type registerFrame struct {
	Op  string `json:"op"`
	RID uint64 `json:"rid"`
	NS  string `json:"ns,omitempty"`
	ID  string `json:"id"`
	wire.Registration
}

func appendBatchBinary(b []byte, leases []lease) []byte {
	for i := range leases {
		b = binary.BigEndian.AppendUint64(b, leases[i].epoch)
		b = binary.BigEndian.AppendUint64(b, leases[i].seq+1)
	}
	return b
}

func appendBatchJSON(b []byte, leases []lease) []byte {
	b = append(b, `{"beats":[`...)
	for i := range leases {
		if i > 0 {
			b = append(b, ',')
		}
		b = strconv.AppendUint(append(b, '['), leases[i].epoch, 10)
		b = strconv.AppendUint(append(b, ','), leases[i].seq+1, 10)
		b = append(b, ']')
	}
	return append(b, "]}"...)
}

// appendBeatMembers appends the JSON members of a lease's next heartbeat.
func appendBeatMembers(b []byte, l *lease) []byte {
	b = strconv.AppendUint(append(b, `"epoch":`...), l.epoch, 10)
	return strconv.AppendUint(append(b, `,"seq":`...), l.seq+1, 10)
}

// appendBeatJSON appends a heartbeat frame. An empty ns is left out.
func appendBeatJSON(b []byte, rid uint64, ns string, l *lease) []byte {
	b = strconv.AppendUint(append(b, `{"op":"heartbeat","rid":`...), rid, 10)
	if ns != "" {
		b = append(append(append(b, `,"ns":"`...), ns...), '"')
	}
	b = append(append(append(b, `,"id":"`...), l.id...), `",`...)
	return append(appendBeatMembers(b, l), '}')
}

func okRIDJSON(frame []byte) (rid uint64, ok bool) {
	rest, ok := bytes.CutPrefix(frame, []byte(`{"op":"ok","rid":`))
	if !ok {
		return 0, false
	}
	return leadingNumber(rest)
}

// leadingNumber parses the decimal digits at the start of b.
func leadingNumber(b []byte) (n uint64, ok bool) {
	end := 0
	for end < len(b) && b[end] >= '0' && b[end] <= '9' {
		end++
	}
	n, err := strconv.ParseUint(string(b[:end]), 10, 63)
	return n, err == nil
}

// Major types of CBOR (RFC 8949, section 3.1), shifted to their place in the first
// byte.
const (
	cborUint  = 0 << 5
	cborText  = 3 << 5
	cborArray = 4 << 5
	cborMap   = 5 << 5
)

func appendBatchCBOR(b []byte, leases []lease) []byte {
	b = appendCBORText(appendCBORHead(b, cborMap, 1), "beats")
	b = appendCBORHead(b, cborArray, uint64(len(leases)))
	for i := range leases {
		b = appendCBORHead(b, cborArray, 2)
		b = appendCBORHead(b, cborUint, leases[i].epoch)
		b = appendCBORHead(b, cborUint, leases[i].seq+1)
	}
	return b
}

func appendBeatCBOR(b []byte, rid uint64, ns string, l *lease) []byte {
	members := uint64(5)
	if ns != "" {
		members++
	}
	b = appendCBORHead(b, cborMap, members)
	b = appendCBORText(appendCBORText(b, "op"), "heartbeat")
	b = appendCBORHead(appendCBORText(b, "rid"), cborUint, rid)
	if ns != "" {
		b = appendCBORText(appendCBORText(b, "ns"), ns)
	}
	b = appendCBORText(appendCBORText(b, "id"), l.id)
	b = appendCBORHead(appendCBORText(b, "epoch"), cborUint, l.epoch)
	return appendCBORHead(appendCBORText(b, "seq"), cborUint, l.seq+1)
}

func appendCBORText(b []byte, text string) []byte {
	return append(appendCBORHead(b, cborText, uint64(len(text))), text...)
}

// appendCBORHead writes a major type with its argument in the shortest form.
func appendCBORHead(b []byte, major byte, n uint64) []byte {
	switch {
	case n < 24:
		return append(b, major|byte(n))
	case n < 1<<8:
		return append(b, major|24, byte(n))
	case n < 1<<16:
		return binary.BigEndian.AppendUint16(append(b, major|25), uint16(n))
	case n < 1<<32:
		return binary.BigEndian.AppendUint32(append(b, major|26), uint32(n))
	default:
		return binary.BigEndian.AppendUint64(append(b, major|27), n)
	}
}

func okRIDCBOR(frame []byte) (rid uint64, ok bool) {
	if len(frame) == 0 || frame[0]&0xe0 != cborMap {
		return 0, false
	}
	rest, ok := bytes.CutPrefix(frame[1:], []byte("\x62op\x62ok\x63rid"))
	switch {
	case !ok || len(rest) < 5: // the longest head below has five bytes
		return 0, false
	case rest[0] < 24:
		return uint64(rest[0]), true
	case rest[0] == 24:
		return uint64(rest[1]), true
	case rest[0] == 25:
		return uint64(binary.BigEndian.Uint16(rest[1:])), true
	}
	return uint64(binary.BigEndian.Uint32(rest[1:])), rest[0] == 26
}
