package incident

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// A finding about mail stands for the mailboxes of one fleet. Package mailwatch states it. This file has what the
// engine and the readers do with its mailboxes.

// briefMailboxes limits the mailboxes of an incident in a list or a notification.
const briefMailboxes = 10

// Mail has the details of a finding about mail. It is replaced, and never changed.
type Mail struct {
	// Name is the id of the mailbox while only one is concerned, and from then on the name of the subject.
	Name string `json:"name"`

	// Mailboxes also has those that have recovered, so that a filter which matched the incident matches its end.
	Mailboxes []Mailbox `json:"mailboxes,omitempty"`
	Unlisted  int       `json:"unlisted,omitempty"` // further mailboxes in trouble

	Failing MailCause `json:"failing,omitzero"`
	Dead    MailCause `json:"dead,omitzero"`
	Expired MailCause `json:"expired,omitzero"`
}

// Mailbox is one mailbox of an incident.
type Mailbox struct {
	wire.IncidentMailbox
	Reported Step `json:"reported,omitempty"` // when it was first in trouble without a silence
}

// MailCause follows one kind of trouble during an incident. Its times are cluster times.
type MailCause struct {
	Mailboxes int   `json:"mailboxes,omitempty"` // that have it now
	LatestAt  int64 `json:"latest_at,omitempty"` // its latest fault
	NewsAt    int64 `json:"news_at,omitempty"`   // the latest fault that was worth a message
}

// HasMailbox reports whether the incident is about mail, and lists the mailbox of an id.
func (in *Incident) HasMailbox(id string) bool {
	m := in.Finding.Mail
	return m != nil && slices.ContainsFunc(m.Mailboxes, func(b Mailbox) bool { return b.ID == id })
}

// MailboxView returns an incident about mail for a receiver that selects some ids. Trouble in the mailbox of one of them
// is news to it, even if others have heard of the fleet before. The view is nil if none of them was reported.
func (in *Incident) MailboxView(ids []string) *Incident {
	var first Step
	for _, b := range in.Finding.Mail.Mailboxes {
		if b.Reported != 0 && slices.Contains(ids, b.ID) {
			first = min(cmp.Or(first, b.Reported), b.Reported)
		}
	}
	if first == 0 {
		return nil
	}

	view := *in
	view.Reported = max(in.Reported, first)
	view.Worsened = max(in.Worsened, first)
	return &view
}

// hasNewsSince reports whether a cause has become worth another message. Both may be nil.
func (m *Mail) hasNewsSince(old *Mail) bool {
	if m == nil || old == nil {
		return false
	}
	return m.Failing.NewsAt > old.Failing.NewsAt || m.Dead.NewsAt > old.Dead.NewsAt || m.Expired.NewsAt > old.Expired.NewsAt
}

// reportMailboxes stamps the mailboxes in trouble that no silence covers, and reports whether silences cover all of them.
func (s *subject) reportMailboxes(subjectIsSilent bool) (allSilent bool) {
	m := s.record.finding.Mail
	if m == nil || subjectIsSilent {
		return false
	}
	if len(s.lacks.Absent) > 0 && s.isSilent(s.engine.silences.ofMember(s.ns, s.lacks.Absent[0].Member)) {
		return true // by the machine or a tag that they share
	}

	allSilent = m.Unlisted == 0
	var unreported []int
	for i, b := range m.Mailboxes {
		if !b.InTrouble() || s.isSilent(s.engine.silences.until(s.ns, wire.MatchID, b.ID)) {
			continue
		}

		allSilent = false
		if b.Reported == 0 {
			unreported = append(unreported, i)
		}
	}

	if len(unreported) > 0 {
		stamped := *m
		stamped.Mailboxes = slices.Clone(m.Mailboxes)
		for _, i := range unreported {
			stamped.Mailboxes[i].Reported = s.step()
		}
		s.record.finding.Mail = &stamped
		s.finding.Mail = &stamped
	}
	return allSilent
}

// state returns the state of the fleet's mail, by its most pressing cause.
func (m *Mail) state() string {
	switch {
	case m.Failing.Mailboxes > 0:
		return thing.Failing
	case m.Dead.Mailboxes > 0:
		return thing.Failed
	}
	return thing.Expired
}

// Predicate returns what follows the title, such as "keeps failing and has dead letters".
func (m *Mail) Predicate() string {
	var parts []string
	if m.Failing.Mailboxes > 0 {
		parts = append(parts, "keeps failing")
	}
	if m.Dead.Mailboxes > 0 {
		parts = append(parts, "has dead letters")
	}
	if m.Expired.Mailboxes > 0 {
		parts = append(parts, "has expired unread")
	}
	return strings.Join(parts, " and ")
}

// Statement returns what a finding says after the title. The text of a finding about mail has only the details.
func (in *Incident) Statement() string {
	if m := in.Finding.Mail; m != nil {
		return m.Predicate() + ": " + in.describeMail()
	}
	return in.Finding.Text
}

// describeMail returns the text of the finding, and for a fleet the command that lists its mailboxes.
func (in *Incident) describeMail() string {
	m := in.Finding.Mail
	if len(m.Mailboxes) == 0 || len(m.Mailboxes) == 1 && m.Mailboxes[0].ID == m.Name {
		return in.Finding.Text
	}
	return fmt.Sprintf("%s. The incident lists the mailboxes (%s)", in.Finding.Text, words.Command("incidents", in.NS, fmt.Sprint(in.ID)))
}

// WithoutMailDetails returns an incident about mail without its mailboxes, senders and reasons.
func (in *Incident) WithoutMailDetails() *Incident {
	m := in.Finding.Mail
	present := func(c MailCause) MailCause { return MailCause{Mailboxes: min(c.Mailboxes, 1)} }

	redacted := *in
	redacted.Finding.Text = "only a token that may count the messages of its mailboxes can read more"
	redacted.Finding.Mail = &Mail{Name: m.Name, Failing: present(m.Failing), Dead: present(m.Dead), Expired: present(m.Expired)}
	return &redacted
}

// InTrouble returns the listed mailboxes that have not recovered.
func (m *Mail) InTrouble() (boxes []wire.IncidentMailbox) {
	for _, b := range m.Mailboxes {
		if b.InTrouble() {
			boxes = append(boxes, b.IncidentMailbox)
		}
	}
	return boxes
}

// brief returns the first mailboxes in trouble, and counts the others. m may be nil.
func (m *Mail) brief() (first []wire.IncidentMailbox, unlisted int) {
	if m == nil {
		return nil, 0
	}

	boxes := m.InTrouble()
	first = boxes[:min(len(boxes), briefMailboxes)]
	return first, len(boxes) - len(first) + m.Unlisted
}

// DismissedAt returns the cluster time at which the leader carried out the dismissal of the incident, or 0.
func (in *Incident) DismissedAt() int64 {
	if in.Outcome != wire.OutcomeDismissed || in.Ended == 0 {
		return 0
	}
	return in.Memo.FailedAt
}
