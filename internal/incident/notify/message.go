package notify

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/words"
)

const (
	maxQuote  = 300            // bytes of one text from a client
	maxTitle  = 250            // bytes
	maxOutput = maxMessage / 2 // bytes of the output of all jobs, which must not crowd out other news

	// A message has a line for each of up to maxLines items of one service. It sums up more,
	// and names maxNames of them.
	maxLines = 5
	maxNames = 10

	// The line about a machine names up to maxChildNames of its services, in up to maxChildBytes. That
	// leaves it well within maxMessage.
	maxChildNames = 50
	maxChildBytes = 2000
)

// message is news for people.
type message struct {
	ns        string // if it is about one namespace
	headline  string
	title     string   // the headline with its origin
	unnamed   []string // lines with the names for which the headline is too short
	lines     []string
	grave     map[string]bool // has all lines, and says which are about grave items
	lists     []nameList      // stand in for lines that do not fit
	severity  string          // of the gravest trouble; empty without any
	link      string          // to the dashboard; may be empty
	trouble   bool            // something has begun or worsened
	warning   bool            // and the receiver is to see that none of it is critical
	quiet     bool            // it is good news, which is to make no sound
	untracked bool            // something has ended without a recovery
	test      bool            // it rings as an outage does, but its title claims none
}

// compose puts news into words. The message has no lines if there is none.
func (r *Receiver) compose(items []*item) (m message) {
	if len(items) == 0 {
		return m
	}
	if !slices.ContainsFunc(items, func(it *item) bool { return it.ns != items[0].ns }) {
		m.ns = items[0].ns
	}

	joinPast(items)
	sortItems(items)
	critical := slices.ContainsFunc(items, func(it *item) bool { return !it.warning && it.tone == bad })
	m.trouble, m.untracked = items[0].tone == bad, items[len(items)-1].tone == untracked
	m.quiet = r.Resolved == ResolvedQuiet && !m.trouble
	m.test = items[0].notice == kindTest

	headline, unnamed := m.headlineOf(items)
	r.entitle(&m, headline, critical)
	m.unnamed, m.lists = unnamed, m.listNames(items)

	items = foldItems(items)
	m.link = r.Dashboard.linkAll(items)
	m.addLines(items)
	return m
}

// addLines adds the details of sorted items.
func (m *message) addLines(items []*item) {
	quoted := 0
	for _, it := range items {
		if quoted += len(slackEscaper.Replace(disarm(it.output))); it.output != "" && quoted <= maxOutput {
			it.text += strings.ReplaceAll("\n"+it.output, "\n", "\n> ")
		}
	}

	m.grave = map[string]bool{}
	for _, alike := range runs(items, func(a, b *item) bool {
		return sayTheSame(a, b) && a.ns == b.ns && a.service == b.service && a.member == b.member && (!a.member || a.about == b.about)
	}) {
		grave := slices.ContainsFunc(alike, func(it *item) bool { return it.grave })
		lines := linesOf(alike)
		lines = append(lines, adviceOf(alike)...)

		for _, line := range lines {
			line = m.qualify(alike[0].ns, line)
			if _, said := m.grave[line]; !said {
				m.grave[line], m.lines = grave, append(m.lines, line)
			}
		}
	}
}

// adviceOf returns the advice of some items, at most maxLines of it.
func adviceOf(items []*item) (lines []string) {
	for _, it := range items {
		if it.advice != "" && len(lines) < maxLines && !slices.Contains(lines, it.advice) {
			lines = append(lines, it.advice)
		}
	}
	return lines
}

// composeReminder lists open incidents, which have the gravest first.
func (r *Receiver) composeReminder(open []*incident.Incident, now time.Time) message {
	m := message{ns: open[0].NS, trouble: true}
	critical := slices.ContainsFunc(open, func(in *incident.Incident) bool { return in.Severity() == wire.SeverityCritical })
	if slices.ContainsFunc(open, func(in *incident.Incident) bool { return in.NS != m.ns }) {
		m.ns = ""
	}
	m.lists = []nameList{{heading: "Still open"}}
	for _, in := range open {
		m.lists[0].names = append(m.lists[0].names, m.qualify(in.NS, words.Line(in.Thing().Name, maxQuote)))
		age := words.Milliseconds(max(0, now.Sub(in.Since.Time()).Milliseconds()))
		m.lines = append(m.lines, m.qualify(in.NS, in.Summary()+" (open for "+age+")"))
		if advice := in.Advice(); advice != "" {
			m.lines[len(m.lines)-1] += "\n" + advice
		}
	}
	m.link = r.Dashboard.link(open[0].NS, "")
	if len(open) == 1 {
		m.link = r.Dashboard.link(open[0].NS, pageOf(open[0]))
		r.entitle(&m, "reminder: "+open[0].Summary(), critical)
	} else {
		r.entitle(&m, fmt.Sprintf("reminder: %d incidents are still open", len(open)), critical)
	}
	return m
}

