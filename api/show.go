package api

import (
	"bytes"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/watch"
)

// heartbeatEvery is how many heartbeats a client should send within a TTL, so that two may
// be lost.
const heartbeatEvery = 3

// showLease returns a live lease for clients. remaining is the time left by this node's
// lease clock in milliseconds, negative past the TTL.
func showLease(l *registry.Lease, remaining int64, rtt *wire.RTT) wire.Lease {
	return wire.Lease{
		NS:          l.NS,
		ID:          l.ID,
		Service:     l.Spec.Service,
		Address:     l.Spec.Address,
		Port:        int(l.Spec.Port),
		Tags:        append([]string{}, l.Spec.Tags...), // [] rather than null
		Meta:        showMeta(l.Spec.Meta),
		State:       l.State.String(),
		HeldReason:  l.HeldReason,
		WasDraining: l.Resumes == registry.Draining,
		Epoch:       l.Epoch,
		Seq:         l.Seq,
		TTLMS:       int64(l.TTL),
		ExpiresInMS: max(0, remaining),
		GrantedAt:   wire.Time(l.GrantedAt),
		RenewedAt:   wire.Time(l.RenewedAt),
		Renewals:    l.Renewals,
		Missed:      l.Missed,
		Late:        remaining < 0,
		RTTMS:       rtt,
		Revision:    l.Revision,
	}
}

func showMeta(pairs []registry.Pair) map[string]string {
	meta := make(map[string]string, len(pairs))
	for _, p := range pairs {
		meta[p.Key] = p.Value
	}
	return meta
}

func showCertificate(c *registry.Certificate) *wire.Certificate {
	if c == nil {
		return nil
	}
	return &wire.Certificate{
		NS:               c.NS,
		ID:               c.ID,
		Service:          c.Service,
		Epoch:            c.Epoch,
		Cause:            c.Cause.String(),
		At:               wire.Time(c.At),
		Revision:         c.Revision,
		Judge:            c.Judge,
		Term:             c.Term,
		LastSeq:          c.LastSeq,
		LastRenewalAgeMS: c.LastRenewalAgeMS,
		LastRenewedAt:    wire.Time(c.RenewedAt),
		TTLMS:            int64(c.TTL),
		OverdueMS:        c.OverdueMS,
		Missed:           c.Missed,
		JudgeStallMS:     uint64(c.JudgeStallMS),
		EvictedBy:        c.EvictedBy,
	}
}

// showGone returns what the certificate says about an id that is not alive.
func showGone(c *registry.Certificate) wire.Gone {
	return wire.Gone{
		NS:          c.NS,
		ID:          c.ID,
		Service:     c.Service,
		State:       c.Cause.String(), // each cause is also the name of a state
		Epoch:       c.Epoch,
		Seq:         c.LastSeq,
		TTLMS:       int64(c.TTL),
		Missed:      c.Missed,
		Revision:    c.Revision,
		Certificate: showCertificate(c),
	}
}

func showGrant(result *registry.Result) wire.Grant {
	l := result.Lease
	return wire.Grant{
		NS:               l.NS,
		ID:               l.ID,
		Epoch:            l.Epoch,
		Seq:              l.Seq,
		TTLMS:            int64(l.TTL),
		ExpiresInMS:      max(0, result.RemainingMS),
		HeartbeatEveryMS: int64(l.TTL) / heartbeatEvery,
		Revision:         result.Revision,
		Pending:          result.Pending,
		ReplacedEpoch:    result.ReplacedEpoch,
	}
}

// showRows returns the rows of a list for clients.
func (s *Server) showRows(rows []registry.Row) []wire.Lease {
	shown := make([]wire.Lease, len(rows))
	for i := range rows {
		l := rows[i].Lease()
		shown[i] = showLease(&l, rows[i].RemainingMS, s.rtts.of(l.Epoch))
		shown[i].Flapping = rows[i].Flapping
	}
	return shown
}

// showLive returns a lease with the hints that this node has about it.
func (s *Server) showLive(l *registry.Lease, replica *registry.Replica, mono time.Duration) wire.Lease {
	shown := showLease(l, replica.Remaining(l.Slot, mono), s.rtts.of(l.Epoch))
	shown.Flapping = replica.Flapping(l.NS, l.ID, replica.ClusterNow(mono))
	return shown
}

