package params

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// scanner reads heartbeats in JSON without allocating. It knows only the form that clients
// usually send. The general decoder reads everything else, and it alone refuses a body. A
// body that the scanner accepts means the same to the general decoder, which a fuzz test
// checks.
type scanner struct {
	data []byte
	at   int
}

// scanBeat reads {"epoch":N,"seq":N} with or without "rtt_ms".
func scanBeat(body []byte) (Beat, bool) {
	s := scanner{data: body}
	b := Beat{RTT: -1}
	if !s.next('{') {
		return b, false
	}
	for s.beatMember(&b) {
		if !s.next(',') {
			return b, s.next('}') && s.end() && b.Epoch != 0 && b.Seq != 0
		}
	}
	return b, false
}

func (s *scanner) beatMember(b *Beat) (ok bool) {
	switch {
	case b.Epoch == 0 && s.name(`"epoch"`):
		b.Epoch, ok = s.count()
	case b.Seq == 0 && s.name(`"seq"`):
		b.Seq, ok = s.count()
	case b.RTT < 0 && s.name(`"rtt_ms"`):
		b.RTT, ok = s.decimal()
	}
	return ok
}

// scanBeats reads {"beats":[[N,N],…]}.
func scanBeats(body []byte) (registry.Beats, bool) {
	s := scanner{data: body}
	if !s.next('{') || !s.name(`"beats"`) || !s.next('[') {
		return nil, false
	}
	n := min(bytes.Count(body, []byte{']'}), wire.MaxBeats)
	beats := make(registry.Beats, 0, n*registry.BeatSize)
	for !s.next(']') {
		if len(beats) > 0 && !s.next(',') {
			return nil, false
		}
		epoch, seq, ok := s.pair()
		if !ok || beats.Len() == wire.MaxBeats {
			return nil, false
		}
		beats = beats.Append(epoch, seq)
	}
	return beats, s.next('}') && s.end()
}

func (s *scanner) pair() (epoch, seq uint64, ok bool) {
	if !s.next('[') {
		return 0, 0, false
	}
	if epoch, ok = s.count(); !ok || !s.next(',') {
		return 0, 0, false
	}
	seq, ok = s.count()
	return epoch, seq, ok && s.next(']')
}

func (s *scanner) space() {
	for s.at < len(s.data) {
		if b := s.data[s.at]; b != ' ' && b != '\n' && b != '\r' && b != '\t' {
			return
		}
		s.at++
	}
}

// next skips space and takes b if it is next.
func (s *scanner) next(b byte) bool {
	if s.at >= len(s.data) || s.data[s.at] != b {
		s.space()
		if s.at >= len(s.data) || s.data[s.at] != b {
			return false
		}
	}
	s.at++
	return true
}

// name takes a quoted name and its colon, or nothing.
func (s *scanner) name(quoted string) bool {
	s.space()
	from := s.at
	if rest := s.data[s.at:]; len(rest) < len(quoted) || string(rest[:len(quoted)]) != quoted {
		return false
	}
	if s.at += len(quoted); s.next(':') {
		return true
	}
	s.at = from
	return false
}

func (s *scanner) end() bool {
	s.space()
	return s.at == len(s.data)
}

// maxExact is how many digits always fit into 2^53-1.
const maxExact = 15

// digits reads the digits that follow, and returns how many there were.
func (s *scanner) digits(sum uint64) (_ uint64, n int) {
	from := s.at
	for s.at < len(s.data) && codec.IsDigit(s.data[s.at]) && s.at-from <= maxExact {
		sum = sum*10 + uint64(s.data[s.at]-'0')
		s.at++
	}
	return sum, s.at - from
}

// count reads an epoch or a seq: 1 to 2^53-1, no leading zero. (digits stops
// after 16 of them; a 17th stands where a comma or bracket should.)
func (s *scanner) count() (uint64, bool) {
	s.space()
	if s.at < len(s.data) && s.data[s.at] == '0' {
		return 0, false
	}
	sum, n := s.digits(0)
	return sum, n > 0 && isCount(sum)
}