// qualify puts the namespace before a line, unless the title has it.
func (m *message) qualify(ns, line string) string {
	if ns == m.ns || ns == "" {
		return line
	}
	return "[" + ns + "] " + line
}

func (r *Receiver) entitle(m *message, headline string, critical bool) {
	if critical {
		m.severity = wire.SeverityCritical
	} else if m.trouble {
		m.severity, m.warning = wire.SeverityWarning, !r.Uniform
	}
	origin := "rollcall"
	if m.ns != wire.DefaultNS {
		origin += " " + m.ns
	}
	if !r.Uniform && m.trouble && !m.test {
		origin += " " + m.severity
	}
	for _, name := range slices.Sorted(maps.Keys(r.Labels)) {
		origin += " " + name + "=" + r.Labels[name]
	}
	m.headline = words.Line(headline, maxTitle)
	m.title = disarm(words.Line(words.Line(origin, maxTitle/2)+": "+headline, maxTitle))
}

// runs splits a list where neighbours are not alike.
func runs(items []*item, alike func(a, b *item) bool) (parts [][]*item) {
	for start, i := 0, 1; i <= len(items); i++ {
		if i == len(items) || !alike(items[start], items[i]) {
			parts, start = append(parts, items[start:i]), i
		}
	}
	return parts
}

// foldItems moves the items of instances that died with their machine into the machine's item of the
// same tone, so that a dead machine is one notice, however many services it had.
func foldItems(items []*item) []*item {
	type key struct {
		tone   tone
		ns, id string
	}
	parents := map[key]*item{}
	for _, it := range items {
		if it.parent == "" && it.id != "" {
			parents[key{it.tone, it.ns, it.id}] = it
		}
	}
	return slices.DeleteFunc(items, func(it *item) bool {
		parent := parents[key{it.tone, it.ns, it.parent}]
		if parent != nil {
			parent.children = append(parent.children, it)
		}
		return parent != nil
	})
}

// linesOf describes the members of one thing, or things of one service of which the headline says the same.
func linesOf(items []*item) (lines []string) {
	first, count := items[0], countOf(items)
	if first.context != "" {
		lines = append(lines, first.context)
	}

	switch {
	case count <= maxLines:
		for _, it := range items {
			lines = append(lines, it.describe())
		}
		return lines
	case first.member:
		once := slices.CompactFunc(slices.Clone(items), func(a, b *item) bool { return a.id == b.id }) // an id can be in several incidents
		lines = append(lines, first.title+": "+describeMembers(once)+": "+listIDs(namesOf(once), countOf(once)-len(once), maxNames))
	}
	return append(lines, "For example, "+first.describe())
}

// countOf counts items, and the unlisted failures that they stand for.
func countOf(items []*item) (n int) {
	for _, it := range items {
		n += 1 + it.more
	}
	return n
}

func (it *item) describe() string { return withChildren(it.text, namesOf(it.children)) }

func namesOf(items []*item) (names []string) {
	for _, it := range items {
		if it.failure != nil {
			names = append(names, it.failure.Who())
		} else {
			names = append(names, it.about.Name)
		}
	}
	return names
}

// withChildren appends the ids that died with a machine to a text about it.
func withChildren(text string, ids []string) string {
	if len(ids) == 0 {
		return text
	}
	slices.Sort(ids)
	return text + ". With it: " + words.Line(listIDs(ids, 0, maxChildNames), maxChildBytes)
}

// listIDs names at most limit ids, and says how many it left out, together with more.
func listIDs(ids []string, more, limit int) string {
	text := strings.Join(ids[:min(len(ids), limit)], ", ")
	if more += max(0, len(ids)-limit); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
