package notify

import (
	"slices"
	"strings"

	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// verbatim escapes nothing.
var verbatim = strings.NewReplacer()

// nameList is a line that only names subjects, for a message that is too long.
type nameList struct {
	heading string
	names   []string
}

// listNames returns the clauses of sorted items with all their names, the grave ones first. The failed
// instances of services follow.
func (m *message) listNames(items []*item) (lists []nameList) {
	items = slices.Clone(items)
	slices.SortStableFunc(items, func(a, b *item) int { return trueFirst(a.grave, b.grave) })
	for _, c := range m.clausesOf(items) {
		if c.about.Kind == "" || c.about.Kind == thing.Namespace { // only its text says what has happened
			lists = append(lists, nameList{heading: words.Line(c.text, maxQuote)})
		} else {
			lists = append(lists, c.list())
		}
	}

	failed := slices.DeleteFunc(items, func(it *item) bool { return !it.member || it.tone != bad || it.about.Kind != thing.Service })
	if len(failed) > 0 {
		lists = append(lists, nameList{heading: "Failed instances", names: namesOf(failed)})
	}
	return lists
}

// fit returns the escaped and disarmed lines in at most limit bytes. If they are longer, it returns the lists of names, and
// then as many lines as still fit, the grave ones first and without the output of jobs.
func (m *message) fit(limit int, escaper *strings.Replacer) string {
	escape := func(text string) string { return escaper.Replace(disarm(text)) }

	if text := escape(strings.Join(slices.Concat(m.unnamed, m.lines), "\n")); len(text) <= limit {
		return text
	}
	lists, details := slices.Clone(m.lists), slices.Clone(m.lines)
	slices.SortStableFunc(details, func(a, b string) int { return trueFirst(m.grave[a], m.grave[b]) })
	for _, line := range details {
		line, _, _ = strings.Cut(line, "\n")
		lists = append(lists, nameList{heading: line})
	}
	free := limit - len(" and 1000000 more\n… and 1000000 more lines")
	take := func(text string) bool {
		free -= len(escape(text)) + len(", ")
		return free >= 0
	}
	var lines []string
	for i, list := range lists {
		if !take(list.heading) {
			lines = append(lines, "… and "+words.Count(len(lists)-i, "more line"))
			break
		}
		n := 0
		for n < len(list.names) && take(list.names[n]) {
			n++
		}
		if lines = append(lines, list.heading); n > 0 {
			lines[i] += ": " + listIDs(list.names, 0, n)
		}
	}
	return escape(strings.Join(lines, "\n"))
}
