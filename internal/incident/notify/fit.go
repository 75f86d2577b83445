package notify

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/words"
)

// verbatim escapes nothing.
var verbatim = strings.NewReplacer()

// nameList is a line that only names subjects, for a message that is too long.
type nameList struct {
	heading string
	names   []string
}

func graveFirst(a, b bool) int {
	rank := map[bool]int{false: 1}
	return rank[a] - rank[b]
}

// listNames returns a list for each topic and namespace of sorted items, the grave ones first.
func (m *message) listNames(items []*item) (lists []nameList) {
	slices.SortStableFunc(items, func(a, b *item) int {
		return cmp.Or(graveFirst(a.grave, b.grave), cmp.Compare(a.topic, b.topic), cmp.Compare(a.ns, b.ns), graveFirst(a.parent == "", b.parent == ""))
	})
	for _, alike := range runs(items, func(a, b *item) bool { return a.grave == b.grave && a.topic == b.topic && a.ns == b.ns }) {
		list := nameList{heading: m.qualify(alike[0].ns, headline(alike))}
		for _, ofService := range runs(alike, func(a, b *item) bool { return a.service == b.service }) {
			if first := ofService[0]; phrases[first.topic].many == "" {
				list.heading = m.qualify(first.ns, words.Line(first.text, maxQuote))
			} else if count := countOf(ofService); count > maxNames && first.service != "" && first.service != catalog.AgentService {
				list.names = append(list.names, fmt.Sprintf("%d of %s", count, first.service))
			} else if countOf(alike) > 1 {
				list.names = append(list.names, idsOf(ofService)...)
			}
		}
		lists = append(lists, list)
	}
	return lists
}

// fit returns the escaped lines in at most limit bytes. If they are longer, it returns the lists of names, and
// then as many lines as still fit, the grave ones first and without the output of jobs.
func (m *message) fit(limit int, escaper *strings.Replacer) string {
	if text := escaper.Replace(strings.Join(m.lines, "\n")); len(text) <= limit {
		return text
	}
	lists, details := slices.Clone(m.lists), slices.Clone(m.lines)
	slices.SortStableFunc(details, func(a, b string) int { return graveFirst(m.grave[a], m.grave[b]) })
	for _, line := range details {
		line, _, _ = strings.Cut(line, "\n")
		lists = append(lists, nameList{heading: line})
	}
	free := limit - len(" and 1000000 more\n… and 1000000 more lines")
	take := func(text string) bool {
		free -= len(escaper.Replace(text)) + len(", ")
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
	return escaper.Replace(strings.Join(lines, "\n"))
}
