package people

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/fxamacker/cbor/v2"

	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/feed"
	"github.com/rollcall/rollcall/api/wire"
)

// roster is an immutable state of a room. Successive rosters share the people who have not changed.
type roster struct {
	revision uint64    // it has all changes up to this revision, and perhaps later ones
	people   []*person // sorted by owner
}

// unknown is the roster of a viewer before its snapshot.
var unknown = new(roster)

// with returns the roster after changes by owner, in which nil removes a person, and whether its people differ.
func (r *roster) with(changes map[string]*person, revision uint64) (next *roster, differs bool) {
	rest, people := r.people, make([]*person, 0, len(r.people)+len(changes))
	for _, owner := range slices.Sorted(maps.Keys(changes)) {
		i, found := slices.BinarySearchFunc(rest, owner, func(p *person, owner string) int { return strings.Compare(p.owner, owner) })
		people, rest = append(people, rest[:i]...), rest[i:]
		var old *person
		if found {
			old, rest = rest[0], rest[1:]
		}
		p := changes[owner]
		if differs = differs || !p.equal(old); p != nil {
			people = append(people, p)
		}
	}
	return &roster{revision: revision, people: append(people, rest...)}, differs
}

// cursor is a position on the way from one roster to another.
type cursor struct {
	from, to *roster
	i, j     int // the next people of from and to
	cbor     bool
}

// step returns both states of the next owner, and the position after it.
func (c cursor) step() (from, to *person, next cursor) {
	if c.i < len(c.from.people) {
		from = c.from.people[c.i]
	}
	if c.j < len(c.to.people) {
		to = c.to.people[c.j]
	}
	switch {
	case from == to:
		c.i, c.j = c.i+1, c.j+1
	case to == nil || from != nil && from.owner < to.owner:
		c.i, to = c.i+1, nil
	case from == nil || to.owner < from.owner:
		c.j, from = c.j+1, nil
	default:
		c.i, c.j = c.i+1, c.j+1
	}
	return from, to, c
}

func (c cursor) atEnd() bool { return c.i == len(c.from.people) && c.j == len(c.to.people) }

// part is one encoded event, and the position after it.
type part struct {
	feed.Event
	next cursor
}

// partBytes bounds the people in a part, so that it needs no budget. A larger person gets a part alone.
const partBytes = budget.Small - 256

// encodePart returns the part that begins at the cursor.
func (c cursor) encodePart() *part {
	event := struct {
		Revision uint64 `json:"revision"`
		Type     string `json:"type"`
		People   []any  `json:"people"`
		Snapshot bool   `json:"snapshot,omitempty"`
		More     bool   `json:"more,omitempty"`
	}{Revision: c.to.revision, Type: wire.ViewPeople, People: []any{}, Snapshot: c.from == unknown}
	for size := 0; !c.atEnd(); {
		from, to, next := c.step()
		if !from.equal(to) {
			raw := feed.Encode(diff(from, to), c.cbor)
			if size += len(raw) + 1; size > partBytes && len(event.People) > 0 {
				break
			}
			if c.cbor {
				event.People = append(event.People, cbor.RawMessage(raw))
			} else {
				event.People = append(event.People, json.RawMessage(raw))
			}
		}
		c = next
	}
	if event.More = !c.atEnd(); !event.More {
		c = cursor{from: c.to, to: c.to, cbor: c.cbor}
	}
	return &part{Event: feed.Event{Revision: event.Revision, Type: event.Type, Raw: feed.Encode(event, c.cbor)}, next: c}
}