// EncodeEvent returns an event as JSON without a line break. A [watch.Hub] encodes the
// events for all watches with it.
func EncodeEvent(e *registry.Event) []byte {
	raw, err := encodeJSON(showEvent(e))
	if err != nil {
		panic("encode event: " + err.Error()) // all texts in it were checked when they arrived
	}
	return bytes.TrimSuffix(raw, []byte("\n"))
}

func showEvent(e *registry.Event) wire.Event {
	shown := wire.Event{
		Revision:    e.Revision,
		Type:        e.Type.String(),
		NS:          e.NS,
		ID:          e.ID,
		Service:     e.Service,
		Epoch:       e.Epoch,
		At:          wire.Time(e.At),
		Certificate: showCertificate(e.Certificate),
	}
	if e.Lease != nil {
		l := showLease(e.Lease, remainingAt(e.Lease, e.At), nil)
		shown.Lease = &l
	}
	return shown
}

// showWatched returns an event for one watch.
func showWatched(e *watch.Event) wire.Event {
	shown := showEvent(e.Event)
	shown.LeavesFilter = e.Leaves
	return shown
}

// remainingAt returns how many milliseconds of its TTL a lease had left at a wall-clock
// time, 0 past its TTL. The result is the same on every node.
func remainingAt(l *registry.Lease, at int64) int64 {
	if l.State == registry.Held {
		return 0
	}
	return max(0, int64(l.TTL)-max(0, at-l.RenewedAt))
}

// leaseText appends rows of a list as JSON, byte for byte as encoding/json writes a
// wire.Lease.
type leaseText struct {
	row  *registry.Row
	spec registry.Spec // of the row
	rtt  *wire.RTT     // of the row
}

// leaseColumn is a field of a lease.
type leaseColumn struct {
	name, key string // key: with a comma before it
	append    func(dst []byte, t *leaseText) []byte
}

// leaseColumns are the fields in the order of a wire.Lease.
var leaseColumns = [...]leaseColumn{
	newColumn("ns", func(dst []byte, t *leaseText) []byte { return appendString(dst, t.row.NS) }),
	newColumn("id", func(dst []byte, t *leaseText) []byte { return appendString(dst, t.row.ID()) }),
	newColumn("service", func(dst []byte, t *leaseText) []byte { return appendString(dst, t.row.Service) }),
	newColumn("address", func(dst []byte, t *leaseText) []byte { return appendString(dst, t.spec.Address) }),
	newColumn("port", func(dst []byte, t *leaseText) []byte { return strconv.AppendUint(dst, uint64(t.row.Port), 10) }),
	newColumn("tags", func(dst []byte, t *leaseText) []byte { return appendTags(dst, t.spec.Tags) }),
	newColumn("meta", func(dst []byte, t *leaseText) []byte { return appendMeta(dst, t.spec.Meta) }),
	newColumn("state", func(dst []byte, t *leaseText) []byte { return appendString(dst, t.row.State.String()) }),
	newColumn(heldReason, func(dst []byte, t *leaseText) []byte { return appendString(dst, t.row.HeldReason) }),
	newColumn(wasDraining, func(dst []byte, t *leaseText) []byte { return strconv.AppendBool(dst, t.wasDraining()) }),
	newColumn("epoch", func(dst []byte, t *leaseText) []byte { return strconv.AppendUint(dst, t.row.Epoch, 10) }),
	newColumn("seq", func(dst []byte, t *leaseText) []byte { return strconv.AppendUint(dst, t.row.Seq, 10) }),
	newColumn("ttl_ms", func(dst []byte, t *leaseText) []byte { return strconv.AppendUint(dst, uint64(t.row.TTL), 10) }),
	newColumn("expires_in_ms", func(dst []byte, t *leaseText) []byte { return strconv.AppendInt(dst, max(0, t.row.RemainingMS), 10) }),
	newColumn("granted_at", func(dst []byte, t *leaseText) []byte { return appendTime(dst, t.row.GrantedAt) }),
	newColumn("renewed_at", func(dst []byte, t *leaseText) []byte { return appendTime(dst, t.row.RenewedAt) }),
	newColumn("renewals", func(dst []byte, t *leaseText) []byte { return strconv.AppendUint(dst, t.row.Renewals, 10) }),
	newColumn("missed", func(dst []byte, t *leaseText) []byte { return strconv.AppendUint(dst, t.row.Missed, 10) }),
	newColumn("late", func(dst []byte, t *leaseText) []byte { return strconv.AppendBool(dst, t.row.RemainingMS < 0) }),
	newColumn("flapping", func(dst []byte, t *leaseText) []byte { return strconv.AppendBool(dst, t.row.Flapping) }),
	newColumn("rtt_ms", func(dst []byte, t *leaseText) []byte { return appendRTT(dst, t.rtt) }),
	newColumn("revision", func(dst []byte, t *leaseText) []byte { return strconv.AppendUint(dst, t.row.Revision, 10) }),
}

