package render

import (
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/lease"
)

// AppendGrant appends the JSON of an answer to a registration; neither ids nor
// namespaces have a character that JSON escapes.
func AppendGrant(dst []byte, g *wire.Grant) []byte {
	dst = appendPlain(dst, `{"ns":"`, g.NS)
	dst = appendPlain(dst, `","id":"`, g.ID)
	dst = appendUint(dst, `","epoch":`, g.Epoch)
	dst = appendUint(dst, `,"seq":`, g.Seq)
	dst = appendInt(dst, `,"ttl_ms":`, g.TTLMS)
	dst = appendInt(dst, `,"expires_in_ms":`, g.ExpiresInMS)
	dst = appendInt(dst, `,"heartbeat_every_ms":`, g.HeartbeatEveryMS)
	dst = appendUint(dst, `,"revision":`, g.Revision)
	dst = appendInt(dst, `,"pending":`, int64(g.Pending))
	if g.ReplacedEpoch != 0 {
		dst = appendUint(dst, `,"replaced_epoch":`, g.ReplacedEpoch)
	}
	if g.WrittenMS != 0 {
		dst = appendInt(dst, `,"written_ms":`, g.WrittenMS)
	}
	if g.LockState != "" {
		dst = append(appendPlain(dst, `,"lock_state":"`, g.LockState), '"')
	}
	return append(dst, "}\n"...)
}

// AppendSent appends the JSON of the response to a message.
func AppendSent(dst []byte, s *wire.Sent) []byte {
	dst = appendPlain(dst, `{"id":"`, s.ID)
	dst = appendUint(dst, `","offset":`, s.Offset)
	dst = strconv.AppendBool(append(dst, `,"duplicate":`...), s.Duplicate)
	dst = appendPlain(dst, `,"state":"`, s.State)
	dst = appendUint(dst, `","revision":`, s.Revision)
	return append(dst, "}\n"...)
}

// AppendRenewed appends the answer to a heartbeat as JSON. Ids have no characters that
// JSON escapes.
func AppendRenewed(dst []byte, a *wire.Renewed) []byte {
	dst = appendPlain(dst, `{"id":"`, a.ID)
	dst = appendUint(dst, `","epoch":`, a.Epoch)
	dst = appendUint(dst, `,"seq":`, a.Seq)
	dst = appendInt(dst, `,"ttl_ms":`, a.TTLMS)
	dst = appendInt(dst, `,"expires_in_ms":`, a.ExpiresInMS)
	dst = appendInt(dst, `,"heartbeat_every_ms":`, a.HeartbeatEveryMS)
	dst = appendInt(dst, `,"pending":`, int64(a.Pending))
	dst = append(dst, `,"duplicate":`...)
	dst = strconv.AppendBool(dst, a.Duplicate)
	dst = appendUint(dst, `,"revision":`, a.Revision)
	if a.WaitedMS != 0 {
		dst = appendInt(dst, `,"waited_ms":`, a.WaitedMS)
	}
	return append(dst, "}\n"...)
}

// AppendRenewedCBOR is AppendRenewed for CBOR.
func AppendRenewedCBOR(dst []byte, a *wire.Renewed) []byte {
	dst = codec.AppendCBORHead(dst, codec.CBORMap, 9+min(uint64(a.WaitedMS), 1))
	dst = codec.AppendCBORText(codec.AppendCBORText(dst, "id"), a.ID)
	dst = codec.AppendCBORHead(codec.AppendCBORText(dst, "epoch"), codec.CBORUint, a.Epoch)
	dst = codec.AppendCBORHead(codec.AppendCBORText(dst, "seq"), codec.CBORUint, a.Seq)
	dst = codec.AppendCBORHead(codec.AppendCBORText(dst, "ttl_ms"), codec.CBORUint, uint64(a.TTLMS))
	dst = codec.AppendCBORHead(codec.AppendCBORText(dst, "expires_in_ms"), codec.CBORUint, uint64(a.ExpiresInMS))
	dst = codec.AppendCBORHead(codec.AppendCBORText(dst, "heartbeat_every_ms"), codec.CBORUint, uint64(a.HeartbeatEveryMS))
	dst = codec.AppendCBORHead(codec.AppendCBORText(dst, "pending"), codec.CBORUint, uint64(a.Pending))
	dst = codec.AppendCBORBool(codec.AppendCBORText(dst, "duplicate"), a.Duplicate)
	dst = codec.AppendCBORHead(codec.AppendCBORText(dst, "revision"), codec.CBORUint, a.Revision)
	if a.WaitedMS != 0 {
		dst = codec.AppendCBORHead(codec.AppendCBORText(dst, "waited_ms"), codec.CBORUint, uint64(a.WaitedMS))
	}
	return dst
}

