package mailwatch

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/record"
)

// maxNamed is how many mailboxes a text names for each cause.
const maxNamed = 3

// The limits of the texts from clients, in bytes.
const (
	maxSender = 128
	maxReason = 200
)

// describe returns the text of a fleet's finding: one sentence for each cause, which ends with the commands that help.
// It has no ages, because each change of the text is a commit.
func (w Watcher) describe(f *fleet) string {
	var sentences []string
	if boxes := f.with(failing); len(boxes) > 0 {
		sentences = append(sentences, w.describeFailing(boxes, f.beginning))
	}
	if boxes := f.with(dead); len(boxes) > 0 {
		sentences = append(sentences, w.describeDead(boxes))
	}
	if boxes := f.with(expired); len(boxes) > 0 {
		sentences = append(sentences, w.describeExpired(boxes))
	}
	return strings.Join(sentences, ". ")
}

func (w Watcher) describeFailing(boxes, beginning []*mailbox) string {
	held := 0
	for _, b := range boxes {
		held += b.held
	}

	text := words.Count(countMessages(boxes, failing), "failed message") + " in " + nameAll(boxes) + " for over a minute"
	if held > 0 {
		text += fmt.Sprintf(", with %d held back", held)
	}
	if len(beginning) > 0 {
		text += ", and newer failures in " + nameAll(beginning)
	}

	b := slices.MinFunc(boxes, byTime(failing))
	return fmt.Sprintf("%s; the oldest %s (%s)", text, w.describeMessage(&b.failing), words.Command("mailbox list", b.ns, b.id))
}

func (w Watcher) describeDead(boxes []*mailbox) string {
	b := slices.MaxFunc(boxes, byTime(dead))
	return fmt.Sprintf("%s in %s; the latest %s (%s, then %s or %s)",
		words.Count(countMessages(boxes, dead), "dead letter"), nameAll(boxes), w.describeMessage(&b.dead),
		words.Command("mailbox dead", b.ns, b.id),
		words.Command("mailbox requeue", b.ns, b.id, "--all"),
		words.Command("mailbox discard", b.ns, b.id, "--all"))
}

func (w Watcher) describeExpired(boxes []*mailbox) string {
	b := slices.MaxFunc(boxes, byTime(expired))
	return fmt.Sprintf("%s for %s; the latest was from %s, and nobody acknowledged it within the default TTL (%s)",
		words.Count(countMessages(boxes, expired), "expired message"), nameAll(boxes),
		w.nameAccount(b.expired.Sender), words.Command("why", b.ns, b.id))
}

func byTime(of cause) func(a, b *mailbox) int {
	return func(a, b *mailbox) int { return cmp.Compare(of(a).at, of(b).at) }
}

func countMessages(boxes []*mailbox, of cause) (count int) {
	for _, b := range boxes {
		count += of(b).Count
	}
	return count
}

// nameAll returns words such as "mailbox a" or "mailboxes a, b, c and 497 more".
func nameAll(boxes []*mailbox) string {
	if len(boxes) == 1 {
		return "mailbox " + boxes[0].id
	}

	var names []string
	for _, b := range boxes[:min(len(boxes), maxNamed)] {
		names = append(names, b.id)
	}
	if rest := len(boxes) - len(names); rest > 0 {
		names = append(names, fmt.Sprintf("%d more", rest))
	}

	last := len(names) - 1
	return "mailboxes " + strings.Join(names[:last], ", ") + " and " + names[last]
}

// describeMessage returns words such as `is from shop, and failed with "no such invoice"`.
func (w Watcher) describeMessage(f *fault) string {
	text := "is from " + cmp.Or(showName(w.readFrom(&f.Message)), w.nameAccount(f.Sender))
	if f.Message.Attempts == 0 {
		return text + ", and expired behind a failed message"
	}

	if reason := words.Line(w.readReason(&f.Message), maxReason); reason != "" {
		return fmt.Sprintf("%s, and failed with %q", text, reason)
	}
	return text + ", and failed without a reason"
}

// readFrom returns the From of a message. It is "" if the message has ended since the scan, or cannot be read: the
// warning must not depend on that.
func (w Watcher) readFrom(m *mail.Message) string {
	record, found, err := w.Record(record.KindBody, m.Key[:])
	if err != nil || !found {
		return ""
	}

	body, _ := mail.DecodeBody(record) // empty after an error
	return body.From
}

// readReason is readFrom for the reason of the last nack.
func (w Watcher) readReason(m *mail.Message) string {
	key := m.ReasonKey()
	record, found, err := w.Record(record.KindReason, key[:])
	if err != nil || !found {
		return ""
	}

	reason, _ := mail.DecodeReason(record) // empty after an error
	return reason
}

// nameAccount names the sender to which a message is charged.
func (w Watcher) nameAccount(account string) string {
	id, isToken := strings.CutPrefix(account, mail.SenderToken)
	if !isToken {
		_, sender, _ := strings.Cut(account, ":")
		return cmp.Or(showName(sender), "an unnamed sender")
	}

	var token policy.Token
	w.View(func(r *registry.Replica, _ time.Duration) { token, _ = r.Policy().Token(id) })
	return "token " + showName(cmp.Or(token.Name, id))
}

// showName quotes a name of several words, so that it cannot pass for a part of the sentence, or for a command.
func showName(name string) string {
	name = words.Line(name, maxSender)
	if strings.Contains(name, " ") {
		return strconv.Quote(name)
	}
	return name
}
