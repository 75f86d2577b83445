package status

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

const (
	maxNameWidth = 32 // leaves room for the reason
	branch       = "└ "
)

// group is a thing in trouble or with a notice, with the things whose trouble it explains.
type group struct {
	root    *wire.Thing
	effects []*wire.Thing
}

// rank is lowest for the gravest.
func (g *group) rank() int {
	isUrgent := func(t *wire.Thing) bool { return thing.IsUrgent(t.Severity, t.State) }
	switch {
	case g.root.Severity == "": // it has only a notice
		return 3
	case g.root.Silenced:
		return 2
	case isUrgent(g.root) || slices.ContainsFunc(g.effects, isUrgent):
		return 0
	}
	return 1
}

// groupByCause returns the groups, the gravest first. A silenced cause does not hide an effect that is not silenced.
func groupByCause(things []wire.Thing) []*group {
	type key struct{ ns, kind, name string }
	byKey := map[key]*wire.Thing{}
	for i, t := range things {
		byKey[key{t.NS, t.Kind, t.Name}] = &things[i]
	}

	rootOf := func(t *wire.Thing) *wire.Thing {
		for range len(thing.Kinds) { // a service can lack an instance that has died with its machine
			if t.Cause == nil {
				break
			}
			cause := byKey[key{t.NS, t.Cause.Kind, t.Cause.Name}]
			if cause == nil || cause.Silenced && !t.Silenced {
				break
			}
			t = cause
		}
		return t
	}

	var groups []*group
	byRoot := map[*wire.Thing]*group{}
	for i := range things {
		t, root := &things[i], rootOf(&things[i])
		if byRoot[root] == nil {
			byRoot[root] = &group{root: root}
			groups = append(groups, byRoot[root])
		}
		if t != root {
			byRoot[root].effects = append(byRoot[root].effects, t)
		}
	}

	slices.SortStableFunc(groups, func(a, b *group) int { return cmp.Compare(a.rank(), b.rank()) })
	return groups
}

// troubleTable returns at most height lines, unless the output is wide. If the things do not fit, the effects of each
// cause share a line, and then the least grave are left out.
func (c *statusCommand) troubleTable(things []wire.Thing, height int) []string {
	columns := c.columns("")
	rows, fits := [][]string{titlesOf(columns)}, c.WantsWide() || len(things) < height
	groups, left := groupByCause(things), len(things)

	for i, g := range groups {
		next := c.groupRows(columns, g, fits)
		if needed := len(rows) + len(next) + min(1, len(groups)-1-i); !fits && i > 0 && needed > height {
			break
		}
		rows, left = append(rows, next...), left-1-len(g.effects)
	}

	if left > 0 {
		rows = append(rows, []string{fmt.Sprintf("and %d more; rollcall status%s -o wide lists them all", left, c.scopeFlag())})
	}
	return align(rows)
}

func (c *statusCommand) groupRows(columns []column, g *group, expand bool) [][]string {
	row := func(t wire.Thing, indent string) []string {
		t.NS, t.Kind, t.Name = clip(t.NS, c.limit(maxNameWidth/2)), indent+t.Kind, clip(t.Name, c.limit(maxNameWidth))
		return rowOf(columns, &t)
	}

	rows := [][]string{row(*g.root, "")}
	if expand || len(g.effects) <= 1 {
		for _, t := range g.effects {
			rows = append(rows, row(*t, branch))
		}
		return rows
	}

	var names []string
	first, alike := g.effects[0], true
	for _, t := range g.effects {
		names, alike = append(names, t.Name), alike && t.Kind == first.Kind && t.State == first.State
	}

	text := words.Count(len(names), "thing") + " are in trouble"
	if alike {
		text = thing.Count(len(names), first.Kind) + " " + thing.PluralPredicate(first.State)
	}
	folded := []string{branch + text + " with it: " + some(names, 4)}
	if c.everywhere {
		folded = slices.Insert(folded, 0, "")
	}
	return append(rows, folded)
}
