package status

import (
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// Visible returns an incident as a caller may read it.
func Visible(in *incident.Incident, who Caller) *incident.Incident {
	switch {
	case in.Finding.Mail != nil && !mayCountMail(in, who):
		return in.WithoutMailDetails()
	case who.OwnsCluster():
		return in
	}
	return in.Redacted()
}

// mayCountMail reports whether a caller may count the messages of all mailboxes of an incident.
func mayCountMail(in *incident.Incident, who Caller) bool {
	if who.CountsAllMail() {
		return true
	}

	mail := in.Finding.Mail
	isForeign := func(b incident.Mailbox) bool { return !who.MayCountMail(in.NS, b.ID) }
	return mail.Unlisted == 0 && !slices.ContainsFunc(mail.Mailboxes, isForeign)
}

// redact gives things the reasons that a caller may read.
func (s *Snapshot) redact(things []wire.Thing, who Caller) {
	for i := range things {
		t := &things[i]
		if t.Kind != thing.Receiver && t.Kind != thing.Mail {
			continue
		}

		records := s.records()[t.NS]
		if j := slices.IndexFunc(records, func(in *incident.Incident) bool { return s.contentsOf(t.NS).keyOfIncident(in) == keyOf(t.Kind, t.Name) }); j >= 0 {
			t.Reason = Visible(records[j], who).Reason()
		}
	}
}