// decimal reads a number such as 12.5 of so few digits that the quotient of
// two exact floats is the nearest float.
func (s *scanner) decimal() (float64, bool) {
	s.space()
	zero := s.at < len(s.data) && s.data[s.at] == '0'
	sum, whole := s.digits(0)
	if whole == 0 || zero && whole > 1 {
		return 0, false
	}
	fraction := 0
	if s.at < len(s.data) && s.data[s.at] == '.' {
		s.at++
		if sum, fraction = s.digits(sum); fraction == 0 {
			return 0, false
		}
	}
	if whole+fraction > maxExact {
		return 0, false
	}
	ms := float64(sum) / powersOfTen[fraction]
	return ms, ms <= maxRTT
}

var powersOfTen = [maxExact + 1]float64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15}

// cborKind are the bits of an item's first byte that say its major type.
const cborKind byte = 7 << 5

// cborPairMin is the size of the smallest beat. It bounds how many beats a list may
// announce.
const cborPairMin = 3

// cborScanner reads heartbeats in CBOR without allocating, as scanner does for JSON.
type cborScanner struct{ data []byte }

// scanBeatsCBOR reads {"beats":[[N,N],…]}, of stated lengths.
func scanBeatsCBOR(body []byte) (registry.Beats, bool) {
	s := cborScanner{body}
	if !s.expectHead(codec.CBORMap, 1) || !s.text("beats") {
		return nil, false
	}
	n, ok := s.head(codec.CBORList)
	if !ok || n > wire.MaxBeats || n > uint64(len(s.data)/cborPairMin) {
		return nil, false
	}
	beats := make(registry.Beats, 0, n*registry.BeatSize)
	for range n {
		var epoch, seq uint64
		if !s.expectHead(codec.CBORList, 2) || !s.count(&epoch) || !s.count(&seq) {
			return nil, false
		}
		beats = beats.Append(epoch, seq)
	}
	return beats, len(s.data) == 0
}

func (s *cborScanner) expectHead(kind byte, n uint64) bool {
	got, ok := s.head(kind)
	return ok && got == n
}

func (s *cborScanner) text(want string) bool {
	got, ok := s.bytes()
	return ok && string(got) == want
}

// head reads the head of an item of that kind: its number, or how much follows.
func (s *cborScanner) head(kind byte) (n uint64, ok bool) {
	if len(s.data) == 0 || s.data[0]&cborKind != kind {
		return 0, false
	}
	short := s.data[0] &^ cborKind
	s.data = s.data[1:]
	if short < 24 {
		return uint64(short), true
	}
	return s.number(short)
}

// number reads the 1, 2, 4 or 8 bytes that a head of 24 to 27 announces.
func (s *cborScanner) number(short byte) (n uint64, ok bool) {
	if short > 27 {
		return 0, false // reserved, or of a length that is not stated
	}
	size := 1 << (short - 24)
	if len(s.data) < size {
		return 0, false
	}
	var wide [8]byte
	copy(wide[8-size:], s.data)
	s.data = s.data[size:]
	return binary.BigEndian.Uint64(wide[:]), true
}

// BeatFrame is a heartbeat on a session.
type BeatFrame struct {
	RID    uint64
	NS, ID string // NS is empty if the frame names none
	Beat   Beat
}

// frameScan is a BeatFrame that either scanner is reading.
type frameScan struct {
	BeatFrame
	hasOp bool
}

// setID takes what a scanner has read for the member id, and reports whether it is valid.
func (f *frameScan) setID(text []byte, ok bool) bool {
	if ok && len(text) <= wire.MaxID {
		f.ID = string(text)
	}
	return IsID(f.ID) == ""
}

// setNS is setID for the member ns.
func (f *frameScan) setNS(text []byte, ok bool) bool {
	if f.NS = wire.DefaultNS; !ok || string(text) == wire.DefaultNS { // which is not copied
		return ok
	}
	f.NS = string(text)
	return IsName(f.NS) == ""
}

// finish returns the frame, and whether it has all required members.
func (f *frameScan) finish() (BeatFrame, bool) {
	return f.BeatFrame, f.hasOp && f.RID != 0 && f.ID != "" && f.Beat.Epoch != 0 && f.Beat.Seq != 0
}

