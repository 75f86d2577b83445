package params

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"hash"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/query"
)

// PageCursor is the position at which the next page of a list begins: after a name, in a
// view of at least that revision.
type PageCursor struct {
	After    string
	Revision uint64
}

const (
	cursorVersion = 1
	cursorHead    = 1 + 8 // version, revision; then after, then the sum
	cursorSum     = 8
	maxCursorName = wire.MaxID + 1 + wire.MaxRoom // an owner and a room; also a kind, a namespace and the name of a thing
)

var cursorText = base64.RawURLEncoding.Strict()

// Encode returns the cursor as text, with a checksum over the question that it
// continues. Every node must be able to read it, so the checksum has no secret. It finds
// mistakes only, and a forged cursor gains nothing over min_revision and prefix.
func (c PageCursor) Encode(q ListKey) string {
	b := []byte{cursorVersion}
	b = binary.BigEndian.AppendUint64(b, c.Revision)
	b = append(b, c.After...)
	return cursorText.EncodeToString(append(b, sumOf(b, q)...))
}

// Cursor returns the cursor of a list, which is zero for the first page, and checks that it
// continues this list. It looks for line breaks itself, because even the strict Base64 decoder
// skips them.
func (q *Query) Cursor(asked ListKey) PageCursor {
	text := q.Values.Get(Cursor)
	if text == "" {
		return PageCursor{}
	}
	b, err := cursorText.DecodeString(text)
	if err != nil || strings.ContainsAny(text, "\r\n") || len(b) < cursorHead+cursorSum || b[0] != cursorVersion {
		q.FailCursor()
		return PageCursor{}
	}
	b, sum := b[:len(b)-cursorSum], b[len(b)-cursorSum:]
	c := PageCursor{After: string(b[cursorHead:]), Revision: binary.BigEndian.Uint64(b[1:])}
	if !slices.Equal(sum, sumOf(b, asked)) || c.Revision > wire.Unknown || len(c.After) > maxCursorName || !utf8.ValidString(c.After) {
		q.FailCursor()
	}
	return c
}

// FailCursor records that the cursor does not continue this list.
func (q *Query) FailCursor() {
	q.Fail(Cursor, "the cursor does not belong to this query: start over without it")
}

func sumOf(head []byte, q ListKey) []byte {
	h := sha256.New()
	h.Write(head)
	h.Write(q)
	return h.Sum(nil)[:cursorSum]
}

// ListKey is the canonical form of a request for a list, without its cursor and limit,
// in which the pages of one list may differ.
type ListKey []byte

// With appends texts with their lengths, so that different lists give different
// questions.
func (q ListKey) With(texts ...string) ListKey {
	q = binary.AppendUvarint(q, uint64(len(texts)))
	for _, text := range texts {
		q = binary.AppendUvarint(q, uint64(len(text)))
		q = append(q, text...)
	}
	return q
}

// FilterKey returns the canonical form of the filters of a list of leases.
func FilterKey(q *query.Query) ListKey {
	ask := ListKey("alive").With(q.NS, q.Service, q.Prefix).With(q.Tags...)
	for _, p := range q.Meta {
		ask = ask.With(p.Key, p.Value)
	}
	if q.Owner != "" || q.Parent != "" {
		ask = ask.With(Owner, q.Owner, q.Parent)
	}
	for _, state := range q.States {
		ask = append(ask, byte(state))
	}
	return ask
}

// PageKey returns a question with the position and the size of one page.
func PageKey(asked ListKey, c PageCursor, limit int) ListKey {
	return slices.Clone(asked).With("page", c.After, strconv.Itoa(limit))
}

// ETag is a hash of a question and of the revisions that last changed its answer.
// Renewals do not change it, and neither do changes of leases outside the answer.
type ETag struct {
	hash    hash.Hash
	pending []byte // not hashed yet
}

// etagBlock is how many bytes are hashed at once.
const etagBlock = 4096

// NewETag begins the entity tag of a page.
func NewETag(q ListKey) ETag {
	e := ETag{sha256.New(), make([]byte, 0, etagBlock)}
	e.hash.Write(q)
	return e
}

// Text adds a string to the hash.
func (e *ETag) Text(s string) {
	e.Number(uint64(len(s)))
	for len(s) > 0 {
		n := min(len(s), cap(e.pending)-len(e.pending))
		e.pending, s = append(e.pending, s[:n]...), s[n:]
		e.flush(1)
	}
}

// Number adds an integer to the hash.
func (e *ETag) Number(n uint64) {
	e.flush(8)
	e.pending = binary.BigEndian.AppendUint64(e.pending, n)
}

// flush hashes the pending bytes when there is no room for so many more.
func (e *ETag) flush(room int) {
	if cap(e.pending)-len(e.pending) < room {
		e.hash.Write(e.pending)
		e.pending = e.pending[:0]
	}
}

// String returns the weak entity tag.
func (e *ETag) String() string {
	e.hash.Write(e.pending)
	return `W/"` + base64.RawURLEncoding.EncodeToString(e.hash.Sum(nil)[:15]) + `"`
}

// Matches tells whether If-None-Match names a tag (weak comparison, RFC 9110).
func Matches(ifNoneMatch []string, tag string) bool {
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
