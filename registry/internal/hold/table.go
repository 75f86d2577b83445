// Package hold keeps the holds of protection: the periods during which the overdue leases of a scope
// are held instead of expired.
//
// A scope is a service or, with service "", a namespace without those of its services that have a
// hold of their own. Every held lease is under a hold. The [Table] keeps its holds in the digest and
// in the persisted state.
package hold

import (
	"fmt"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/record"
)

// Limits of a hold, which no command can exceed.
const (
	MaxMS     = 7 * 24 * 60 * 60 * 1000 // for its length, and for its rest
	MaxReason = 256                     // bytes
)

// keyPrefix begins the key of a hold's record.
const keyPrefix = "hold"

// Hold says that too many leases of a scope fell silent at once. It lasts as long as leases are
// held, but at most until Ends. After a hold has reached Ends or was released, no lease of the scope
// is held again until Rests.
type Hold struct {
	NS, Service        string
	Reason             string
	Since, Ends, Rests uint64 // cluster milliseconds
	stored             bool
}

// HasEnded reports whether the hold has ended and rests.
func (h *Hold) HasEnded(clusterMS uint64) bool { return clusterMS >= h.Ends }

func (h *Hold) digest() uint64 {
	d := digest.MixString(digest.MixString(h.Since, h.NS), h.Service)
	return digest.Mix(digest.Mix(digest.MixString(d, h.Reason), h.Ends), h.Rests)
}

// Leases counts held leases.
type Leases interface {
	// HeldIn returns how many leases of a service are held, or with "" of a whole namespace.
	HeldIn(ns, service string) int
}

type scope struct{ ns, service string }

// Table has the holds of all namespaces.
type Table struct {
	core      *core.State
	leases    Leases
	byScope   map[scope]*Hold
	unflushed record.Changes
}

// New returns an empty table.
func New(shared *core.State, leases Leases) *Table {
	return &Table{core: shared, leases: leases, byScope: make(map[scope]*Hold)}
}

// Len returns the number of holds, including those that rest.
func (t *Table) Len() int { return len(t.byScope) }

// All returns the holds in no particular order.
func (t *Table) All() []*Hold {
	var all []*Hold
	for _, h := range t.byScope {
		all = append(all, h)
	}
	return all
}

// Of returns the hold that applies to the leases of a service, or nil: its own, or its namespace's.
func (t *Table) Of(ns, service string) *Hold {
	if h := t.byScope[scope{ns, service}]; h != nil {
		return h
	}
	return t.byScope[scope{ns: ns}]
}

// HeldUnder returns the number of leases under a hold.
func (t *Table) HeldUnder(h *Hold) int {
	held := t.leases.HeldIn(h.NS, h.Service)
	if h.Service != "" {
		return held
	}
	for other := range t.byScope {
		if other.ns == h.NS && other.service != "" {
			held -= t.leases.HeldIn(other.ns, other.service)
		}
	}
	return held
}

// Begin adds the hold of a scope that has none. It lasts at most lengthMS, and then rests for restMS.
func (t *Table) Begin(ns, service, reason string, lengthMS, restMS uint64) {
	ends := t.core.ClusterMS + min(lengthMS, MaxMS)
	t.put(&Hold{
		NS: ns, Service: service, Reason: reason[:min(len(reason), MaxReason)],
		Since: t.core.ClusterMS, Ends: ends, Rests: ends + min(restMS, MaxMS),
	})
}

// Release ends the hold of one service, or with "" all holds of a namespace. Their rest begins.
func (t *Table) Release(ns, service string) {
	released := scope{ns, service}
	if h := t.Of(ns, service); h != nil && h.Service != service && t.leases.HeldIn(ns, service) > 0 {
		own := *h // the service gets a copy of its namespace's hold, which can end alone
		own.Service, own.stored = service, false
		t.put(&own)
	}
	for name, h := range t.byScope {
		if name == released || service == "" && name.ns == ns {
			t.end(h)
		}
	}
}

func (t *Table) end(h *Hold) {
	if h.HasEnded(t.core.ClusterMS) {
		return
	}
	rest := h.Rests - h.Ends
	t.core.Sum -= h.digest()
	h.Ends, h.Rests = t.core.ClusterMS, t.core.ClusterMS+rest
	t.core.Sum += h.digest()
	t.unflushed.Note(h.NS, h.Service, h.stored)
}

// DropEmpty removes the holds of a service and of its namespace if no lease is held under them any
// more. They ended before their time, so the scope does not rest and a new hold may begin at once.
func (t *Table) DropEmpty(ns, service string) {
	for _, name := range [...]scope{{ns, service}, {ns: ns}} {
		if h := t.byScope[name]; h != nil && !h.HasEnded(t.core.ClusterMS) && t.leases.HeldIn(h.NS, h.Service) == 0 {
			t.drop(h)
		}
	}
}

// EndEntry removes the holds whose rest is over.
func (t *Table) EndEntry() {
	for _, h := range t.byScope {
		if t.core.ClusterMS >= h.Rests && t.leases.HeldIn(h.NS, h.Service) == 0 {
			t.drop(h)
		}
	}
}

func (t *Table) put(h *Hold) {
	t.byScope[scope{h.NS, h.Service}] = h
	t.core.Sum += h.digest()
	if !h.stored {
		t.unflushed.Note(h.NS, h.Service, false)
	}
}

func (t *Table) drop(h *Hold) {
	delete(t.byScope, scope{h.NS, h.Service})
	t.core.Sum -= h.digest()
	t.unflushed.Note(h.NS, h.Service, h.stored)
}

// FlushSize returns about how many bytes Flush would write.
func (t *Table) FlushSize() int { return t.unflushed.Size() }

// Flush writes the holds that changed since the last Flush.
func (t *Table) Flush(w *record.Writer) {
	t.unflushed.Flush(w, keyPrefix, func(ns, service string) []byte {
		h := t.byScope[scope{ns, service}]
		if h == nil {
			return nil
		}
		h.stored = true
		return record.AppendString(record.AppendUvarints([]byte{record.Version}, h.Since, h.Ends, h.Rests), h.Reason)
	})
}

// Load adds a record of KindMeta, or returns false if it is not a hold's. r is past the version byte.
func (t *Table) Load(key string, r record.Reader) (bool, error) {
	ns, service, ok := record.CutNamedKey(key, keyPrefix)
	if !ok {
		return false, nil
	}
	t.put(&Hold{NS: ns, Service: service, Since: r.Uvarint(), Ends: r.Uvarint(), Rests: r.Uvarint(), Reason: r.Text(), stored: true})
	return true, r.Err()
}

// Loaded ends a load, and checks the times of the holds.
func (t *Table) Loaded() error {
	for _, h := range t.byScope {
		if h.Since > h.Ends || h.Ends > h.Rests || h.Since > t.core.ClusterMS {
			return fmt.Errorf("hold of %q %q: %w", h.NS, h.Service, record.ErrInconsistent)
		}
	}
	return nil
}

// Digest computes the table's share of core.State.Sum from all holds. It is for tests.
func (t *Table) Digest() (sum uint64) {
	for _, h := range t.byScope {
		sum += h.digest()
	}
	return sum
}
