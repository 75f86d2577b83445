package notify

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// A headline must fit into a phone's notification. It has a clause for each kind and state:
//
//	machine db1 is dead, and with it postgres and redis are down; job backup is late; web is degraded
const (
	maxHeadline    = 160 // bytes; the things of further clauses are counted
	maxClauseNames = 3   // further things are counted
	maxClauseBytes = 100 // of those names
)

// clause has the things of one kind of which a message says the same.
type clause struct {
	*item          // the first
	names []string // of the things
	backs []*item  // the returns of instances whose incidents stay open
}

// thingKey identifies the thing of an item.
type thingKey struct{ ns, kind, name string }

func (it *item) thingKey() thingKey { return thingKey{it.ns, it.about.Kind, it.about.Name} }

// joinPast makes one phrase of trouble and its end, as in "had a failure and is up again".
func joinPast(items []*item) {
	troubles, ended := map[thingKey]string{}, map[thingKey]bool{}
	for _, it := range items {
		if it.past && it.tone == bad {
			troubles[it.thingKey()] = it.says
		} else if it.past {
			ended[it.thingKey()] = true
		}
	}

	for _, it := range items {
		switch k := it.thingKey(); {
		case !it.past || !ended[k] || troubles[k] == "":
		case it.tone == bad:
			it.moot = true
		default:
			it.says = troubles[k] + " and " + it.says
		}
	}
}

// sortItems puts trouble before its end, causes before their effects, and then the worst state first.
func sortItems(items []*item) {
	dead := map[place]bool{}
	for _, it := range items {
		if it.tone == bad && it.about.Kind == thing.Machine && it.about.State == thing.Dead {
			dead[place{ns: it.ns, id: it.about.Name}] = true
		}
	}

	for _, it := range items {
		it.victim = it.tone == bad && dead[place{ns: it.ns, id: it.diedWith}]
	}

	slices.SortStableFunc(items, func(a, b *item) int {
		if a.tone != b.tone || a.victim != b.victim || a.about.Kind != b.about.Kind || a.about.State != b.about.State {
			return slices.Compare(a.rank(), b.rank())
		}
		return cmp.Or(cmp.Compare(a.says, b.says), cmp.Compare(a.ns, b.ns), cmp.Compare(a.service, b.service),
			cmp.Compare(a.about.Name, b.about.Name), trueFirst(!a.member, !b.member), cmp.Compare(a.id, b.id))
	})
}

func (it *item) rank() []int {
	kind, state := slices.Index(thing.Kinds, it.about.Kind), slices.Index(thing.States, it.about.State)
	if state < 0 { // it has ended
		state = len(thing.States)
	}

	switch isMachine := it.about.Kind == thing.Machine; {
	case kind < 0, it.about.Kind == thing.Namespace, it.about.Kind == thing.Node, it.about.Kind == thing.Space: // rollcall's own trouble
		return []int{int(it.tone), 0, kind, state}
	case isMachine && (it.about.State == thing.Dead || it.tone != bad):
		return []int{int(it.tone), 1, state, kind}
	case it.victim:
		return []int{int(it.tone), 2, state, kind}
	}
	return []int{int(it.tone), 3, state, kind}
}

func trueFirst(a, b bool) int {
	rank := map[bool]int{false: 1}
	return rank[a] - rank[b]
}

func sayTheSame(a, b *item) bool {
	return a.tone == b.tone && a.about.Kind == b.about.Kind && a.says == b.says && a.victim == b.victim
}

// clausesOf groups sorted items. A thing is in only one clause.
func (m *message) clausesOf(items []*item) (clauses []*clause) {
	named := map[thingKey]bool{}

	for _, alike := range runs(items, sayTheSame) {
		c := new(clause)
		for _, it := range alike {
			k := it.thingKey()
			if isNotice := k.kind == ""; !it.moot && (isNotice || !named[k]) {
				named[k], c.item, c.names = true, cmp.Or(c.item, it), append(c.names, m.nameOf(it))
			}
			if it.member && it.tone == good && it.about.State != "" && c.item != nil && it.about == c.about {
				c.backs = append(c.backs, it)
			}
		}
		if c.item != nil {
			clauses = append(clauses, c)
		}
	}
	return clauses
}

func (m *message) nameOf(it *item) string {
	name := words.Line(it.about.Name, maxQuote)
	if it.ns == wire.DefaultNS || it.about.Kind == "" || it.about.Kind == thing.Namespace {
		return name
	}
	return m.qualify(it.ns, name)
}

