package registry

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// Versions of the encodings that are logged or sent to other nodes. A decoder refuses
// all other versions.
const (
	entryVersion   = 1
	resultsVersion = 2 // beats in runs
)

// Append appends the encoded entry: a version byte, the stamp, and the
// commands, each with its length.
func (e *Entry) Append(dst []byte) []byte {
	dst = append(dst, entryVersion)
	dst = binary.AppendVarint(dst, e.Wall)
	dst = binary.AppendUvarint(dst, uint64(e.Advance))
	dst = appendString(dst, e.Proposer)
	return appendCommands(dst, e.Commands)
}

// DecodeEntry decodes an entry. Beats alias data; strings do not. The error is
// [ErrMalformed].
func DecodeEntry(data []byte) (Entry, error) { return decodeEntry(reader{data: data}) }

func decodeEntry(r reader) (Entry, error) {
	if r.byte() != entryVersion {
		return Entry{}, fmt.Errorf("decode entry: version: %w", ErrMalformed)
	}
	e := Entry{Wall: r.varint(), Advance: r.uvarint32(), Proposer: r.string()}
	e.Commands = r.commands()
	if err := r.err(); err != nil {
		return Entry{}, fmt.Errorf("decode entry: %w", err)
	}
	return e, nil
}

// DecodeReplayed decodes an entry at or below the index of a loaded state. Of such an
// entry only renewals, and changes of the rules for them, have an effect; every other
// command is nil.
func DecodeReplayed(data []byte) (Entry, error) {
	return decodeEntry(reader{data: data, replayed: true})
}

// AppendCommands appends commands as an Entry holds them, for the forwarding
// stream.
func AppendCommands(dst []byte, commands []Command) []byte {
	return appendCommands(append(dst, entryVersion), commands)
}

// DecodeCommands decodes what AppendCommands made. Beats alias data. The error
// is [ErrMalformed].
func DecodeCommands(data []byte) ([]Command, error) {
	r := reader{data: data}
	if r.byte() != entryVersion {
		return nil, fmt.Errorf("decode commands: version: %w", ErrMalformed)
	}
	commands := r.commands()
	if err := r.err(); err != nil {
		return nil, fmt.Errorf("decode commands: %w", err)
	}
	return commands, nil
}

// ErrMalformed is returned when bytes are not an encoding of this package, or
// one of a version that it does not know.
var ErrMalformed = errors.New("malformed encoding")

// reader decodes what the append functions of this package encode. After the first
// fault every method returns zero values, and err returns the error. What it allocates
// is bounded by the length of its data, and by maxRenewed.
type reader struct {
	data    []byte
	bad     bool
	renewed int // beats of the results so far
	// replayed skips the commands that have no effect in a replay (see isReplayed).
	replayed bool
	newer    uint32 // a rules level that this program does not know, or 0
}

func (r *reader) fail() { r.bad, r.data = true, nil }

// err returns ErrMalformed after a fault or when bytes are left over, and
// ErrNewerRules when the data need a newer program.
func (r *reader) err() error {
	if r.newer > 0 {
		return newerRules(r.newer)
	}
	if r.bad || len(r.data) != 0 {
		return ErrMalformed
	}
	return nil
}

func (r *reader) byte() byte {
	if len(r.data) == 0 {
		r.fail()
		return 0
	}
	b := r.data[0]
	r.data = r.data[1:]
	return b
}

func (r *reader) uvarint() uint64 {
	v, n := binary.Uvarint(r.data)
	if n <= 0 {
		r.fail()
		return 0
	}
	r.data = r.data[n:]
	return v
}

func (r *reader) uvarint32() uint32 {
	v := r.uvarint()
	if v > 1<<32-1 {
		r.fail()
		return 0
	}
	return uint32(v)
}

func (r *reader) uvarint16() uint16 {
	v := r.uvarint()
	if v > 1<<16-1 {
		r.fail()
		return 0
	}
	return uint16(v)
}

func (r *reader) varint() int64 {
	v, n := binary.Varint(r.data)
	if n <= 0 {
		r.fail()
		return 0
	}
	r.data = r.data[n:]
	return v
}

// count reads how many items follow, each of at least size bytes. It fails for more
// items than the data can hold, so that callers may allocate as many.
func (r *reader) count(size int) int {
	n := r.uvarint()
	if n > uint64(len(r.data)/size) {
		r.fail()
		return 0
	}
	return int(n)
}

// bytes reads a length and that many bytes, which alias the data.
func (r *reader) bytes() []byte {
	n := r.count(1)
	b := r.data[:n:n]
	r.data = r.data[n:]
	return b
}

func (r *reader) string() string { return string(r.bytes()) }

// rest returns all bytes that are left.
func (r *reader) rest() []byte {
	b := r.data
	r.data = nil
	return b
}

