package alert

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/render"
)

const (
	maxQuote = 300 // bytes of one text from a client
	maxTitle = 250 // bytes

	// A message has a line for each of up to maxLines alerts of one service. It sums up more,
	// and names maxNames of them.
	maxLines = 5
	maxNames = 10
)

// cleanText makes one line of at most limit bytes. It replaces control characters and direction
// overrides, with which a client could forge or reorder the rest of a message.
func cleanText(text string, limit int) string {
	text = render.Printable(strings.Join(strings.FieldsFunc(text, unicode.IsSpace), " "))
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit-len("…")], "") + "…"
}

// describeInstance returns an id with its service and address.
func describeInstance(id, service, address string, port int) string {
	if port != 0 {
		address = net.JoinHostPort(address, strconv.Itoa(port))
	}
	if details := strings.Trim(service+", "+cleanText(address, maxQuote), ", "); details != "" {
		return id + " (" + details + ")"
	}
	return id
}

// withQuote appends a text from a client, if there is one.
func withQuote(text, quote string) string {
	if quote = cleanText(quote, maxQuote); quote == "" {
		return text
	}
	return text + ": " + quote
}

func describeDeath(c *wire.Certificate) string {
	who, when := describeInstance(c.ID, c.Service, c.Address, c.Port), c.At.Time().Format(time.DateTime)+" UTC"
	silence := render.Milliseconds(int64(c.LastRenewalAgeMS))
	switch {
	case c.WithParent && c.Parent != nil:
		return fmt.Sprintf("%s died with its parent %s at %s", who, c.Parent.ID, when)
	case c.Failed:
		return withQuote(fmt.Sprintf("%s failed at %s", who, when), c.Reason)
	case c.Cause == "evicted":
		return fmt.Sprintf("%s was evicted by an operator at %s", who, when)
	case c.Pinged:
		return fmt.Sprintf("%s expired at %s, after %s without a ping", who, when, silence)
	}
	return fmt.Sprintf("%s expired at %s, after %s without a heartbeat", who, when, silence)
}

func describeCritical(l *wire.Lease) string {
	return withQuote(describeInstance(l.ID, l.Service, l.Address, l.Port)+" has a critical check", l.Check.Output)
}

// describe says what is wrong.
func (a *Alert) describe() string {
	text := a.Text
	if a.Kind == kindDied && a.Count > 1 {
		text += fmt.Sprintf(" (%d deaths in a row)", a.Count)
	}
	if a.isFlapping() && a.isOpen() {
		text += "; it is flapping, so the next message comes when it has been stable for " + render.Duration(flapHold)
	}
	return a.withChildren(text)
}

// message is news for people.
type message struct {
	title     string
	lines     []string
	link      string // to the dashboard; may be empty
	trouble   bool   // an alert has begun
	untracked bool   // an alert has ended without a recovery
}

// topic is one sort of news, with its words for one subject and for several.
type topic struct {
	has       func(*Alert) bool
	one, many string
	ends      bool // it is about the outcome of alerts
}

func raised(k kind) func(*Alert) bool {
	return func(a *Alert) bool { return a.Kind == k && a.Told == "" }
}

func recovered(of ...kind) func(*Alert) bool {
	return func(a *Alert) bool {
		return a.Phase == ended && a.Recovered && !a.Retired && slices.Contains(of, a.Kind)
	}
}

// topics are in the order of a message. An alert that began and ended unheard is in two of them.
var topics = []topic{
	{has: raised(kindBlind), one: "cannot follow the cluster"},
	{has: raised(kindGap), one: "events were missed"},
	{has: raised(kindOverflow), one: "too many alerts to list"},
	{has: raised(kindBelow), one: "is below its minimum", many: "are below their minimum"},
	{has: raised(kindEmpty), one: "is out of service", many: "are out of service"},
	{has: raised(kindDied), one: "died", many: "died"},
	{has: raised(kindCritical), one: "is critical", many: "are critical"},
	{has: raised(kindTest), one: "test message"},
	{has: recovered(kindBlind), one: "the cluster is back", ends: true},
	{has: recovered(kindBelow), one: "is back at its minimum", many: "are back at their minimum", ends: true},
	{has: recovered(kindEmpty), one: "is in service again", many: "are in service again", ends: true},
	{has: recovered(kindDied, kindCritical), one: "is back", many: "are back", ends: true},
	{has: func(a *Alert) bool { return a.Phase == ended && a.Retired }, one: "was retired", many: "were retired", ends: true},
	{
		has: func(a *Alert) bool { return a.Phase == ended && !a.Recovered && a.Outcome != "" },
		one: "is no longer tracked", many: "are no longer tracked", ends: true,
	},
}