// headlineOf returns the headline of sorted items, and lines with the names that it leaves out.
func (m *message) headlineOf(items []*item) (headline string, lines []string) {
	clauses, omitted := m.clausesOf(items), 0
	for i, c := range clauses {
		text, whole := c.phrase()
		if i > 0 {
			text = c.joint(clauses[i-1]) + text
		}

		if i > 0 && (omitted > 0 || len(headline+text) > maxHeadline) {
			omitted, whole = omitted+len(c.names), false
		} else {
			headline += text
		}
		if list := c.list(); !whole && len(list.names) > 0 {
			lines = append(lines, list.heading+": "+listIDs(list.names, 0, maxChildNames))
		} else if !whole {
			lines = append(lines, list.heading)
		}
	}

	if omitted > 0 {
		headline += fmt.Sprintf("; and %d more", omitted)
	}
	return headline, lines
}

// joint returns what stands between the previous clause and this one.
func (c *clause) joint(previous *clause) string {
	switch {
	case !c.victim:
		return "; "
	case previous.victim:
		return ", "
	case len(previous.names) == 1:
		return ", and with it "
	}
	return ", and with them "
}

// pluralVerbs turns what is said of one thing, after a space, into what is said of several.
var pluralVerbs = strings.NewReplacer(
	" is ", " are ", " was ", " were ", " has ", " have ",
	" keeps ", " keep ", " warns", " warn", " passes ", " pass ", " runs", " run",
)

// phrase returns words such as "jobs audit and backup are late", and whether they name all things.
func (c *clause) phrase() (text string, whole bool) {
	if len(c.names) == 1 {
		text = strings.TrimSpace(label(c.about.Kind, 1) + words.Line(c.names[0], maxClauseBytes) + " " + c.says + c.after)
		if len(c.backs) > 0 {
			text = describeMembers(c.backs) + ", but " + text
		}
		return text, true
	}

	n := min(len(c.names), maxClauseNames)
	for n > 0 && len(strings.Join(c.names[:n], ", ")) > maxClauseBytes {
		n--
	}
	names, rest := slices.Clone(c.names[:n]), len(c.names)-n
	switch {
	case n == 0:
		return c.list().heading, false
	case rest > 0 && c.about.Kind == thing.Service:
		names = append(names, words.Count(rest, "more service"))
	case rest > 0:
		names = append(names, fmt.Sprintf("%d more", rest))
	}

	last := len(names) - 1
	return label(c.about.Kind, len(c.names)) + strings.Join(names[:last], ", ") + " and " + names[last] + c.saysOfSeveral(), rest == 0
}

// saysOfSeveral returns what the clause says of several things, after a space. "Mail for a and b" is a singular.
func (c *clause) saysOfSeveral() string {
	if c.about.Kind == thing.Mail {
		return " " + c.says
	}
	return pluralVerbs.Replace(" " + c.says)
}

// list returns the clause with all its names, as in "5 jobs are late: a, b, c, d, e".
func (c *clause) list() nameList {
	if len(c.names) == 1 {
		text, _ := c.phrase()
		return nameList{heading: text}
	}
	return nameList{heading: thing.Count(len(c.names), c.about.Kind) + c.saysOfSeveral(), names: c.names}
}

// label returns what precedes the names of n things. Services, which most news is about, go without.
func label(kind string, n int) string {
	noun := kind
	if n > 1 {
		noun = thing.Plural(kind)
	}

	switch kind {
	case "", thing.Service:
		return ""
	case thing.Certificate, thing.Check:
		return noun + " of "
	case thing.Mail:
		return noun + " for "
	case thing.Space:
		return "the "
	case thing.Client:
		return "lock " + noun + " on "
	}
	return noun + " "
}

// describeMembers returns words such as "web-1 is back" or "120 instances have failed", for members of one thing.
func describeMembers(items []*item) string {
	first, count := items[0], countOf(items)
	says := " " + memberPredicates[first.tone]

	switch {
	case count == 1:
		return first.failure.Who() + says
	case first.about.Kind == thing.Lock:
		return words.Count(count, "contender") + pluralVerbs.Replace(says)
	}
	return words.Count(count, thing.Instance) + pluralVerbs.Replace(says)
}

var memberPredicates = map[tone]string{bad: "has failed", good: "is back", untracked: noLongerTracked}