// readList reads a count and that many items, each of at least size bytes. It returns nil for none.
func readList[T any](r *reader, size int, read func() T) []T {
	n := r.count(size)
	if n == 0 {
		return nil
	}
	list := make([]T, n)
	for i := range list {
		list[i] = read()
	}
	return list
}

func (r *reader) strings() []string { return readList(r, 1, r.string) }

func (r *reader) pairs() []Pair {
	return readList(r, 2, func() Pair { return Pair{Key: r.string(), Value: r.string()} })
}

func (r *reader) origin() (from origin) {
	if from.key = r.string(); from.key != "" {
		from.replaced = r.uvarint()
	}
	return from
}

func appendOrigin(dst []byte, from origin) []byte {
	dst = appendString(dst, from.key)
	if from.key != "" {
		dst = binary.AppendUvarint(dst, from.replaced)
	}
	return dst
}

func appendUvarints(dst []byte, values ...uint64) []byte {
	for _, v := range values {
		dst = binary.AppendUvarint(dst, v)
	}
	return dst
}

func appendString(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

func appendStrings(dst []byte, list []string) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(list)))
	for _, s := range list {
		dst = appendString(dst, s)
	}
	return dst
}

func appendPairs(dst []byte, list []Pair) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(list)))
	for _, p := range list {
		dst = appendString(appendString(dst, p.Key), p.Value)
	}
	return dst
}

// specTies is added to the port of an encoded Spec if ties follow its other fields.
const specTies = 1 << 16

func appendSpec(dst []byte, s *Spec) []byte {
	port := uint64(s.Port)
	if s.hasTies() {
		port += specTies
	}
	dst = binary.AppendUvarint(appendString(appendString(dst, s.Service), s.Address), port)
	return appendTies(appendPairs(appendStrings(dst, s.Tags), s.Meta), s)
}

func (r *reader) spec() Spec {
	s := Spec{Service: r.string(), Address: r.string()}
	port := r.uvarint()
	s.Port, s.Tags, s.Meta = uint16(port), r.strings(), r.pairs()
	if port >= 2*specTies {
		r.fail()
	} else if port >= specTies {
		r.ties(&s)
	}
	return s
}

// details reads the rest of its data as the details of a lease.
func (r *reader) details() Spec {
	s := Spec{Address: r.string(), Tags: r.strings(), Meta: r.pairs()}
	if len(r.data) > 0 {
		r.ties(&s)
	}
	return s
}

// flags reads a byte in which only the bits of known may be set.
func (r *reader) flags(known byte) byte {
	b := r.byte()
	if b&^known != 0 {
		r.fail()
	}
	return b
}

func boolBit(set bool, bit byte) byte {
	if set {
		return bit
	}
	return 0
}

// appendLease appends a lease without its slot, which means nothing on another node.
func appendLease(dst []byte, l *Lease) []byte {
	dst = appendString(appendString(dst, l.NS), l.ID)
	dst = appendSpec(dst, &l.Spec)
	dst = appendString(append(dst, byte(l.State), byte(l.Resumes)), l.HeldReason)
	dst = appendUvarints(dst, l.Epoch, l.Seq, uint64(l.TTL), l.Renewals, l.Missed, l.Revision)
	return binary.AppendVarint(binary.AppendVarint(dst, l.GrantedAt), l.RenewedAt)
}

func (r *reader) lease() Lease {
	l := Lease{NS: r.string(), ID: r.string(), Spec: r.spec()}
	l.State, l.Resumes, l.HeldReason = LeaseState(r.byte()), LeaseState(r.byte()), r.string()
	l.Epoch, l.Seq, l.TTL = r.uvarint(), r.uvarint(), r.uvarint32()
	l.Renewals, l.Missed, l.Revision = r.uvarint(), r.uvarint(), r.uvarint()
	l.GrantedAt, l.RenewedAt = r.varint(), r.varint()
	return l
}

// Bits in the byte of a certificate's cause, which say what follows its other fields.
const (
	certificateRenewed    = 0x80 // RenewedAt, from rules level 1 on
	certificateEvictedBy  = 0x40 // EvictedBy, from rules level 2 on
	certificateSpec       = 0x20 // the port and the details, from PresenceRules on
	certificateWithParent = 0x10 // nothing follows
	certificateFailed     = 0x08 // Reason, from FailureRules on
)