// ScanBeatFrame reads {"op":"heartbeat","rid":N,"id":"…","epoch":N,"seq":N}, in
// any order, with or without "ns", "rtt_ms" and "background":true.
func ScanBeatFrame(payload []byte) (BeatFrame, bool) {
	s, f := scanner{data: payload}, frameScan{BeatFrame: BeatFrame{Beat: Beat{RTT: -1}}}
	ok := s.next('{') && s.frameMember(&f)
	for ok && s.next(',') {
		ok = s.frameMember(&f)
	}
	if !ok || !s.next('}') || !s.end() {
		return BeatFrame{}, false
	}
	return f.finish()
}

func (s *scanner) frameMember(f *frameScan) (ok bool) {
	switch {
	case !f.hasOp && s.name(`"op"`):
		op, ok := s.text()
		f.hasOp = ok && string(op) == wire.OpHeartbeat
		return f.hasOp
	case f.RID == 0 && s.name(`"rid"`):
		f.RID, ok = s.count()
		return ok
	case f.ID == "" && s.name(`"id"`):
		return f.setID(s.text())
	case f.NS == "" && s.name(`"ns"`):
		return f.setNS(s.text())
	case !f.Beat.Background && s.name(`"background"`):
		s.space()
		f.Beat.Background = bytes.HasPrefix(s.data[s.at:], []byte("true"))
		s.at += len("true")
		return f.Beat.Background
	}
	return s.beatMember(&f.Beat)
}

// text reads a string of printable ASCII without escapes.
func (s *scanner) text() ([]byte, bool) {
	if !s.next('"') {
		return nil, false
	}
	from := s.at
	for s.at < len(s.data) && s.data[s.at] != '"' {
		if b := s.data[s.at]; b < ' ' || b > '~' || b == '\\' {
			return nil, false
		}
		s.at++
	}
	text := s.data[from:s.at]
	return text, s.next('"')
}

// ScanBeatFrameCBOR is ScanBeatFrame for CBOR: a map of stated length, in any
// order, with "rtt_ms" as a float of 64 bits.
func ScanBeatFrameCBOR(payload []byte) (BeatFrame, bool) {
	s, f := cborScanner{payload}, frameScan{BeatFrame: BeatFrame{Beat: Beat{RTT: -1}}}
	members, ok := s.head(codec.CBORMap)
	for ; ok && members > 0; members-- {
		ok = s.frameMember(&f)
	}
	if !ok || len(s.data) > 0 {
		return BeatFrame{}, false
	}
	return f.finish()
}

// frameMember reads a member that the frame does not have yet.
func (s *cborScanner) frameMember(f *frameScan) bool {
	name, _ := s.bytes()
	switch string(name) {
	case "op":
		first := !f.hasOp
		f.hasOp = true
		return first && s.text(wire.OpHeartbeat)
	case "rid":
		return f.RID == 0 && s.count(&f.RID)
	case "id":
		return f.ID == "" && f.setID(s.bytes())
	case "ns":
		return f.NS == "" && f.setNS(s.bytes())
	case "epoch":
		return f.Beat.Epoch == 0 && s.count(&f.Beat.Epoch)
	case "seq":
		return f.Beat.Seq == 0 && s.count(&f.Beat.Seq)
	case "rtt_ms":
		return f.Beat.RTT < 0 && s.rtt(&f.Beat.RTT)
	}
	return false
}

// count reads a number that may be an epoch, a seq or a rid.
func (s *cborScanner) count(n *uint64) (ok bool) {
	*n, ok = s.head(codec.CBORUint)
	return ok && isCount(*n)
}

func (s *cborScanner) rtt(ms *float64) bool {
	if len(s.data) == 0 || s.data[0] != codec.CBORSimple|27 {
		return false
	}
	s.data = s.data[1:]
	bits, ok := s.number(27)
	*ms = math.Float64frombits(bits)
	return ok && *ms >= 0 && *ms <= maxRTT && !math.Signbit(*ms)
}

// bytes reads a text of stated length, as a part of what is scanned.
func (s *cborScanner) bytes() ([]byte, bool) {
	n, ok := s.head(codec.CBORText)
	if !ok || n > uint64(len(s.data)) {
		return nil, false
	}
	text := s.data[:n]
	s.data = s.data[n:]
	return text, true
}
