package api

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"hash"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

// Names of query parameters.
const (
	paramNS          = "ns"
	paramConsistency = "consistency"
	paramMinRevision = "min_revision"
	paramMaxStale    = "max_stale_ms"
	paramEpoch       = "epoch"
	paramEvict       = "evict"
	paramForce       = "force"
	paramService     = "service"
	paramTo          = "to"
	paramTag         = "tag"
	paramMeta        = "meta."
	paramPrefix      = "prefix"
	paramState       = "state"
	paramFields      = "fields"
	paramLimit       = "limit"
	paramCursor      = "cursor"
	paramOrder       = "order"
	paramAfter       = "after"
	paramID          = "id"
	paramFlapping    = "flapping"
	paramAt          = "at"
	paramAtRevision  = "at_revision"
	paramWait        = "wait_ms"
	paramRestart     = "restart"
	paramLastEventID = "lastEventId"
)

// fieldQuery is the field of a problem with the query as a whole.
const fieldQuery = "query"

// query has the query parameters of a request. parseQuery has refused unknown ones, and
// repeated ones that may be given only once.
type query map[string][]string

// isRepeatable tells whether a parameter may be given more than once.
func isRepeatable(name string) bool { return name == paramTag || name == paramState }

func parseQuery(raw string, known []string) (query, error) {
	if raw == "" {
		return nil, nil
	}
	values, err := url.ParseQuery(raw)
	if err != nil {
		return nil, invalid(fieldQuery, "the query is malformed: %v", err)
	}
	for name, given := range values {
		if !isKnown(name, known) {
			return nil, invalid(cmp.Or(name, fieldQuery), "%s is not a query parameter of this request", quote(name))
		}
		if len(given) > 1 && !isRepeatable(name) {
			return nil, invalid(name, "%s is given %d times", name, len(given))
		}
	}
	return query(values), nil
}

// isKnown tells whether a name is among the known ones. A known name that ends in a dot
// is a prefix.
func isKnown(name string, known []string) bool {
	return slices.ContainsFunc(known, func(k string) bool {
		return k == name || strings.HasSuffix(k, ".") && strings.HasPrefix(name, k)
	})
}

// get returns a parameter that may be given once.
func (q query) get(name string) (string, bool) {
	if given := q[name]; len(given) > 0 {
		return given[0], true
	}
	return "", false
}

// text returns a parameter that must satisfy a rule. An empty value counts as none.
func (q query) text(name string, ok rule) (string, error) {
	text, _ := q.get(name)
	if text == "" {
		return "", nil
	}
	if complaint := ok(text); complaint != "" {
		return "", invalid(name, "%s: %s", name, complaint)
	}
	return text, nil
}

