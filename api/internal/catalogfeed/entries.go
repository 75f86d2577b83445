// Package catalogfeed makes the pages of GET /v1/catalog from the replica: listings, and the
// changes after a revision.
package catalogfeed

import (
	"encoding/json"
	"reflect"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// A page ends with the entry that reaches one of these limits.
const (
	maxPageEntries = wire.MaxLimit
	maxPageBytes   = 1 << 20
)

// viewStep is how many leases or events are read under one lock of the replica.
const viewStep = 256

// tally adds up entries.
type tally struct{ entries, bytes int }

func (t *tally) add(e *wire.CatalogEntry, n int) {
	size := len(e.Key) + len(e.ID) + len(e.Record)
	if l := e.Lease; l != nil {
		size += len(l.Service) + len(l.Address) + len(l.HeldReason) + len(l.Parent)
		for _, tag := range l.Tags {
			size += len(tag)
		}
		for key, value := range l.Meta {
			size += len(key) + len(value)
		}
	}
	t.entries, t.bytes = t.entries+n, t.bytes+n*size
}

func (t tally) fillsPage() bool { return t.entries >= maxPageEntries || t.bytes >= maxPageBytes }

// isShown tells whether the catalog has an entry for a lease. l may be nil.
func isShown(l *lease.Lease) bool {
	switch {
	case l == nil || l.ByTicket() || inFreeTextRoom(l):
		return false
	case catalog.IsRecordNS(l.NS):
		return !strings.HasPrefix(l.ID, catalog.TimerPrefix) && !catalog.HasWatchedRecord(l)
	}
	return l.Spec.Service != "" && l.Spec.Address != "" || catalog.IsMarked(l) || l.Spec.Service == catalog.AgentService
}

func inFreeTextRoom(l *lease.Lease) bool {
	return l.Spec.Owner != "" && catalog.LeaseService(l.Spec.Service) != l.Spec.Service
}

// entryOf returns the entry of a lease that is shown.
func entryOf(l *lease.Lease) wire.CatalogEntry {
	e := wire.CatalogEntry{Revision: l.Revision, Epoch: l.Epoch}
	if catalog.IsRecordNS(l.NS) {
		e.Key, e.Record = l.ID, json.RawMessage(l.Spec.Address)
	} else {
		e.ID, e.Lease = l.ID, showLease(l)
	}
	return e
}

func showLease(l *lease.Lease) *wire.CatalogLease {
	shown := &wire.CatalogLease{
		Service: l.Spec.Service, Address: l.Spec.Address, Port: l.Spec.Port, Tags: l.Spec.Tags, HeldReason: l.HeldReason,
		Draining: l.State == lease.Draining || l.Resumes == lease.Draining, Parent: l.Spec.Parent.ID,
	}
	if len(l.Spec.Meta) > 0 {
		shown.Meta = make(map[string]string, len(l.Spec.Meta))
	}
	for _, p := range l.Spec.Meta {
		shown.Meta[p.Key] = p.Value
	}
	return shown
}

// change is what an event means for the catalog of a namespace.
type change struct {
	ns string
	wire.CatalogEntry
}

// changeOf returns false for an event that leaves the catalog as it is.
func changeOf(e *history.Event) (c change, changes bool) {
	ns, isRecord := strings.CutPrefix(e.NS, catalog.RecordNS(""))
	was := isShown(e.Before)
	switch {
	case isShown(e.Lease):
		c.CatalogEntry = entryOf(e.Lease)
		// The state counts by itself, because a child has no held reason once the hold of its parent is over.
		if was && !isRecord && e.Before.Epoch == c.Epoch && e.Before.State == e.Lease.State && reflect.DeepEqual(showLease(e.Before), c.Lease) {
			return c, false
		}
	case !was:
		return c, false
	case isRecord:
		c.Key = e.ID
	default:
		c.ID = e.ID
	}
	silent := e.Type == history.EventExpired || e.Type == history.EventHeld
	if silent && was && !strings.HasPrefix(c.Key, catalog.SessionPrefix) {
		c.MissedTTLMS = int64(e.Before.TTL)
	}
	c.ns, c.Revision = ns, e.Revision
	return c, true
}
