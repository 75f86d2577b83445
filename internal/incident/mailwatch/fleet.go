package mailwatch

import (
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
)

// repeatAfterMS is how long after one fault of a fleet the next one of that kind is worth another message, although
// the incident has stayed open.
const repeatAfterMS = 4 * 60 * 60_000

// fleet is the mailboxes that share one incident.
type fleet struct {
	name
	service   string
	incident  uint64        // the id of its open incident; 0 without one
	previous  incident.Mail // of that incident
	boxes     []*mailbox    // those in trouble, by id
	beginning []*mailbox    // see mailbox.beginsToFail
}

// cause selects one kind of fault of a mailbox.
type cause func(*mailbox) *fault

func failing(b *mailbox) *fault { return &b.failing }
func dead(b *mailbox) *fault    { return &b.dead }
func expired(b *mailbox) *fault { return &b.expired }

// with returns the mailboxes that have a kind of fault.
func (f *fleet) with(of cause) (boxes []*mailbox) {
	for _, b := range f.boxes {
		if of(b).exists() {
			boxes = append(boxes, b)
		}
	}
	return boxes
}

func (f *fleet) found(mail *incident.Mail, text string) incident.Found {
	return incident.Found{
		Finding: incident.Finding{Source: wire.SourceMail, Text: text, Warning: true, Mail: mail},
		NS:      f.ns,
		Subject: wire.Subject{Kind: wire.SubjectInstance, Name: f.id},
		Member:  f.member(),
	}
}

// member returns what all readers of the fleet have in common, for silences and filters.
func (f *fleet) member() incident.Member {
	first := f.boxes[0].reader
	m := incident.Member{Service: f.service, Machine: first.Machine, Tags: slices.Clone(first.Tags)}

	for _, b := range f.boxes[1:] {
		if b.reader.Machine != m.Machine {
			m.Machine = ""
		}
		m.Tags = slices.DeleteFunc(m.Tags, func(tag string) bool { return !slices.Contains(b.reader.Tags, tag) })
	}
	return m
}

// mail returns the details of the fleet's finding, with up to limit mailboxes.
func (f *fleet) mail(limit int) *incident.Mail {
	m := &incident.Mail{Name: f.id, Mailboxes: f.list(limit)}
	m.Unlisted = max(0, len(f.boxes)-limit)
	if len(m.Mailboxes) == 1 && len(f.beginning) == 0 && f.previous.Name != f.id {
		m.Name = m.Mailboxes[0].ID
	}

	m.Failing = f.follow(failing, f.previous.Failing)
	m.Dead = f.follow(dead, f.previous.Dead)
	m.Expired = f.follow(expired, f.previous.Expired)

	// Whoever has heard that messages fail must hear that they have died, even if others died before.
	if m.Dead.NewsAt < m.Failing.NewsAt && m.Failing.NewsAt <= m.Dead.LatestAt {
		m.Dead.NewsAt = m.Dead.LatestAt
	}
	return m
}

// follow brings a cause up to date. Its first fault is news, and so is one after a pause of repeatAfterMS.
func (f *fleet) follow(of cause, previous incident.MailCause) incident.MailCause {
	next := incident.MailCause{LatestAt: previous.LatestAt, NewsAt: previous.NewsAt}
	for _, b := range f.with(of) {
		next.Mailboxes++
		next.LatestAt = max(next.LatestAt, of(b).at)
	}

	if previous.LatestAt == 0 || next.LatestAt-previous.LatestAt >= repeatAfterMS {
		next.NewsAt = next.LatestAt
	}
	return next
}

// list returns up to limit mailboxes: those in trouble that were listed before, the others in trouble, and then
// those that have recovered.
func (f *fleet) list(limit int) []incident.Mailbox {
	unlisted := make(map[string]*mailbox, len(f.boxes))
	for _, b := range f.boxes {
		unlisted[b.id] = b
	}

	var listed, recovered []incident.Mailbox
	for _, old := range f.previous.Mailboxes {
		if b := unlisted[old.ID]; b != nil {
			listed = append(listed, incident.Mailbox{IncidentMailbox: b.wire(), Reported: old.Reported})
			delete(unlisted, old.ID)
		} else {
			recovered = append(recovered, incident.Mailbox{IncidentMailbox: wire.IncidentMailbox{ID: old.ID}, Reported: old.Reported})
		}
	}

	for _, b := range f.boxes {
		if unlisted[b.id] != nil && len(listed) < limit {
			listed = append(listed, incident.Mailbox{IncidentMailbox: b.wire()})
		}
	}

	listed = append(listed, recovered...)
	return listed[:min(len(listed), limit)]
}
