package query

import (
	"context"
	"maps"
	"net/url"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// rowKinds says what the rows of rollcall services stand for, by name. It also has the services without a row. A row
// that only groups things has the plural of their kind, and no state.
type rowKinds map[string]wire.ThingRef

// fetchRowKinds reads the services, and another kind only while a row is left that it could explain. It returns nil if
// the node cannot tell.
func fetchRowKinds(ctx context.Context, r *command.Client, rows []wire.Service, freshness url.Values) rowKinds {
	kinds, query := rowKinds{}, maps.Clone(freshness)
	isOpen := func(row wire.Service) bool { return row.Service != "" && kinds[row.Service].Kind == "" }
	add := func(ref wire.ThingRef) {
		if kinds[ref.Name].Kind == "" {
			kinds[ref.Name] = ref
		}
	}

	for _, kind := range [...]string{thing.Service, thing.Room, thing.Job} {
		couldExplain := func(row wire.Service) bool { return isOpen(row) && (row.Owners > 0) == (kind == thing.Room) }
		if kind != thing.Service && !slices.ContainsFunc(rows, couldExplain) {
			continue
		}

		query.Set("kind", kind)
		things, err := r.ListThings(ctx, query)
		if err != nil {
			return nil
		}
		for _, t := range things {
			if kind == thing.Job {
				t.ThingRef = wire.ThingRef{Kind: thing.Plural(kind), Name: t.Service}
			}
			add(t.ThingRef)
		}
		add(wire.ThingRef{Kind: thing.Plural(thing.Machine), Name: catalog.AgentService})
	}

	for _, row := range rows {
		if isOpen(row) && row.Owners > 0 { // it would be a room if one of them were a person
			add(wire.ThingRef{Kind: thing.Plural(thing.Device), Name: row.Service})
		}
	}
	delete(kinds, "")
	return kinds
}

// hints names the services that are down, the stopped ones that have a row, and the rows that are not services.
func (kinds rowKinds) hints(rows []wire.Service, ns string) (hints []string) {
	var absent, listed, stopped, others []string
	hasRow := map[string]bool{}
	for _, row := range rows {
		hasRow[row.Service] = true
		switch ref := kinds[row.Service]; {
		case ref.State == thing.Down:
			listed = append(listed, ref.Name)
		case ref.State == thing.Stopped:
			stopped = append(stopped, ref.Name)
		case ref.Kind != thing.Service && ref.Kind != "":
			others = append(others, ref.Name+" ("+ref.Kind+")")
		}
	}
	for name, ref := range kinds {
		if ref.State == thing.Down && !hasRow[name] {
			absent = append(absent, name)
		}
	}
	slices.Sort(absent)

	add := func(what string, names []string) {
		if len(names) > 0 {
			hints = append(hints, what+": "+command.JoinSome(names))
		}
	}
	add("down, and therefore not listed", absent)
	add("down, although listed", listed)
	add("stopped, although listed", stopped)
	add("listed, but not a service", others)

	if len(hints) > 0 {
		hints = append(hints, "for all services and their states, see rollcall status services"+command.NSFlag(ns))
	}
	return hints
}
