package render

import (
	"bytes"
	"cmp"
	"sync"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

var eventBuffers = sync.Pool{New: func() any { return new([]byte) }}

// EncodeEvent returns an event as JSON without a line break. A [watch.Hub] encodes the
// events for all watches with it.
// It writes the same bytes as encoding/json does for Event.
func EncodeEvent(e *history.Event) []byte {
	buffer := eventBuffers.Get().(*[]byte)
	defer eventBuffers.Put(buffer)
	b := appendUint((*buffer)[:0], `{"revision":`, e.Revision)
	b = appendText(b, `,"type":`, e.Type.String())
	b = appendIdentity(append(b, ','), e.NS, e.ID, e.Service, e.Epoch)
	b = appendTime(append(b, `,"at":`...), e.At)
	if e.Lease != nil {
		l := NewRows()
		l.shown = mapLease(e.Lease, remainingAt(e.Lease, e.At), nil)
		b = l.appendShown(append(b, `,"lease":`...), leaseColumns, &e.Lease.Spec)
		l.Release()
	}
	if e.EndRecord != nil {
		spec, _ := e.EndRecord.Spec()
		shown := mapCertificate(e.EndRecord, &spec)
		b = appendCertificate(append(b, `,"certificate":`...), &shown, &spec)
	}
	if l := cmp.Or(e.Lease, e.Before); l != nil {
		b = appendOptional(b, `,"owner":`, l.Spec.Owner)
	}
	b = appendFlag(b, `,"owner_first":true`, e.OwnerFirst)
	b = appendFlag(b, `,"owner_last":true`, e.OwnerLast)
	*buffer = append(b, '}')
	return bytes.Clone(*buffer)
}

// appendCertificate appends c with the tags and meta of spec.
func appendCertificate(b []byte, c *wire.Certificate, spec *lease.Spec) []byte {
	b = appendIdentity(append(b, '{'), c.NS, c.ID, c.Service, c.Epoch)
	b = appendText(b, `,"cause":`, c.Cause)
	b = appendTime(append(b, `,"at":`...), int64(c.At))
	b = appendUint(b, `,"revision":`, c.Revision)
	b = appendText(b, `,"judge":`, c.Judge)
	b = appendUint(b, `,"term":`, c.Term)
	b = appendUint(b, `,"last_seq":`, c.LastSeq)
	b = appendUint(b, `,"last_renewal_age_ms":`, c.LastRenewalAgeMS)
	if c.LastRenewedAt != 0 {
		b = appendTime(append(b, `,"last_renewed_at":`...), int64(c.LastRenewedAt))
	}
	b = appendInt(b, `,"ttl_ms":`, c.TTLMS)
	b = appendUint(b, `,"overdue_ms":`, c.OverdueMS)
	b = appendUint(b, `,"missed":`, c.Missed)
	b = appendUint(b, `,"judge_stall_ms":`, c.JudgeStallMS)
	b = appendOptional(b, `,"evicted_by":`, c.EvictedBy)
	b = appendOptional(b, `,"address":`, c.Address)
	if c.Port != 0 {
		b = appendInt(b, `,"port":`, int64(c.Port))
	}
	if len(spec.Tags) > 0 {
		b = appendTags(append(b, `,"tags":`...), spec.Tags)
	}
	if len(spec.Meta) > 0 {
		b = appendMeta(append(b, `,"meta":`...), spec.Meta)
	}
	b = appendOptional(b, `,"owner":`, c.Owner)
	if c.Parent != nil {
		b = appendAny(append(b, `,"parent":`...), c.Parent)
	}
	b = appendFlag(b, `,"with_parent":true`, c.WithParent)
	b = appendFlag(b, `,"failed":true`, c.Failed)
	b = appendOptional(b, `,"reason":`, c.Reason)
	b = appendFlag(b, `,"pinged":true`, c.Pinged)
	if c.Check != nil {
		b = appendAny(append(b, `,"check":`...), c.Check)
	}
	b = appendFlag(b, `,"contends":true`, c.Contends)
	return append(b, '}')
}

func appendIdentity(b []byte, ns, id, service string, epoch uint64) []byte {
	b = appendText(appendText(b, `"ns":`, ns), `,"id":`, id)
	return appendUint(appendText(b, `,"service":`, service), `,"epoch":`, epoch)
}

func appendText(b []byte, before, text string) []byte {
	return AppendString(append(b, before...), text)
}

// appendOptional and appendFlag append a member that has the option omitempty.
func appendOptional(b []byte, before, text string) []byte {
	if text == "" {
		return b
	}
	return appendText(b, before, text)
}

func appendFlag(b []byte, member string, set bool) []byte {
	if !set {
		return b
	}
	return append(b, member...)
}