func appendCertificate(dst []byte, c *Certificate) []byte {
	dst = appendString(appendString(appendString(dst, c.NS), c.ID), c.Service)
	follows := boolBit(c.RenewedAt != 0, certificateRenewed) | boolBit(c.EvictedBy != "", certificateEvictedBy) |
		boolBit(c.details != "", certificateSpec) | boolBit(c.WithParent, certificateWithParent) | boolBit(c.Failed, certificateFailed)
	dst = appendString(append(dst, byte(c.Cause)|follows), c.Judge)
	dst = binary.AppendVarint(dst, c.At)
	dst = appendUvarints(dst,
		c.Epoch, c.Revision, c.Term, c.LastSeq, c.LastRenewalAgeMS,
		uint64(c.TTL), c.OverdueMS, c.Missed, uint64(c.JudgeStallMS),
	)
	if c.RenewedAt != 0 {
		dst = binary.AppendVarint(dst, c.At-c.RenewedAt)
	}
	if c.EvictedBy != "" {
		dst = appendString(dst, c.EvictedBy)
	}
	if c.details != "" {
		dst = appendString(binary.AppendUvarint(dst, uint64(c.port)), string(c.details))
	}
	if c.Failed {
		dst = appendString(dst, c.Reason)
	}
	return dst
}

func (r *reader) certificate() Certificate {
	c := Certificate{NS: r.string(), ID: r.string(), Service: r.string(), Cause: Cause(r.byte()), Judge: r.string()}
	renewed, evictedBy := c.Cause&certificateRenewed != 0, c.Cause&certificateEvictedBy != 0
	hasSpec := c.Cause&certificateSpec != 0
	c.WithParent, c.Failed = c.Cause&certificateWithParent != 0, c.Cause&certificateFailed != 0
	c.Cause &^= certificateRenewed | certificateEvictedBy | certificateSpec | certificateWithParent | certificateFailed
	c.At = r.varint()
	c.Epoch, c.Revision, c.Term = r.uvarint(), r.uvarint(), r.uvarint()
	c.LastSeq, c.LastRenewalAgeMS, c.TTL = r.uvarint(), r.uvarint(), r.uvarint32()
	c.OverdueMS, c.Missed, c.JudgeStallMS = r.uvarint(), r.uvarint(), r.uvarint32()
	if renewed {
		c.RenewedAt = c.At - r.varint()
	}
	if evictedBy {
		c.EvictedBy = r.string()
	}
	if hasSpec {
		port, inner := r.uvarint16(), reader{data: r.bytes()}
		spec := inner.details()
		if spec.Port = port; inner.err() != nil {
			r.fail()
		}
		c.setSpec(&spec)
	}
	if c.Failed {
		c.Reason = r.string()
	}
	return c
}

func (r *reader) messageID() (id MessageID) {
	if len(r.data) < len(id) {
		r.fail()
		return id
	}
	copy(id[:], r.data)
	r.data = r.data[len(id):]
	return id
}

func appendMessageIDs(dst []byte, ids []MessageID) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(ids)))
	for i := range ids {
		dst = append(dst, ids[i][:]...)
	}
	return dst
}

func (r *reader) messageIDs() []MessageID { return readList(r, len(MessageID{}), r.messageID) }

// commandHead is the length of a command's length and kind.
const commandHead = 5

func appendCommands(dst []byte, commands []Command) []byte {
	dst = slices.Grow(dst, expectedBytes(commands))
	dst = binary.AppendUvarint(dst, uint64(len(commands)))
	for _, c := range commands {
		start := len(dst)
		dst = c.encode(append(dst, 0, 0, 0, 0))
		binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	}
	return dst
}

// expectedBytes returns about how many bytes the beats, grants and messages among the commands
// take. They are reserved at once, so that a large batch is not copied while it grows.
func expectedBytes(commands []Command) (n int) {
	for _, c := range commands {
		if r, ok := c.(*Renew); ok {
			n += len(r.Beats) + len(r.NS) + 2*commandHead
		} else if GrowsState(c) {
			n += c.size()
		}
	}
	if n > 0 {
		n += 64 // for the other fields of the entry
	}
	return n
}

func (r *reader) commands() []Command {
	n := r.count(commandHead)
	if n == 0 {
		return nil
	}
	commands := make([]Command, 0, n)
	for ; n > 0 && !r.bad; n-- {
		commands = append(commands, r.framedCommand())
	}
	return commands
}

// framedCommand reads the length of a command and the command.
func (r *reader) framedCommand() Command {
	if len(r.data) < commandHead {
		r.fail()
		return nil
	}
	size := uint64(binary.BigEndian.Uint32(r.data))
	if size > uint64(len(r.data)-4) {
		r.fail()
		return nil
	}
	body := reader{data: r.data[4 : 4+size : 4+size]}
	r.data = r.data[4+size:]
	if r.replayed && !body.isReplayed() {
		return nil
	}
	c := body.command()
	r.newer = max(r.newer, body.newer)
	if c == nil || body.err() != nil {
		r.fail()
	}
	return c
}

// isReplayed says whether a command has an effect in a replay: it renews leases, or
// changes how renewals are applied.
func (r *reader) isReplayed() bool {
	if len(r.data) == 0 {
		return true // the caller decodes it, which fails
	}
	kind := commandKind(r.data[0])
	return kind == kindRenew || kind == kindRenewNamed || kind == kindSetRules
}
