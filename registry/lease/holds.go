package lease

import (
	"fmt"

	"github.com/rollcall/rollcall/registry/internal/digest"
	"github.com/rollcall/rollcall/registry/record"
)

// Limits of a hold, which no command can exceed.
const (
	MaxHoldMS     = 7 * 24 * 60 * 60 * 1000 // for its length, and for its rest
	MaxHoldReason = 256                     // bytes
)

// holdPrefix begins the key of a hold's record.
const holdPrefix = "hold"

// Hold is a period during which the overdue leases of a scope are held instead of expired, because too
// many of them fell silent at once. A scope is a service or, with service "", a namespace except for
// the services that have a hold of their own. Every held lease is under a hold.
//
// A hold lasts as long as leases are held, but at most until Ends. After it has reached Ends or was
// released, it rests: no lease of the scope is held again until Rests.
type Hold struct {
	NS, Service        string
	Reason             string
	Since, Ends, Rests uint64 // cluster milliseconds
	stored             bool
}

// HasEnded reports whether the hold has ended and rests.
func (h *Hold) HasEnded(clusterMS uint64) bool { return clusterMS >= h.Ends }

func (h *Hold) digest() uint64 {
	d := digest.MixString(h.Since, h.NS)
	d = digest.MixString(d, h.Service)
	d = digest.MixString(d, h.Reason)
	d = digest.Mix(d, h.Ends)
	return digest.Mix(d, h.Rests)
}

type holdScope struct{ ns, service string }

// HoldOf returns the hold that applies to the leases of a service, or nil: its own, or its namespace's.
func (r *Reader) HoldOf(ns, service string) *Hold {
	if h := r.holds[holdScope{ns, service}]; h != nil {
		return h
	}
	return r.holds[holdScope{ns: ns}]
}

// heldUnder returns the number of leases under a hold.
func (r *Reader) heldUnder(h *Hold) int {
	held := r.HeldIn(h.NS, h.Service)
	if h.Service != "" {
		return held
	}

	for other := range r.holds {
		if other.ns == h.NS && other.service != "" {
			held -= r.HeldIn(other.ns, other.service)
		}
	}
	return held
}

// BeginHold adds the hold of a scope that has none. It lasts at most lengthMS, and then rests for restMS.
func (t *Table) BeginHold(ns, service, reason string, lengthMS, restMS uint64) {
	ends := t.core.ClusterMS + min(lengthMS, MaxHoldMS)
	t.putHold(&Hold{
		NS:      ns,
		Service: service,
		Reason:  reason[:min(len(reason), MaxHoldReason)],
		Since:   t.core.ClusterMS,
		Ends:    ends,
		Rests:   ends + min(restMS, MaxHoldMS),
	})
}

// ReleaseHolds ends the hold of one service, or with "" all holds of a namespace. Their rest begins.
func (t *Table) ReleaseHolds(ns, service string) {
	// A service that is held under its namespace's hold gets a copy of that hold, which can end alone.
	current := t.HoldOf(ns, service)
	if current != nil && current.Service != service && t.HeldIn(ns, service) > 0 {
		own := *current
		own.Service = service
		own.stored = false
		t.putHold(&own)
	}

	for scope, h := range t.holds {
		if scope.ns == ns && (service == "" || scope.service == service) {
			t.endHold(h)
		}
	}
}

func (t *Table) endHold(h *Hold) {
	if h.HasEnded(t.core.ClusterMS) {
		return
	}

	rest := h.Rests - h.Ends
	t.core.Sum -= h.digest()
	h.Ends = t.core.ClusterMS
	h.Rests = h.Ends + rest
	t.core.Sum += h.digest()
	t.unflushed.holds.Note(h.NS, h.Service, h.stored)
}

// DropEmptyHolds removes the holds of a service and of its namespace if no lease is held under them any
// more. They ended before their time, so the scope does not rest and a new hold may begin at once.
func (t *Table) DropEmptyHolds(ns, service string) {
	for _, scope := range [...]holdScope{{ns, service}, {ns: ns}} {
		h := t.holds[scope]
		if h != nil && !h.HasEnded(t.core.ClusterMS) && t.HeldIn(h.NS, h.Service) == 0 {
			t.dropHold(h)
		}
	}
}

// DropRestedHolds removes the holds whose rest is over.
func (t *Table) DropRestedHolds() {
	for _, h := range t.holds {
		if t.core.ClusterMS >= h.Rests && t.HeldIn(h.NS, h.Service) == 0 {
			t.dropHold(h)
		}
	}
}

func (t *Table) putHold(h *Hold) {
	t.holds[holdScope{h.NS, h.Service}] = h
	t.core.Sum += h.digest()
	if !h.stored {
		t.unflushed.holds.Note(h.NS, h.Service, false)
	}
}

func (t *Table) dropHold(h *Hold) {
	delete(t.holds, holdScope{h.NS, h.Service})
	t.core.Sum -= h.digest()
	t.unflushed.holds.Note(h.NS, h.Service, h.stored)
}

// flushHolds writes the holds that changed since the last Flush.
func (t *Table) flushHolds(w *record.Writer) {
	t.unflushed.holds.Flush(w, holdPrefix, func(ns, service string) []byte {
		h := t.holds[holdScope{ns, service}]
		if h == nil {
			return nil
		}
		h.stored = true

		dst := []byte{record.Version}
		dst = record.AppendUvarints(dst, h.Since, h.Ends, h.Rests)
		return record.AppendString(dst, h.Reason)
	})
}

// loadHold adds a record of KindMeta, or returns false if it is not a hold's. r is past the version byte.
func (t *Table) loadHold(key string, r record.Reader) (bool, error) {
	ns, service, ok := record.CutNamedKey(key, holdPrefix)
	if !ok {
		return false, nil
	}

	t.putHold(&Hold{
		NS:      ns,
		Service: service,
		Since:   r.Uvarint(),
		Ends:    r.Uvarint(),
		Rests:   r.Uvarint(),
		Reason:  r.Text(),
		stored:  true,
	})
	return true, r.Err()
}

// checkHolds checks the times of the loaded holds, and that every held lease has one.
func (t *Table) checkHolds() error {
	for _, h := range t.holds {
		if h.Since > h.Ends || h.Ends > h.Rests || h.Since > t.core.ClusterMS {
			return fmt.Errorf("hold of %q %q: %w", h.NS, h.Service, record.ErrInconsistent)
		}
	}

	for _, g := range t.Groups() {
		if g.Held > 0 && t.HoldOf(g.NS(), g.Service) == nil {
			return fmt.Errorf("service %q has held leases but no hold: %w", g.Service, record.ErrInconsistent)
		}
	}
	return nil
}
