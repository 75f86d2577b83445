package status

import (
	"cmp"
	"encoding/json"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/tables"
)

// whyDraining returns the reason of a lease that drains.
func whyDraining(r *registry.Replica, l *lease.Lease) string {
	var kept wire.Drain
	if r.Tables().KeepsDrain(l.NS, l.ID) {
		_ = json.Unmarshal([]byte(r.Tables().Get(tables.Key{Table: tables.Drains, NS: l.NS, Name: l.ID})), &kept) // it only adds details
		return withNote(cmp.Or(words.Line(kept.Author, maxReason), "an operator")+" keeps it out of traffic", kept.Reason)
	}

	if reason := maintenanceIn(recordInMaintenance(r, l.NS, catalog.ServicePrefix+l.ID)); reason != "" {
		return reason
	}
	if machine := catalog.MachineName(l.Spec.Parent.ID); machine != "" {
		if reason := maintenanceIn(recordInMaintenance(r, l.NS, catalog.NodeKey(machine))); reason != "" {
			return "its machine " + machine + " is " + reason
		}
	}
	return "it takes no new work"
}

// recordInMaintenance returns a record of the catalog, or nil if it cannot be in maintenance. That spares lists the
// decoding of nearly all records.
func recordInMaintenance(r *registry.Replica, ns, key string) *catalog.Record {
	l, _ := r.Leases().Get(catalog.RecordNS(ns), key)
	if !strings.Contains(l.Spec.Address, catalog.NodeMaintenance) && !strings.Contains(l.Spec.Address, catalog.MaintenancePrefix) {
		return nil
	}
	return catalog.DecodeRecord(&l)
}

// maintenanceIn returns words such as "in maintenance: new disks", or "". The record may be nil.
func maintenanceIn(record *catalog.Record) string {
	if record == nil {
		return ""
	}

	for _, c := range record.Checks {
		if c.IsMaintenance() {
			return withNote("in maintenance", c.Notes)
		}
	}
	return ""
}

// withNote appends a text from a client, if there is one.
func withNote(text, note string) string {
	return strings.TrimSuffix(text+": "+words.Line(note, maxReason), ": ")
}

// joinReasons joins two reasons, either of which may be empty.
func joinReasons(first, second string) string {
	if first == "" || second == "" {
		return first + second
	}
	return first + "; " + second
}
