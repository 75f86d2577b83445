package mailwatch

import (
	"cmp"
	"maps"
	"runtime"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
)

// failingForMS is how long a message may fail before that is trouble.
const failingForMS = 60_000

// name identifies a mailbox or a fleet.
type name struct{ ns, id string }

func (n name) compare(other name) int {
	return cmp.Or(cmp.Compare(n.ns, other.ns), cmp.Compare(n.id, other.id))
}

// mailbox is the mail of an id, together with the mail that waits for an owner of that name.
type mailbox struct {
	name
	reader   incident.Member // from its lease, or else from its end record
	isKnown  bool            // it has one of those
	isDevice bool
	stem     string // of its id

	failing, dead, expired fault
	held                   int  // the messages behind a failing one
	beginsToFail           bool // a message fails, but not yet for failingForMS
}

// fault is one kind of trouble of one mailbox. It is zero if the mailbox does not have it.
type fault struct {
	mail.Fault
	at int64 // the cluster time at which it became trouble, or at which its latest message did
}

func (f *fault) exists() bool { return f.Count > 0 }

func (b *mailbox) faults() [3]*fault { return [...]*fault{&b.failing, &b.dead, &b.expired} }

func (b *mailbox) wire() wire.IncidentMailbox {
	return wire.IncidentMailbox{ID: b.id, Failing: b.failing.Count, Held: b.held, Dead: b.dead.Count, Expired: b.expired.Count}
}

func (b *mailbox) inTrouble() bool { return b.wire().InTrouble() }

// forgetUntil drops the faults that a dismissal at a cluster time has covered.
func (b *mailbox) forgetUntil(dismissedAt int64) {
	for _, f := range b.faults() {
		if f.at <= dismissedAt {
			*f = fault{}
		}
	}
	if !b.failing.exists() {
		b.held = 0
	}
}

// scan returns the mailboxes that have trouble or a failed message, by name.
func scan(view ledger.View) []*mailbox {
	boxes := map[name]*mailbox{}

	var troubles []mail.Trouble
	for position, more := 0, true; more; runtime.Gosched() { // renewals go first
		view(func(r *registry.Replica, mono time.Duration) {
			if r.Rules() < core.ReliableMailRules {
				more = false
				return
			}

			troubles, position, more = r.Mail().ScanTroubles(position, r.ClusterNow(mono), troubles[:0])
			for i := range troubles {
				n := name{troubles[i].NS, troubles[i].ID}
				if boxes[n] == nil {
					boxes[n] = newMailbox(r, n)
				}
				boxes[n].add(&troubles[i], int64(r.ClusterNow(mono)))
			}
		})
	}

	for _, b := range boxes {
		b.stem = stemOf(b.id, b.isDevice)
	}
	return slices.SortedFunc(maps.Values(boxes), func(a, b *mailbox) int { return a.compare(b.name) })
}

func newMailbox(r *registry.Replica, n name) *mailbox {
	spec, known := r.Query().LatestSpec(n.ns, n.id)
	b := &mailbox{name: n, reader: incident.NewMember(n.id, spec.Service, spec.Parent.ID, spec.Tags), isKnown: known, isDevice: spec.Kind(n.id) == lease.Device}

	if !known {
		owner, _ := r.Presence().OwnerTraits(n.ns, n.id)
		b.isDevice = owner.IsDevice
	}
	return b
}

// add adds one entry of a scan. A device can have two.
func (b *mailbox) add(t *mail.Trouble, now int64) {
	dated := func(f mail.Fault) fault { return fault{Fault: f, at: max(1, now-int64(f.AgeMS))} }

	if t.Failing.Count > 0 && t.Failing.AgeMS >= failingForMS {
		b.failing = dated(t.Failing)
		b.failing.at += failingForMS
		b.held = t.Held
	} else if t.Failing.Count > 0 {
		b.beginsToFail = true
	}

	if t.Dead.Count > 0 {
		b.dead = dated(t.Dead)
	}

	if t.Unread.Count > 0 {
		count := b.expired.Count + t.Unread.Count
		if unread := dated(t.Unread); unread.at >= b.expired.at {
			b.expired = unread
		}
		b.expired.Count = count
	}
}
