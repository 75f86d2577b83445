package status

import (
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
)

// The kinds under which a roster marks the leases and the records of the catalog that may have a bad check.
const (
	suspectLease  = "suspect lease"
	suspectRecord = "suspect record"
)

// suspect is the id of such a lease, or the key of such a record.
type suspect string

func (s suspect) listedAs() string { return string(s) }

func (n *roster) readSuspectLease(id string) (_ suspect, isBad bool) {
	n.replay.read(func(r *registry.Replica) {
		l, _ := r.Leases().Get(n.name, id)
		_, isBad = badCheckOfLease(&l)
	})
	return suspect(id), isBad
}

func (n *roster) readSuspectRecord(recordKey string) (_ suspect, mayBeBad bool) {
	n.replay.read(func(r *registry.Replica) {
		stored, _ := r.Leases().Get(catalog.RecordNS(n.name), recordKey)
		mayBeBad = catalog.MayHaveBadCheck(&stored)
	})
	return suspect(recordKey), mayBeBad
}