// AppendBatch appends the answer to a batch as JSON.
func AppendBatch(dst []byte, a *wire.HeartbeatsResult) []byte {
	dst = appendInt(dst, `{"accepted":`, int64(a.Accepted))
	dst = appendInt(dst, `,"duplicates":`, int64(a.Duplicates))
	dst = append(dst, `,"rejected":[`...)
	for i, r := range a.Rejected {
		dst = appendRejected(codec.AppendComma(dst, i), r)
	}
	dst = append(dst, `],"pending":[`...)
	for i, p := range a.Pending {
		dst = append(codec.AppendComma(dst, i), '[')
		dst = append(strconv.AppendUint(dst, p[0], 10), ',')
		dst = append(strconv.AppendUint(dst, p[1], 10), ']')
	}
	dst = appendUint(dst, `],"revision":`, a.Revision)
	if a.WaitedMS != 0 {
		dst = appendInt(dst, `,"waited_ms":`, a.WaitedMS)
	}
	return append(dst, "}\n"...)
}

func appendRejected(dst []byte, r wire.RejectedBeat) []byte {
	dst = appendUint(dst, `{"epoch":`, r.Epoch)
	dst = appendUint(dst, `,"seq":`, r.Seq)
	dst = append(dst, `,"code":"`...)
	dst = append(append(dst, r.Code...), '"')
	if r.CurrentSeq != 0 {
		dst = appendUint(dst, `,"current_seq":`, r.CurrentSeq)
	}
	return append(dst, '}')
}

// appendUint, appendInt and appendPlain append the JSON that precedes a value, and the value.
func appendUint(dst []byte, before string, n uint64) []byte {
	return strconv.AppendUint(append(dst, before...), n, 10)
}

func appendInt(dst []byte, before string, n int64) []byte {
	return strconv.AppendInt(append(dst, before...), n, 10)
}

func appendPlain(dst []byte, before, text string) []byte {
	return append(append(dst, before...), text...)
}

func appendTags(dst []byte, tags []string) []byte {
	dst = append(dst, '[')
	for i, tag := range tags {
		dst = AppendString(codec.AppendComma(dst, i), tag)
	}
	return append(dst, ']')
}

// appendMeta appends pairs as an object with sorted, unique names, as a map is encoded.
func appendMeta(dst []byte, pairs []lease.Pair) []byte {
	for i := 1; i < len(pairs); i++ {
		if strings.Compare(pairs[i-1].Key, pairs[i].Key) >= 0 {
			return appendAny(dst, metaMap(pairs))
		}
	}
	dst = append(dst, '{')
	for i := range pairs {
		dst = append(AppendString(codec.AppendComma(dst, i), pairs[i].Key), ':')
		dst = AppendString(dst, pairs[i].Value)
	}
	return append(dst, '}')
}

// AppendString appends a string as package encoding/json writes it.
func AppendString(dst []byte, text string) []byte {
	for i := range len(text) {
		if b := text[i]; b < ' ' || b >= 0x7f || b == '"' || b == '\\' {
			return appendUnusualString(dst, text)
		}
	}
	dst = append(dst, '"')
	dst = append(dst, text...)
	return append(dst, '"')
}

// appendUnusualString leaves to encoding/json only the characters that codec.AppendJSONText writes differently.
func appendUnusualString(dst []byte, text string) []byte {
	for _, r := range text {
		separatesLines := r == '\u2028' || r == '\u2029'
		if r < ' ' || separatesLines || r == utf8.RuneError {
			return appendAny(dst, text)
		}
	}
	return codec.AppendJSONText(dst, text)
}

// appendTime appends a wire.Time. It writes the fraction itself, because package time is
// fast only without one.
func appendTime(dst []byte, at int64) []byte {
	t := time.UnixMilli(at).UTC()
	dst = t.AppendFormat(append(dst, '"'), time.RFC3339)
	ms := uint(t.Nanosecond() / int(time.Millisecond))
	return append(dst[:len(dst)-len("Z")], '.', byte('0'+ms/100), byte('0'+ms/10%10), byte('0'+ms%10), 'Z', '"')
}

func appendRTT(dst []byte, rtt *wire.RTT) []byte {
	if rtt == nil {
		return append(dst, "null"...)
	}
	dst = appendFloat(append(dst, `{"mean":`...), rtt.Mean)
	dst = appendFloat(append(dst, `,"p95":`...), rtt.P95)
	dst = appendFloat(append(dst, `,"jitter":`...), rtt.Jitter)
	return append(dst, '}')
}

// appendFloat appends a number as package encoding/json writes it.
func appendFloat(dst []byte, f float64) []byte {
	if size := math.Abs(f); size != 0 && (size < 1e-6 || size >= 1e21) {
		return appendAny(dst, f) // with an exponent
	}
	return strconv.AppendFloat(dst, f, 'f', -1, 64)
}

// appendAny appends a value with encoding/json, for rare cases.
func appendAny(dst []byte, v any) []byte {
	text, err := codec.EncodeJSONValue(v)
	if err != nil {
		return append(dst, "null"...)
	}
	return append(dst, text...)
}
