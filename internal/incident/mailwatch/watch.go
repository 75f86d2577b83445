// Package mailwatch finds the mail that is in trouble, and states one finding for each fleet of mailboxes.
//
// It remembers nothing itself. A finding follows from the replica and from the stored incidents, so a new leader
// continues where the last one stopped. docs/reference/incidents.md states the rules.
package mailwatch

import (
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/registry/record"
)

// The pause after a scan grows with the mailboxes in trouble, so that the scans take a small share of one CPU.
const (
	minPause        = 5 * time.Second
	pausePerMailbox = 200 * time.Microsecond
)

// The limits of the findings.
const (
	// Further fleets of a namespace share one incident.
	maxFleetsPerNS = 50
	maxFleets      = 1000
	// maxFindings includes the shared incidents.
	maxFindings = 2 * maxFleets

	// An incident lists up to maxListed mailboxes. Once all together list maxListedAll, each lists minListed.
	maxListed    = 1000
	maxListedAll = 10_000
	minListed    = 10
)

// Watcher reads the mail of one node.
type Watcher struct {
	View ledger.View
	// Record returns a durable record, such as the body of a message.
	Record func(kind record.Kind, key []byte) (value []byte, found bool, err error)
}

// Findings returns all findings about mail, and how long to wait before the next call. stored has the incidents
// that came of the last call.
func (w Watcher) Findings(stored *ledger.Snapshot) (found []incident.Found, pause time.Duration) {
	boxes := scan(w.View)
	fleets := group(boxes, stored)

	space := maxListedAll
	for _, f := range fleets[:min(len(fleets), maxFindings)] {
		mail := f.mail(min(max(space, minListed), maxListed))
		space -= len(mail.Mailboxes)
		found = append(found, f.found(mail, w.describe(f)))
	}
	return found, pauseAfter(boxes)
}

// Mailboxes returns all mailboxes in trouble by the id of their incident, and how long to wait before the next call.
// It is for the fleets that are too large for their incidents to list.
func Mailboxes(view ledger.View, stored *ledger.Snapshot) (_ map[uint64][]wire.IncidentMailbox, pause time.Duration) {
	boxes := scan(view)

	byIncident := map[uint64][]wire.IncidentMailbox{}
	for _, f := range group(boxes, stored) {
		for _, b := range f.boxes {
			byIncident[f.incident] = append(byIncident[f.incident], b.wire())
		}
	}
	return byIncident, pauseAfter(boxes)
}

func pauseAfter(boxes []*mailbox) time.Duration {
	return max(minPause, time.Duration(len(boxes))*pausePerMailbox)
}