// composeMessage puts the news among sorted alerts into words. It has no lines if there is none.
func composeMessage(alerts []*Alert, origin string) (m message) {
	var headlines []string
	for _, t := range topics {
		matches := slices.DeleteFunc(slices.Clone(alerts), func(a *Alert) bool { return !a.isNews() || !t.has(a) })
		if len(matches) == 0 {
			continue
		}
		all := len(matches)
		matches = foldForMessage(matches)
		headline := t.headline(matches)
		if folded := all - len(matches); folded > 0 {
			headline += " with " + render.Count(uint64(folded), "dependent instance")
		}
		headlines = append(headlines, headline)
		m.trouble = m.trouble || !t.ends
		m.untracked = m.untracked || t.ends && !matches[0].Recovered
		for len(matches) > 0 {
			n := 1
			for n < len(matches) && matches[n].Service == matches[0].Service {
				n++
			}
			m.lines, matches = append(m.lines, t.linesOf(matches[:n])...), matches[n:]
		}
	}
	m.title = cleanText(origin+": "+strings.Join(headlines, ", "), maxTitle)
	return m
}

// headline returns words such as "web-1 died" or "120 instances of web died".
func (t *topic) headline(alerts []*Alert) string {
	first := alerts[0]
	names, services := map[string]bool{}, map[string]bool{} // an instance can be both dead and critical
	for _, a := range alerts {
		names[cmp.Or(a.ID, a.Service)], services[a.Service] = true, true
	}
	switch {
	case len(names) > 1:
	case first.Kind == kindOverflow && t.ends:
		return "the rest " + t.one
	default:
		return strings.TrimSpace(cmp.Or(first.ID, first.Service) + " " + t.one)
	}
	subject := "instances"
	switch {
	case !slices.ContainsFunc(alerts, func(a *Alert) bool { return a.ID != "" }):
		subject = "services"
	case len(services) > 1:
		subject += fmt.Sprintf(" of %d services", len(services))
	case first.Service != "":
		subject += " of " + first.Service
	}
	return fmt.Sprintf("%d %s %s", len(names), subject, t.many)
}

// linesOf describes the alerts of one service.
func (t *topic) linesOf(alerts []*Alert) (lines []string) {
	if len(alerts) > maxLines {
		line := t.headline(alerts) + ": " + listIDs(alerts, maxNames)
		if t.ends {
			return []string{line}
		}
		return []string{line, "For example, " + alerts[0].describe()}
	}
	for _, a := range alerts {
		if t.ends {
			lines = append(lines, a.withChildren(a.Outcome))
		} else {
			lines = append(lines, a.describe())
		}
	}
	return lines
}

// listIDs names at most limit instances, and says how many it left out.
func listIDs(alerts []*Alert, limit int) string {
	var ids []string
	for _, a := range alerts[:min(len(alerts), limit)] {
		ids = append(ids, a.ID)
	}
	text := strings.Join(ids, ", ")
	if len(alerts) > limit {
		text += fmt.Sprintf(" and %d more", len(alerts)-limit)
	}
	return text
}

// fitLines joins as many whole lines as fit into limit bytes, and says how many it left out.
func fitLines(lines []string, limit int) string {
	const reserve = len("\n… and 1000000 more lines")
	size := 0
	for i, line := range lines {
		if size += len(line) + 1; size > limit-reserve {
			return strings.Join(append(lines[:i:i], "… and "+render.Count(uint64(len(lines)-i), "more line")), "\n")
		}
	}
	return strings.Join(lines, "\n")
}
