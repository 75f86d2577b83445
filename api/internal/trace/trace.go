// Package trace reads the traceparent header of W3C Trace Context, so that the log lines of a
// request name the trace of its client. A node records no spans of its own.
package trace

import (
	"encoding/hex"
	"log/slog"
	"net/http"
)

// Parent is the trace and the span in which a client sent a request. The zero value is none.
type Parent struct {
	traceID [16]byte
	spanID  [8]byte
}

// Of returns the parent of a request. A header that is given twice is invalid.
func Of(r *http.Request) Parent {
	if values := r.Header["Traceparent"]; len(values) == 1 {
		return Parse(values[0])
	}
	return Parent{}
}

// The offsets of the fields in version-traceid-spanid-flags. A hyphen precedes each.
const (
	traceAt = len("00-")
	spanAt  = traceAt + 32 + 1
	flagsAt = spanAt + 16 + 1
	length  = flagsAt + 2
)

// Parse returns the parent in the value of a header, or none if the value is invalid. Versions
// after 00 may have further fields, which it ignores, as the specification requires.
func Parse[T string | []byte](value T) Parent {
	if len(value) < length || value[traceAt-1] != '-' || value[spanAt-1] != '-' || value[flagsAt-1] != '-' {
		return Parent{}
	}
	var p Parent
	var version, flags [1]byte
	if !decodeHex(version[:], value) || !decodeHex(p.traceID[:], value[traceAt:]) ||
		!decodeHex(p.spanID[:], value[spanAt:]) || !decodeHex(flags[:], value[flagsAt:]) {
		return Parent{}
	}
	endsWell := len(value) == length || version[0] > 0 && value[length] == '-'
	if !endsWell || version[0] == 0xff || p.traceID == [16]byte{} || p.spanID == [8]byte{} {
		return Parent{}
	}
	return p
}

// decodeHex fills dst from the first digits of text. Unlike package hex, it refuses upper case.
func decodeHex[T string | []byte](dst []byte, text T) bool {
	for i := range 2 * len(dst) {
		switch c := text[i]; {
		case '0' <= c && c <= '9':
			dst[i/2] = dst[i/2]<<4 | (c - '0')
		case 'a' <= c && c <= 'f':
			dst[i/2] = dst[i/2]<<4 | (c - 'a' + 10)
		default:
			return false
		}
	}
	return true
}

// IsValid reports whether the request had a valid header.
func (p Parent) IsValid() bool { return p.spanID != [8]byte{} }

// Logger returns a logger that adds trace_id and span_id to each line, or log if there is no parent.
func (p Parent) Logger(log *slog.Logger) *slog.Logger {
	if !p.IsValid() {
		return log
	}
	return log.With("trace_id", hex.EncodeToString(p.traceID[:]), "span_id", hex.EncodeToString(p.spanID[:]))
}
