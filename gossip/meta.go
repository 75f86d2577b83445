package gossip

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"unicode/utf8"

	"github.com/hashicorp/memberlist"
)

// metaVersion is the first byte of the encoded metadata. New fields may be appended
// without a new version, because decoders ignore the bytes after the fields that they
// know.
const metaVersion = 1

// MaxMeta is the largest size of the encoded metadata, in bytes.
const MaxMeta = memberlist.MetaMaxSize

const (
	flagFresh         = 1 << iota // no Raft state yet
	flagLeaving                   // the process is leaving: its death is a departure
	flagAdmitsNoVoter             // see Local
)

var (
	errMetaVersion = errors.New("unknown metadata version")
	errMetaShort   = errors.New("the metadata is truncated")
	errMetaText    = errors.New("a string is not valid UTF-8")
	errMetaNumber  = errors.New("a number is out of range")
	errMetaNode    = errors.New("the node id is missing")
)

// meta is all that a process tells the others about itself.
type meta struct {
	Local
	Started int64
	Leaving bool
}

// encode encodes the metadata: version, flags, numbers as varints, and texts with their
// lengths. RaftAddr usually has the same host as HTTPAddr, so only the part that
// differs is written.
func (m *meta) encode() ([]byte, error) {
	b := append(make([]byte, 0, 128), metaVersion, m.flags())
	b = binary.AppendUvarint(b, uint64(max(m.Expect, 0)))
	b = binary.AppendVarint(b, m.Started)
	for _, s := range []string{m.Node, m.Incarnation, m.ClusterID, m.Role, m.Version, m.HTTPAddr} {
		b = appendText(b, s)
	}
	shared := sharedPrefix(m.HTTPAddr, m.RaftAddr)
	b = binary.AppendUvarint(b, uint64(shared))
	b = appendText(b, m.RaftAddr[shared:])
	if len(b) > MaxMeta {
		return nil, fmt.Errorf("the metadata of this node has %d bytes, and at most %d are allowed: shorten its names and addresses", len(b), MaxMeta)
	}
	return b, nil
}

func (m *meta) flags() byte {
	var f byte
	if m.Fresh {
		f |= flagFresh
	}
	if m.Leaving {
		f |= flagLeaving
	}
	if m.AdmitsNoVoter {
		f |= flagAdmitsNoVoter
	}
	return f
}

// decodeMeta decodes metadata from another process, and validates all of them.
func decodeMeta(b []byte) (meta, error) {
	if len(b) < 2 {
		return meta{}, errMetaShort
	}
	if b[0] != metaVersion {
		return meta{}, fmt.Errorf("%w %d", errMetaVersion, b[0])
	}
	var m meta
	m.Fresh, m.Leaving = b[1]&flagFresh != 0, b[1]&flagLeaving != 0
	m.AdmitsNoVoter = b[1]&flagAdmitsNoVoter != 0
	r := metaReader{rest: b[2:]}
	m.Expect = r.number()
	m.Started = r.varint()
	for _, s := range []*string{&m.Node, &m.Incarnation, &m.ClusterID, &m.Role, &m.Version, &m.HTTPAddr} {
		*s = r.text()
	}
	shared := r.number()
	suffix := r.text()
	switch {
	case r.err != nil:
		return meta{}, r.err
	case shared > len(m.HTTPAddr):
		return meta{}, errMetaNumber
	case m.Node == "":
		return meta{}, errMetaNode
	}
	m.RaftAddr = m.HTTPAddr[:shared] + suffix
	if !utf8.ValidString(m.RaftAddr) {
		return meta{}, errMetaText
	}
	return m, nil
}

// metaReader decodes one field after the other. After an error it returns zero values.
type metaReader struct {
	rest []byte
	err  error
}

func (r *metaReader) fail(err error) {
	if r.err == nil {
		r.err, r.rest = err, nil
	}
}

// number reads a non-negative number below 2^31.
func (r *metaReader) number() int {
	v, n := binary.Uvarint(r.rest)
	switch {
	case n <= 0:
		r.fail(errMetaShort)
		return 0
	case v > math.MaxInt32:
		r.fail(errMetaNumber)
		return 0
	}
	r.rest = r.rest[n:]
	return int(v)
}

func (r *metaReader) varint() int64 {
	v, n := binary.Varint(r.rest)
	if n <= 0 {
		r.fail(errMetaShort)
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

func (r *metaReader) text() string {
	n := r.number()
	if n > len(r.rest) {
		r.fail(errMetaShort)
		return ""
	}
	s := string(r.rest[:n])
	if !utf8.ValidString(s) {
		r.fail(errMetaText)
		return ""
	}
	r.rest = r.rest[n:]
	return s
}

func appendText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func sharedPrefix(a, b string) int {
	n := 0
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}