// These fields are left out of a whole lease when they are empty.
const (
	heldReason  = "held_reason"
	wasDraining = "was_draining"
)

func (t *leaseText) wasDraining() bool { return t.row.Resumes == registry.Draining }

// omits reports whether a field is left out of the whole lease.
func (t *leaseText) omits(name string) bool {
	return name == heldReason && t.row.HeldReason == "" || name == wasDraining && !t.wasDraining()
}

func newColumn(name string, f func([]byte, *leaseText) []byte) leaseColumn {
	return leaseColumn{name: name, key: `,"` + name + `":`, append: f}
}

// columnsOf returns the columns of these fields, nil for all.
func columnsOf(fields []string) []leaseColumn {
	if fields == nil {
		return nil
	}
	columns := make([]leaseColumn, len(fields))
	for i, name := range fields {
		columns[i] = leaseColumns[slices.IndexFunc(leaseColumns[:], func(c leaseColumn) bool { return c.name == name })]
	}
	return columns
}

// setRow sets the row that the next call appends.
func (t *leaseText) setRow(row *registry.Row, rtt *wire.RTT) {
	t.row, t.rtt = row, rtt
	row.Spec(&t.spec)
}

// appendAll appends a lease with all its fields.
func (t *leaseText) appendAll(dst []byte) []byte {
	start := len(dst)
	for i := range leaseColumns {
		if c := &leaseColumns[i]; !t.omits(c.name) {
			dst = c.append(append(dst, c.key...), t)
		}
	}
	dst[start] = '{'
	return append(dst, '}')
}

// appendColumns appends a lease with some of its fields, of which there is at least one.
func (t *leaseText) appendColumns(dst []byte, columns []leaseColumn) []byte {
	start := len(dst)
	for i := range columns {
		dst = columns[i].append(append(dst, columns[i].key...), t)
	}
	dst[start] = '{'
	return append(dst, '}')
}

func appendTags(dst []byte, tags []string) []byte {
	dst = append(dst, '[')
	for i, tag := range tags {
		dst = appendString(codec.AppendComma(dst, i), tag)
	}
	return append(dst, ']')
}

// appendMeta appends pairs as an object with sorted, unique names, as a map is encoded.
func appendMeta(dst []byte, pairs []registry.Pair) []byte {
	for i := 1; i < len(pairs); i++ {
		if strings.Compare(pairs[i-1].Key, pairs[i].Key) >= 0 {
			return appendAny(dst, showMeta(pairs))
		}
	}
	dst = append(dst, '{')
	for i := range pairs {
		dst = append(appendString(codec.AppendComma(dst, i), pairs[i].Key), ':')
		dst = appendString(dst, pairs[i].Value)
	}
	return append(dst, '}')
}

// appendString appends a string as package encoding/json writes it.
func appendString(dst []byte, text string) []byte {
	for i := range len(text) {
		if b := text[i]; b < ' ' || b >= 0x7f || b == '"' || b == '\\' {
			return appendAny(dst, text)
		}
	}
	dst = append(dst, '"')
	dst = append(dst, text...)
	return append(dst, '"')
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
	text, err := encodeJSON(v)
	if err != nil {
		text, _ = json.Marshal(nil)
		return append(dst, text...)
	}
	return append(dst, text[:len(text)-len("\n")]...)
}