// integer returns a parameter from low to high, or otherwise when it is not given.
func (q query) integer(name string, low, high, otherwise uint64) (uint64, error) {
	text, there := q.get(name)
	if !there {
		return otherwise, nil
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil || n < low || n > high {
		return 0, invalid(name, "%s: want an integer from %d to %d", name, low, high)
	}
	return n, nil
}

// yes tells whether a parameter is given. Its value must be true.
func (q query) yes(name string) (bool, error) {
	text, there := q.get(name)
	if there && text != strconv.FormatBool(true) {
		return false, invalid(name, "%s %s: want true", name, quote(text))
	}
	return there, nil
}

// namespace returns the namespace of the request.
func (q query) namespace() (string, error) {
	ns, there := q.get(paramNS)
	if !there {
		return wire.DefaultNS, nil
	}
	if complaint := isName(ns); complaint != "" {
		return "", invalid(paramNS, "%s: %s", paramNS, complaint)
	}
	return ns, nil
}

// limit returns how many items a page may hold.
func (q query) limit() (int, error) {
	if text, _ := q.get(paramLimit); text == "" {
		return wire.DefaultLimit, nil
	}
	n, err := q.integer(paramLimit, 1, wire.MaxLimit, 0)
	return int(n), err
}

// cursor is the position at which the next page of a list begins: after a name, in a
// view of at least that revision.
type cursor struct {
	after    string
	revision uint64
}

const (
	cursorVersion = 1
	cursorHead    = 1 + 8 // version, revision; then after, then the sum
	cursorSum     = 8
)

var cursorText = base64.RawURLEncoding.Strict()

// encode returns the cursor as text, with a checksum over the question that it
// continues. Every node must be able to read it, so the checksum has no secret. It finds
// mistakes only, and a forged cursor gains nothing over min_revision and prefix.
func (c cursor) encode(q question) string {
	b := []byte{cursorVersion}
	b = binary.BigEndian.AppendUint64(b, c.revision)
	b = append(b, c.after...)
	return cursorText.EncodeToString(append(b, sumOf(b, q)...))
}

// decodeCursor reads a cursor and checks that it continues this question. It looks for
// line breaks itself, because even the strict Base64 decoder skips them.
func decodeCursor(text string, q question) (cursor, error) {
	b, err := cursorText.DecodeString(text)
	if err != nil || strings.ContainsAny(text, "\r\n") || len(b) < cursorHead+cursorSum || b[0] != cursorVersion {
		return cursor{}, badCursor()
	}
	b, sum := b[:len(b)-cursorSum], b[len(b)-cursorSum:]
	c := cursor{after: string(b[cursorHead:]), revision: binary.BigEndian.Uint64(b[1:])}
	if !slices.Equal(sum, sumOf(b, q)) || c.revision > wire.Unknown || isPrefix(c.after) != "" {
		return cursor{}, badCursor()
	}
	return c, nil
}

func badCursor() error {
	return invalid(paramCursor, "the cursor is not one that this question was answered with: begin again without it")
}

func sumOf(head []byte, q question) []byte {
	h := sha256.New()
	h.Write(head)
	h.Write(q)
	return h.Sum(nil)[:cursorSum]
}

// question is the canonical form of a request for a list, without its cursor and limit,
// in which the pages of one list may differ.
type question []byte

// with appends texts with their lengths, so that different lists give different
// questions.
func (q question) with(texts ...string) question {
	q = binary.AppendUvarint(q, uint64(len(texts)))
	for _, text := range texts {
		q = binary.AppendUvarint(q, uint64(len(text)))
		q = append(q, text...)
	}
	return q
}

// etag is a hash of a question and of the revisions that last changed its answer.
// Renewals do not change it, and neither do changes of leases outside the answer.
type etag struct {
	hash    hash.Hash
	pending []byte // not hashed yet
}

// etagBlock is how many bytes are hashed at once.
const etagBlock = 4096

func newEtag(q question) etag {
	e := etag{sha256.New(), make([]byte, 0, etagBlock)}
	e.hash.Write(q)
	return e
}

func (e *etag) text(s string) {
	e.number(uint64(len(s)))
	for len(s) > 0 {
		n := min(len(s), cap(e.pending)-len(e.pending))
		e.pending, s = append(e.pending, s[:n]...), s[n:]
		e.flush(1)
	}
}

func (e *etag) number(n uint64) {
	e.flush(8)
	e.pending = binary.BigEndian.AppendUint64(e.pending, n)
}

// flush hashes the pending bytes when there is no room for so many more.
func (e *etag) flush(room int) {
	if cap(e.pending)-len(e.pending) < room {
		e.hash.Write(e.pending)
		e.pending = e.pending[:0]
	}
}

// String returns the weak entity tag.
func (e *etag) String() string {
	e.hash.Write(e.pending)
	return `W/"` + base64.RawURLEncoding.EncodeToString(e.hash.Sum(nil)[:15]) + `"`
}

// matches tells whether If-None-Match names a tag (weak comparison, RFC 9110).
func matches(ifNoneMatch []string, tag string) bool {
	tag = strings.TrimPrefix(tag, "W/")
	for _, line := range ifNoneMatch {
		for item := range strings.SplitSeq(line, ",") {
			item = strings.TrimSpace(item)
			if item == "*" || strings.TrimPrefix(item, "W/") == tag {
				return true
			}
		}
	}
	return false
}
