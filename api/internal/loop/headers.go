package loop

import (
	"bytes"
	"strings"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/origin"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/trace"
	"github.com/rollcall/rollcall/api/wire"
)

// headerRule says what a loop does with a header.
type headerRule uint8

const (
	skipHeader headerRule = iota // nothing reads it on the routes of a loop
	passOn                       // package http responds to the request
	noteProxy
	readHost
	readLength
	readType
	readAccept
	readConnection
	readRequestID
	readKey
	readAuthorization
	readTrace
	readBackground
	readForwardedFor
)

// headerRules has each header, in lower case, that matters to package http, to the gate or
// to the handlers of a loop's routes. A loop skips all others.
// TestEveryHeaderThatTheServerReadsHasARule keeps it complete.
var headerRules = withProxyHeaders(map[string]headerRule{
	"host":                readHost,
	"content-length":      readLength,
	"content-type":        readType,
	"accept":              readAccept,
	"connection":          readConnection,
	"x-request-id":        readRequestID,
	"idempotency-key":     readKey,
	"authorization":       readAuthorization,
	"traceparent":         readTrace,
	"rollcall-background": readBackground,
	"x-forwarded-for":     readForwardedFor,

	// These change how a request is framed.
	"transfer-encoding": passOn,
	"trailer":           passOn,
	"expect":            passOn,
	"upgrade":           passOn,

	"content-encoding":            passOn,
	"origin":                      passOn,
	"if-none-match":               passOn,
	"rollcall-implicit-namespace": passOn,
})

// maxRuledName is at least the length of the longest name in headerRules.
const maxRuledName = 32

// withProxyHeaders adds the headers by which the gate recognizes a proxy.
func withProxyHeaders(rules map[string]headerRule) map[string]headerRule {
	for _, name := range origin.ProxyHeaders {
		name = strings.ToLower(name)
		if rules[name] == skipHeader {
			rules[name] = noteProxy
		}
	}
	return rules
}

// ruleOf returns the rule for the name of a header, in any case.
func ruleOf(name []byte) headerRule {
	if len(name) == 0 || !params.TokenAlphabet.ContainsOnlyBytes(name) {
		return passOn
	}

	var lower [maxRuledName]byte
	if len(name) > len(lower) {
		return skipHeader
	}
	for i, b := range name {
		if b >= 'A' && b <= 'Z' {
			b += 'a' - 'A'
		}
		lower[i] = b
	}
	return headerRules[string(lower[:len(name)])]
}

// readHeader reads one header line (RFC 9112 section 5). It returns false if package http
// must respond to the request.
func (q *hotRequest) readHeader(line []byte) bool {
	name, value, ok := bytes.Cut(line, []byte{':'})
	if !ok {
		return false
	}

	rule := ruleOf(name)
	if rule == skipHeader {
		return isFieldValue(value)
	}
	return isPrintable(value) && q.readField(rule, bytes.Trim(value, " "))
}

// isFieldValue reports whether a value has no control character but the tab (RFC 9110 section 5.5).
func isFieldValue(value []byte) bool {
	for _, b := range value {
		if b < ' ' && b != '\t' || b == 0x7f {
			return false
		}
	}
	return true
}

func isPrintable(value []byte) bool {
	for _, b := range value {
		if b < ' ' || b > '~' {
			return false
		}
	}
	return true
}

// readField reads the value of a header. It returns false for a value that a loop does not know.
func (q *hotRequest) readField(rule headerRule, value []byte) bool {
	switch rule {
	case readHost:
		return setOnce(&q.host, value) && params.HostAlphabet.ContainsOnlyBytes(value)
	case readLength:
		return q.contentLength(value)
	case readType:
		return markSeen(&q.typed) && isJSONType(value)
	case readAccept:
		return !containsFold(value, "cbor")
	case readConnection:
		return !containsFold(value, "close")
	case readRequestID:
		return setOnce(&q.requestID, value) && len(value) <= wire.MaxRequestID
	case readKey:
		return q.kind == hotRegistration && setOnce(&q.key, value) && len(value) <= wire.MaxKey
	case readAuthorization:
		return setOnce(&q.authorization, value)
	case readTrace:
		q.trace = trace.Parse(value)
		if !markSeen(&q.traced) {
			q.trace = trace.Parent{} // as trace.Of does with two
		}
		return true
	case readBackground:
		return markSeen(&q.background) && bytes.EqualFold(value, []byte("true"))
	case readForwardedFor:
		q.proxied = true
		return q.kind != hotRegistration || setOnce(&q.forwardedFor, value)
	case noteProxy:
		q.proxied = true
		return true
	default:
		return false
	}
}

// isJSONType reports whether a Content-Type is JSON, as the common HTTP clients write it.
func isJSONType(value []byte) bool {
	parameter, ok := bytes.CutPrefix(value, []byte(wire.TypeJSON))
	if !ok || len(parameter) == 0 {
		return ok
	}
	return bytes.EqualFold(parameter, []byte("; charset=utf-8")) || bytes.EqualFold(parameter, []byte(";charset=utf-8"))
}

// containsFold reports whether a value contains a word, in any case. The word is in lower case.
func containsFold(value []byte, word string) bool {
	const lowerCaseBit = 'a' - 'A'
	for i := 0; i+len(word) <= len(value); i++ {
		if value[i]|lowerCaseBit == word[0] && bytes.EqualFold(value[i:i+len(word)], []byte(word)) {
			return true
		}
	}
	return false
}

// setOnce stores the value of a header that may be given once and not empty.
func setOnce(to *[]byte, value []byte) bool {
	first := *to == nil && len(value) > 0
	*to = value
	return first
}

func markSeen(seen *bool) bool {
	was := *seen
	*seen = true
	return !was
}

// contentLength reads digits without a leading zero (RFC 9112 section 6.2).
func (q *hotRequest) contentLength(value []byte) bool {
	if q.length != 0 {
		return false // the header is repeated
	}
	if len(value) == 0 || len(value) > len("2048") || value[0] == '0' {
		return false
	}

	for _, b := range value {
		if !codec.IsDigit(b) {
			return false
		}
		q.length = q.length*10 + int(b-'0')
	}
	return true
}
