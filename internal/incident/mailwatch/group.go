package mailwatch

import (
	"cmp"
	"math"

	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
)

// grouping sorts mailboxes into fleets.
type grouping struct {
	fleets []*fleet // those with an incident first
	byName map[name]*fleet
	perNS  map[string]int

	// A mailbox stays in the fleet of its incident, although its service is forgotten with its end record.
	homes map[name]*fleet

	// The cluster times of the latest dismissals.
	dismissedFleets    map[name]int64
	dismissedMailboxes map[name]int64
}

// group returns the fleets that have trouble which nobody has dismissed.
func group(boxes []*mailbox, stored *ledger.Snapshot) (inTrouble []*fleet) {
	if len(boxes) == 0 {
		return nil
	}

	g := grouping{
		byName:             map[name]*fleet{},
		perNS:              map[string]int{},
		homes:              map[name]*fleet{},
		dismissedFleets:    map[name]int64{},
		dismissedMailboxes: map[name]int64{},
	}
	g.readOpen(stored.Records)
	g.readDismissals(stored.Ended, earliestFault(boxes))

	guessServices(boxes)
	for _, b := range boxes {
		g.place(b)
	}
	for _, b := range boxes {
		if f := g.byName[name{b.ns, b.fleetName()}]; f != nil && b.beginsToFail {
			f.beginning = append(f.beginning, b)
		}
	}

	for _, f := range g.fleets {
		if len(f.boxes) > 0 {
			inTrouble = append(inTrouble, f)
		}
	}
	return inTrouble
}

func earliestFault(boxes []*mailbox) int64 {
	earliest := int64(math.MaxInt64)
	for _, b := range boxes {
		for _, f := range b.faults() {
			if f.exists() {
				earliest = min(earliest, f.at)
			}
		}
	}
	return earliest
}

func (g *grouping) readOpen(records []*incident.Incident) {
	for _, in := range records {
		if in.Finding.Mail == nil {
			continue
		}

		f := g.add(name{in.NS, in.Subject.Name})
		f.incident = in.ID
		f.service = in.Service
		f.previous = *in.Finding.Mail

		for _, b := range f.previous.Mailboxes {
			if b.InTrouble() {
				g.homes[name{in.NS, b.ID}] = f
			}
		}
	}
}

// readDismissals reads the dismissals that can cover a fault at or after a cluster time.
func (g *grouping) readDismissals(ended []*incident.Incident, since int64) {
	for _, in := range ended {
		at := in.DismissedAt()
		if in.Finding.Mail == nil || at < since {
			continue
		}

		n := name{in.NS, in.Subject.Name}
		g.dismissedFleets[n] = max(g.dismissedFleets[n], at)

		for _, b := range in.Finding.Mail.Mailboxes {
			n := name{in.NS, b.ID}
			g.dismissedMailboxes[n] = max(g.dismissedMailboxes[n], at)
		}
	}
}

// place adds a mailbox to its fleet, unless it has no trouble that came after a dismissal.
func (g *grouping) place(b *mailbox) {
	own := name{b.ns, b.fleetName()}
	f := cmp.Or(g.homes[b.name], g.byName[own])

	n := own
	if f != nil {
		n = f.name
	} else if g.perNS[b.ns] >= maxFleetsPerNS || len(g.fleets) >= maxFleets {
		n = name{b.ns, variousIDs}
	}

	b.forgetUntil(max(g.dismissedFleets[own], g.dismissedFleets[n], g.dismissedMailboxes[b.name]))
	if !b.inTrouble() {
		return
	}

	f = g.add(n)
	f.boxes = append(f.boxes, b)
	if b.reader.Service == n.id {
		f.service = n.id
	}
}

// add returns the fleet with a name, which it creates if need be.
func (g *grouping) add(n name) *fleet {
	if g.byName[n] == nil {
		g.byName[n] = &fleet{name: n}
		g.fleets = append(g.fleets, g.byName[n])
		g.perNS[n.ns]++
	}
	return g.byName[n]
}
